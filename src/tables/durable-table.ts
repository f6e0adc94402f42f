/** One table in a database. Changes since the last flush are in memory, and reads merge them with the records on the disk. */

import type { KeyRange, Table, ValueCodec } from "../interfaces/tables.ts";
import { HashedRanges } from "./hashed-ranges.ts";
import { decodeKey, encodeKey } from "./records.ts";
import type { TableRecord } from "./records.ts";

/** Maximum size in bytes of the values of one table that are kept in memory after they were read. */
const CACHE_BYTES = 16 * 1024 * 1024;

/** Memory that a cached value takes up in addition to its encoded form. */
const CACHE_OVERHEAD_BYTES = 200;

/** Changes of smaller records only count by their number, because a command is hardly smaller. */
const LARGE_BYTES = 1024;

/** Maximum number of keys that are remembered because `get` has not found them. */
const MAX_NOT_FOUND = 1_000;

/** Number of changes that are applied at a time. */
const PAGE_ENTRIES = 256;

/** Takes the place of a value that was deleted. */
export const DELETED: unique symbol = Symbol("deleted");

export type Entry<Value> = readonly [key: string, value: Value];

export type Change<Value> = Entry<Value | typeof DELETED>;

/** Reads the records of one table in the database. Keys are encoded. */
interface StoredTable {
  get(key: string): Uint8Array | undefined;
  pages(range: KeyRange): AsyncIterable<readonly TableRecord[]>;
  /** Lets the event loop handle other events. */
  pause(): Promise<void>;
}

export class DurableTable<Value> implements Table<Value> {
  readonly codec: ValueCodec<Value>;
  readonly #stored: StoredTable;
  readonly #cache = new Cache<Value>(CACHE_BYTES);
  /** Changes since the last flush began. */
  #recent = new HashedRanges<Value | typeof DELETED>();
  /** Number of changes since the last flush began. A record that has changed several times counts several times. */
  changesSinceFlush = 0;
  /**
   * Size in bytes of the large records that were read and then changed since the last flush began. Deleted ones are among them,
   * because their content is often moved to another table.
   */
  largeBytesSinceFlush = 0;
  /** Changes that are being written. They do not change any more. */
  #flushing = new HashedRanges<Value | typeof DELETED>();
  /**
   * Keys that neither the database nor `#flushing` has. If such a record is added and deleted before the next flush, nothing of it is
   * kept or written. Otherwise, many short-lived records would fill the memory of the process and of LevelDB.
   */
  #missing = new Set<string>();

  constructor(codec: ValueCodec<Value>, stored: StoredTable) {
    this.codec = codec;
    this.#stored = stored;
  }

  /** Number of records that have changed since the last flush began. */
  get recordsSinceFlush(): number {
    return this.#recent.size;
  }

