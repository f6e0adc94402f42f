/**
 * Lets another thread read tables on disk. That thread reads the database itself, and gets the changes that are not in it yet as messages.
 *
 * A snapshot of the database would keep the two in step, but LevelDB loses records while one exists (see `iteratorOf`). So the tables count
 * their writes in memory that both threads share. A record from the database fits the last update if that count is still the same.
 */

import { rejection } from "../errors.ts";
import type { KeyRange, MirrorUpdate, TableReader, ValueCodec } from "../interfaces/tables.ts";
import type { Bounds } from "../util/bounds.ts";
import { atLimit } from "../util/bounds.ts";
import { itemsOf } from "../util/promises.ts";
import {
  applyChanges,
  Cache,
  CACHE_OVERHEAD_BYTES,
  CHANGE_BYTES,
  DELETED,
  orderOf,
  Usage,
} from "./durable-table.ts";
import type { DurableTable, Entry } from "./durable-table.ts";
import { HashedRanges } from "./hashed-ranges.ts";
import { decodeKey, encodeKey, unseal } from "./records.ts";
import type { StoreReader } from "./records.ts";

/** The side of the tables, which collects the changed keys that the mirror lacks. */
export class Feed {
  readonly #tables: ReadonlyMap<string, DurableTable<unknown>>;
  readonly #accepts: (key: string) => boolean;
  readonly #onWrite: (writes: number) => void;
  readonly #bounds: Bounds;
  #writes = 0;
  #number = 0;
  /** Number of keys that were collected since the first update. */
  #collected = 0;
  /** By table. Without this map, the next update starts anew, and no key is collected until then. */
  #unsent: Map<DurableTable<unknown>, Set<string>> | undefined;

  constructor(
    tables: ReadonlyMap<string, DurableTable<unknown>>,
    accepts: (key: string) => boolean,
    onWrite: (writes: number) => void,
    bounds: Bounds,
  ) {
    this.#bounds = bounds;
    this.#tables = tables;
    this.#accepts = accepts;
    this.#onWrite = onWrite;
  }

  get writes(): number {
    return this.#writes;
  }

  /** Must be called before a record in the database changes. */
  beforeWrite(): void {
    this.#onWrite((this.#writes += 1));
  }

  /** Lets the mirror forget its changes. Must be called when the tables have forgotten theirs. */
  restart(): void {
    this.#unsent = undefined;
  }

