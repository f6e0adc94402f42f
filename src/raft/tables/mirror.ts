/**
 * Lets another thread read tables on disk. That thread reads the database itself, and gets the changes that are not in it yet as messages.
 *
 * A snapshot of the database would keep the two in step, but LevelDB loses records while one exists (see `iteratorOf`). So the tables count
 * their writes in memory that both threads share. A record from the database fits the last update if that count is still the same.
 */

import { rejection } from "../errors.ts";
import type { KeyRange, MirrorUpdate, StateTable, ValueCodec } from "../interfaces/tables.ts";
import type { Bounds } from "../util/bounds.ts";
import { atLimit } from "../util/bounds.ts";
import { itemsOf } from "../util/promises.ts";
import { applyChanges, CHANGE_BYTES, DELETED, orderOf } from "./durable-table.ts";
import type { DurableTable, Entry } from "./durable-table.ts";
import { HashedRanges } from "./hashed-ranges.ts";
import { decodeKey, encodeKey, unseal } from "./records.ts";
import type { StoreReader } from "./records.ts";

const OUTDATED = rejection("RAFT_OVERLOADED", "the database has changed during this read");

/** The side of the tables, which collects the changed keys that the mirror lacks. */
export class Feed {
  readonly #tables: ReadonlyMap<string, DurableTable<unknown>>;
  readonly #accepts: (key: string) => boolean;
  readonly #onWrite: (writes: number) => void;
  #writes = 0;
  #number = 0;
  /** By table. Without this map, the next update starts anew, and no key is collected until then. */
  #unsent: Map<DurableTable<unknown>, Set<string>> | undefined;

  constructor(
    tables: ReadonlyMap<string, DurableTable<unknown>>,
    accepts: (key: string) => boolean,
    onWrite: (writes: number) => void,
  ) {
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
    if (keys !== undefined && this.#accepts(key)) keys.add(key);
  }

  /** Returns the update that follows the one with the number `after`. It ends with the change that reaches `maxBytes`. */
  take(after: number | undefined, prefix: string, maxBytes: number): MirrorUpdate {
    const isFirst = this.#unsent === undefined || after !== this.#number;
    if (isFirst) this.#unsent = new Map();
    const changes: MirrorUpdate["changes"][number][] = [];
    let [bytes, isComplete] = [0, true];
    for (const [name, table] of this.#tables) {
      const keys = this.#unsent?.get(table) ?? new Set(table.unflushedKeys().filter(this.#accepts));
      this.#unsent?.set(table, keys);
      for (const key of keys) {
        if (!(isComplete = !atLimit("mirrorBytes", bytes >= maxBytes))) break;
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

/** The side of the reader. Its tables show the state at the last update, if that was complete. */
export class Mirror {
  /** The last update, without its changes. */
  last: Omit<MirrorUpdate, "changes"> | undefined;
  readonly #store: StoreReader;
  readonly #writes: () => number;
  readonly #bounds: Bounds;
  readonly #pause: () => Promise<void>;
  readonly #changes = new Map<string, HashedRanges<unknown>>();

  /** `writes` returns the last count that the tables have published. `pause` lets the event loop handle other events. */
  constructor(
    store: StoreReader,
    writes: () => number,
    bounds: Bounds,
    pause: () => Promise<void>,
  ) {
    this.#store = store;
    this.#writes = writes;
    this.#bounds = bounds;
    this.#pause = pause;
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
    this.last = undefined;
  }

  /** Returns a table whose reads throw `RAFT_OVERLOADED` if the database may be ahead of the last update. */
  table<Value>(name: string, codec: ValueCodec<Value>): Pick<StateTable<Value>, "get" | "range"> {
    const changes = () => this.#changesOf(name) as HashedRanges<Value | typeof DELETED>;
    const get = (key: string): Value | undefined => {
      const changed = changes().get(key);
      if (changed !== undefined) return changed === DELETED ? undefined : changed;
      const path = `${name}/${encodeKey(key)}`;
      const record = this.#store.get(`${this.last?.prefix}${path}`);
      this.#check(this.last);
      return record && codec.decode(unseal(path, record));
    };
    const range = (keys: KeyRange = {}) => {
      const [stored, size] = [this.#pages(name, codec, keys), this.#bounds.mergedChanges];
      return itemsOf(applyChanges(changes().range(keys), stored, orderOf(keys), size, this.#pause));
    };
    return { get, range };
  }

  async *#pages<Value>(
    name: string,
    codec: ValueCodec<Value>,
    { start = "", end, reverse = false, expected }: KeyRange,
  ): AsyncGenerator<readonly Entry<Value>[]> {
    const { last } = this;
    const base = `${last?.prefix}${name}`;
    const [from, to] = [`/${encodeKey(start)}`, end === undefined ? "0" : `/${encodeKey(end)}`];
    const keys = { start: base + from, end: base + to, reverse, expected };
    for await (const page of this.#store.pages(keys)) {
      this.#check(last);
      yield page.map(([key, record]) => [
        decodeKey(key.slice(base.length + 1)),
        codec.decode(unseal(key.slice(base.length - name.length), record)),
      ]);
    }
    // A write may have deleted all records of the range.
    this.#check(last);
  }

  /** Must be called after a read, because a write can begin at any moment. */
  #check(update: Mirror["last"]): void {
    if (this.#writes() !== update?.writes) throw OUTDATED;
  }

  #changesOf(name: string): HashedRanges<unknown> {
    const changes = this.#changes.get(name) ?? new HashedRanges(this.#bounds.hashedKeys);
    this.#changes.set(name, changes);
    return changes;
  }
}