  get(key: string): Value | undefined {
    const changed = this.#recent.get(key) ?? this.#flushing.get(key);
    if (changed !== undefined) return changed === DELETED ? undefined : changed;
    const cached = this.#cache.get(key);
    if (cached !== undefined) return cached;
    const bytes = this.#stored.get(encodeKey(key));
    if (bytes === undefined) {
      if (this.#missing.size < MAX_NOT_FOUND) this.#missing.add(key);
      return undefined;
    }
    const value = this.codec.decode(bytes);
    this.#cache.add(key, value, key.length + bytes.length + CACHE_OVERHEAD_BYTES);
    return value;
  }

  set(key: string, value: Value): void {
    this.changesSinceFlush += 1;
    this.#recent.set(key, value);
    this.#forget(key);
  }

  delete(key: string): void {
    this.changesSinceFlush += 1;
    if (this.#missing.delete(key)) this.#recent.delete(key);
    else this.#recent.set(key, DELETED);
    this.#forget(key);
  }

  noteMissing(key: string): void {
    // A record that was deleted since the last flush began can still be in the database.
    if (this.#recent.get(key) === undefined) this.#missing.add(key);
  }

  async *range(range: KeyRange = {}): AsyncGenerator<Entry<Value>> {
    const changes = this.changes(range);
    const decoded = this.#decoded(range);
    const pages = applyChanges(changes, decoded, orderOf(range), () => this.#stored.pause());
    for await (const page of pages) yield* page;
  }

  /** Returns the changes that are not in the database yet, as they are now. */
  changes(range: KeyRange = {}): Generator<Change<Value>> {
    return mergeChanges(this.#recent.range(range), this.#flushing.range(range), orderOf(range));
  }

  /** Returns the changes since the last flush, in any order. They are being written from now on. */
  beginFlush(): Iterable<Change<Value>> {
    this.#flushing = this.#recent;
    this.#recent = this.#flushing.successor();
    this.#missing = new Set();
    this.changesSinceFlush = 0;
    this.largeBytesSinceFlush = 0;
    return this.#flushing;
  }

  /** The changes of `beginFlush` are in the database. */
  endFlush(): void {
    this.#flushing = new HashedRanges();
  }

  /** Forgets everything in memory, because the database has other records now. */
  reset(): void {
    this.#recent = new HashedRanges();
    this.#flushing = new HashedRanges();
    this.#missing = new Set();
    this.changesSinceFlush = 0;
    this.largeBytesSinceFlush = 0;
    this.#cache.clear();
  }

  /** Removes a record from the cache, because it has changed. */
  #forget(key: string): void {
    const bytes = this.#cache.delete(key);
    if (bytes >= LARGE_BYTES) this.largeBytesSinceFlush += bytes;
  }

  async *#decoded(range: KeyRange): AsyncGenerator<readonly Entry<Value>[]> {
    const { start, end, reverse } = range;
    const encoded = {
      start: start === undefined ? undefined : encodeKey(start),
      end: end === undefined ? undefined : encodeKey(end),
      reverse,
    };
    for await (const page of this.#stored.pages(encoded))
      yield page.map(([key, bytes]) => [decodeKey(key), this.codec.decode(bytes)]);
  }
}

function orderOf({ reverse = false }: KeyRange): (left: string, right: string) => boolean {
  return reverse ? (left, right) => left > right : (left, right) => left < right;
}

/**
 * Merges two sorted sources. If both contain a key, that of `newer` counts. `precedes` says whether a key comes before another
 * one in both sources.
 */
function* mergeChanges<Value>(
  newer: Iterator<Change<Value>>,
  older: Iterable<Change<Value>>,
  precedes: (left: string, right: string) => boolean,
): Generator<Change<Value>> {
  let next = newer.next();
  for (const entry of older) {
    while (next.done !== true && precedes(next.value[0], entry[0])) {
      yield next.value;
      next = newer.next();
    }
    if (next.done === true || next.value[0] !== entry[0]) yield entry;
  }
  for (; next.done !== true; next = newer.next()) yield next.value;
}

/**
 * Applies sorted changes to the sorted entries in `pages`. Yields pages of limited size, at least one. Calls `pause` after a limited
 * number of changes, because these take no time to arrive: without it, many of them would hold up the event loop.
 */
export async function* applyChanges<Value>(
  changes: Iterator<Change<Value>>,
  pages: AsyncIterable<readonly Entry<Value>[]>,
  precedes: (left: string, right: string) => boolean,
  pause: () => Promise<void>,
): AsyncGenerator<readonly Entry<Value>[]> {
  let page: Entry<Value>[] = [];
  let applied = 0;
  let next = changes.next();
  const isBefore = (key: string | undefined): boolean =>
    next.done !== true && (key === undefined || precedes(next.value[0], key));
  const applyBefore = async function* (key?: string): AsyncGenerator<readonly Entry<Value>[]> {
    for (; next.done !== true && isBefore(key); next = changes.next()) {
      const [changed, value] = next.value;
      if (value !== DELETED) page.push([changed, value]);
      applied += 1;
      if (applied % PAGE_ENTRIES !== 0) continue;
      yield page;
      page = [];
      await pause();
    }
  };
  for await (const stored of pages) {
    for (const entry of stored) {
      if (isBefore(entry[0])) yield* applyBefore(entry[0]);
      if (next.done === true || next.value[0] !== entry[0]) page.push(entry);
    }
    yield page;
    page = [];
  }
  yield* applyBefore();
  yield page;
}

/** A bounded cache of values. It forgets values that were not used for a while. */
class Cache<Value> {
  readonly #maxBytes: number;
  /** Values that were used since the last time that this map was full. */
  #recent = new Map<string, Sized<Value>>();
  #recentBytes = 0;
  /** The values before those. They are forgotten when `#recent` is full again. */
  #former = new Map<string, Sized<Value>>();

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get(key: string): Value | undefined {
    const recent = this.#recent.get(key);
    if (recent !== undefined) return recent.value;
    const former = this.#former.get(key);
    if (former !== undefined) this.add(key, former.value, former.bytes);
    return former?.value;
  }

  /** Adds a value that takes up about `bytes` in memory. */
  add(key: string, value: Value, bytes: number): void {
    this.#recentBytes += bytes;
    if (2 * this.#recentBytes > this.#maxBytes) {
      this.#former = this.#recent;
      this.#recent = new Map();
      this.#recentBytes = bytes;
    }
    this.#recent.set(key, { value, bytes });
  }

  /** Returns the size of the value in bytes, or 0 if the cache did not have it. */
  delete(key: string): number {
    const found = this.#recent.get(key) ?? this.#former.get(key);
    if (found === undefined) return 0;
    this.#recent.delete(key);
    this.#former.delete(key);
    return found.bytes;
  }

  clear(): void {
    this.#recent = new Map();
    this.#former = new Map();
    this.#recentBytes = 0;
  }
}

interface Sized<Value> {
  readonly value: Value;
  readonly bytes: number;
}
