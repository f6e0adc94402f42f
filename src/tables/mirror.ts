/**
 * Lets another thread read tables on disk. That thread reads the database itself, and gets the changes that are not in it yet from their `Feed`.
 *
 * A snapshot of the database would keep the two in step, but LevelDB loses records while one exists (see `iteratorOf`). So the tables count
 * their writes in memory that both threads share. A record from the database fits the last update if that count is still the same.
 */

import { rejection } from "../raft/errors.ts";
import type { KeyRange, MirrorUpdate, TableReader, ValueCodec } from "../raft/interfaces/tables.ts";
import type { Bounds } from "../raft/util/bounds.ts";
import { itemsOf } from "../raft/util/promises.ts";
import {
  applyChanges,
  Cache,
  CACHE_OVERHEAD_BYTES,
  DELETED,
  orderOf,
  Usage,
  type Entry,
} from "./durable-table.ts";
import { HashedRanges } from "./hashed-ranges.ts";
import { decodeKey, encodeKey, unseal, type StoreReader } from "./records.ts";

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

/** The tables of a mirror show the state at the last update, if that was complete. */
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
    return this.#changes.getOrInsertComputed(
      name,
      () => new HashedRanges(this.#parts.bounds.hashedKeys),
    );
  }
}