  onChange(table: DurableTable<unknown>, key: string): void {
    const keys = this.#unsent?.get(table);
    if (keys === undefined || keys.has(key) || !this.#accepts(key)) return;
    keys.add(key);
    // The tables forget a record that is added and deleted again, so their own limit does not cover it.
    if (atLimit("mirrorKeys", (this.#collected += 1) > this.#bounds.mirrorKeys)) this.restart();
  }

  /** Returns the update that follows the one with the number `after`. */
  take(after: number | undefined, prefix: string): MirrorUpdate {
    const isFirst = this.#unsent === undefined || after !== this.#number;
    if (isFirst) [this.#unsent, this.#collected] = [new Map(), 0];
    const changes: MirrorUpdate["changes"][number][] = [];
    let [bytes, isComplete] = [0, true];
    for (const [name, table] of this.#tables) {
      const keys = this.#unsent?.get(table) ?? new Set(table.unflushedKeys().filter(this.#accepts));
      this.#unsent?.set(table, keys);
      for (const key of keys) {
        if (!(isComplete = !atLimit("mirrorBytes", bytes >= this.#bounds.mirrorBytes))) break;
        const value = table.get(key);
        bytes += CHANGE_BYTES + key.length;
        if (value !== undefined) bytes += table.codec.sizeOf?.(value) ?? 0;
        changes.push([name, key, value]);
        keys.delete(key);
      }
    }
    this.#number += 1;
    return { number: this.#number, writes: this.#writes, prefix, isFirst, isComplete, changes };
  }
}

interface MirrorParts {
  readonly store: StoreReader;
  readonly bounds: Bounds;
  /** Returns the last count of writes that the tables have published. */
  readonly writes: () => number;
  /** Called before a read returns, if the database may have been ahead of the last update. */
  readonly onOutdated: () => void;
  /** Lets the event loop handle other events. */
  readonly pause: () => Promise<void>;
}

/** The side of the reader. Its tables show the state at the last update, if that was complete. */
export class Mirror {
  /** The last update, without its changes. */
  last: Omit<MirrorUpdate, "changes"> | undefined;
  readonly #parts: MirrorParts;
  readonly #changes = new Map<string, HashedRanges<unknown>>();
  readonly #caches: Pick<Cache<unknown>, "clear">[] = [];
  readonly #usage: Usage;

  constructor(parts: MirrorParts) {
    this.#usage = new Usage(parts.bounds);
    this.#parts = parts;
  }

  /** Returns whether the former values of the changed keys are enough to show the state before an update. */
  isContinuedBy({ isFirst, writes }: MirrorUpdate): boolean {
    return !isFirst && writes === this.last?.writes;
  }

  /** Calls `beforeChange` with each key, while the key still has its former value. */
  apply({ changes, ...update }: MirrorUpdate, beforeChange: (key: string) => void): void {
    if (update.isFirst) this.clear();
    for (const [name, key, value] of changes) {
      beforeChange(key);
      this.#changesOf(name).set(key, value ?? DELETED);
    }
    this.last = update;
  }

  clear(): void {
    this.#changes.clear();
    for (const cache of this.#caches) cache.clear();
    this.last = undefined;
  }

  /** Returns a table. Its reads throw `RAFT_CORRUPT`, `RAFT_STORAGE_FAILED`, or `RAFT_STOPPED` after `clear`. */
  table<Value>(name: string, codec: ValueCodec<Value>): TableReader<Value> {
    const changes = () => this.#changesOf(name) as HashedRanges<Value | typeof DELETED>;
    const cache = new Cache<Value>(this.#usage);
    this.#caches.push(cache);
    const get = (key: string, isScan = false): Value | undefined => {
      // A change stays until the next `clear`, so it hides the cached value.
      const known = changes().get(key) ?? cache.get(key);
      if (known !== undefined) return known === DELETED ? undefined : known;
      const path = `${name}/${encodeKey(key)}`;
      const record = this.#parts.store.get(`${this.#prefix}${path}`);
      const isCurrent = this.#check();
      if (record === undefined) return undefined;
      const value = codec.decode(unseal(path, record));
      if (isCurrent && !isScan)
        cache.add(key, value, key.length + record.length + CACHE_OVERHEAD_BYTES);
      return value;
    };
    const range = (keys: KeyRange = {}) => {
      const [stored, size] = [this.#pages(name, codec, keys), this.#parts.bounds.mergedChanges];
      return itemsOf(
        applyChanges(changes().range(keys), stored, orderOf(keys), size, this.#parts.pause),
      );
    };
    return { get, range };
  }

  async *#pages<Value>(
    name: string,
    codec: ValueCodec<Value>,
    { start = "", end, reverse = false, expected }: KeyRange,
  ): AsyncGenerator<readonly Entry<Value>[]> {
    const base = `${this.#prefix}${name}`;
    const [from, to] = [`/${encodeKey(start)}`, end === undefined ? "0" : `/${encodeKey(end)}`];
    const keys = { start: base + from, end: base + to, reverse, expected };
    for await (const page of this.#parts.store.pages(keys)) {
      this.#check();
      yield page.map(([key, record]) => [
        decodeKey(key.slice(base.length + 1)),
        codec.decode(unseal(key.slice(base.length - name.length), record)),
      ]);
    }
    // A write may have deleted all records of the range.
    this.#check();
  }

  /** Must be called after a read, because a write can begin at any moment. */
  #check(): boolean {
    const isCurrent = this.#parts.writes() === this.last?.writes;
    if (!isCurrent) this.#parts.onOutdated();
    return isCurrent;
  }

  get #prefix(): string {
    if (this.last !== undefined) return this.last.prefix;
    throw rejection("RAFT_STOPPED", "the changes of the tables were dropped");
  }

  #changesOf(name: string): HashedRanges<unknown> {
    const changes = this.#changes.get(name) ?? new HashedRanges(this.#parts.bounds.hashedKeys);
    this.#changes.set(name, changes);
    return changes;
  }
}
