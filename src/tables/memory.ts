/** Tables in memory. The node restores them from snapshots and the log. */

import type { KeyRange, StateTable, Tables, ValueCodec } from "../raft/interfaces/tables.ts";
import type { StateRecord } from "../raft/interfaces/verification.ts";
import { readingSnapshot } from "../raft/codec/blocks.ts";
import {
  checkTableName,
  compareTables,
  decodeKey,
  decodeSnapshot,
  encodeKey,
  encodeSnapshot,
  splitPath,
  unknownTable,
  type TableRecord,
} from "./records.ts";
import { SortedMap } from "../raft/util/sorted-map.ts";
import { compareText } from "../raft/codec/text.ts";

/** Number of records that a snapshot encodes at a time. */
const PAGE_RECORDS = 256;

/** A sorted map in memory. A copy takes constant time, because it shares all parts that do not change later. */
export type Layer<Value> = SortedMap<string, Value>;

/** Returns new, empty tables in memory. */
export function memoryTables(): Tables {
  return new MemoryTables();
}

class MemoryTables implements Tables {
  migrations: Tables["migrations"];
  readonly #tables = new Map<string, MemoryTable<unknown>>();

  table<Value>(name: string, codec: ValueCodec<Value>): StateTable<Value> {
    checkTableName(name, this.#tables);
    const table = new MemoryTable(codec);
    this.#tables.set(name, table);
    return table;
  }

  snapshot(): AsyncIterable<Uint8Array> {
    return encodeSnapshot(this.#capture());
  }

  async *records(): AsyncGenerator<readonly StateRecord[]> {
    for (const page of this.#capture()) yield page.map(([path, value]) => [decodeKey(path), value]);
  }

  #capture(): Iterable<readonly TableRecord[]> {
    const captured = [...this.#tables]
      .toSorted(([left], [right]) => compareTables(left, right))
      .map(([name, { codec, layer }]) => [name, codec, layer.clone()] as const);
    return pagesOf(captured);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    await readingSnapshot(this.#restore(chunks));
  }

  async #restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const layers = new Map([...this.#tables.keys()].map((name) => [name, newLayer<unknown>()]));
    for await (const records of decodeSnapshot(chunks, this.migrations)) {
      for (const [path, value] of records) {
        const [name, key] = splitPath(path);
        const codec = this.#tables.get(name)?.codec;
        if (codec === undefined) throw unknownTable(name);
        layers.get(name)?.set(decodeKey(key), codec.decode(new Uint8Array(value)));
      }
    }
    for (const [name, table] of this.#tables) table.layer = layers.get(name) ?? newLayer();
  }
}

class MemoryTable<Value> implements StateTable<Value> {
  readonly codec: ValueCodec<Value>;
  layer: Layer<Value> = newLayer();

  constructor(codec: ValueCodec<Value>) {
    this.codec = codec;
  }

  get(key: string): Value | undefined {
    return this.layer.get(key);
  }

  set(key: string, value: Value): void {
    this.layer.set(key, value);
  }

  delete(key: string): void {
    this.layer.delete(key);
  }

  async *range(range: KeyRange = {}): AsyncGenerator<readonly [string, Value]> {
    yield* entriesIn(this.layer.clone(), range);
  }
}

function* pagesOf(
  tables: readonly (readonly [string, ValueCodec<unknown>, Layer<unknown>])[],
): Generator<readonly TableRecord[]> {
  let page: TableRecord[] = [];
  for (const [name, codec, layer] of tables) {
    for (const [key, value] of layer.entries()) {
      page.push([`${name}/${encodeKey(key)}`, codec.encode(value)]);
      if (page.length < PAGE_RECORDS) continue;
      yield page;
      page = [];
    }
  }
  yield page;
}

export function newLayer<Value>(): Layer<Value> {
  return new SortedMap<string, Value>(undefined, compareText);
}

/** Iterates over a range. The layer must not change in the meantime. */
export function* entriesIn<Value>(
  layer: Layer<Value>,
  { start, end, reverse = false }: KeyRange,
): Generator<readonly [string, Value]> {
  const entries = reverse ? layer.entriesReversed(end, undefined, true) : layer.entries(start);
  for (const entry of entries) {
    const [key] = entry;
    if (reverse ? start !== undefined && key < start : end !== undefined && key >= end) return;
    yield entry;
  }
}
