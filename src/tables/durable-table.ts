/** One table in a database. Changes since the last flush are in memory, and reads merge them with the records on the disk. */

import type { KeyRange, MirrorUpdate, StateTable, ValueCodec } from "../raft/interfaces/tables.ts";
import { atLimit, type Bounds } from "../raft/util/bounds.ts";
import { itemsOf } from "../raft/util/promises.ts";
import { HashedRanges } from "./hashed-ranges.ts";
import { decodeKey, encodeKey, type TableRecord } from "./records.ts";

/** Memory that a cached value takes up in addition to its encoded form. */
export const CACHE_OVERHEAD_BYTES = 200;

/** Estimated size in bytes of a change without its key and its value. */
export const CHANGE_BYTES = 32;

/**
 * Size in bytes from which a changed record counts with its own size. Smaller records are only counted, because they are hardly larger than
 * a command.
 */
const LARGE_BYTES = 1024;

/** Takes the place of a value that was deleted. */
export const DELETED: unique symbol = Symbol("deleted");

export type Entry<Value> = readonly [key: string, value: Value];

export type Change<Value> = Entry<Value | typeof DELETED>;

/** Reads the records of one table in the database. Keys are encoded. */
export interface StoredTable {
  get(key: string): Uint8Array | undefined;
  pages(range: KeyRange): AsyncIterable<readonly TableRecord[]>;
  /** Lets the event loop handle other events. */
  pause(): Promise<void>;
  onChange(key: string): void;
}

/** The memory that all tables of a database share. Sizes are estimates in bytes. */
export class Usage {
  readonly bounds: Bounds;
  /** See `TableMemory.usedBytes`. */
  usedBytes = 0;
  /** Size of the changes since the last flush began, and of those that are being written. */
  recentBytes = 0;
  flushingBytes = 0;
  /** The caches of all tables. `cachedBytes` is the size of the values that were added to them since the last call of `age`. */
  readonly caches: { age(): void }[] = [];
  cachedBytes = 0;

  constructor(bounds: Bounds) {
    this.bounds = bounds;
  }
}

export class DurableTable<Value> implements StateTable<Value> {
  readonly codec: ValueCodec<Value>;
  readonly #stored: StoredTable;
  readonly #usage: Usage;
  /** It also has keys that the database lacks, because a command often reads a key several times before it adds the record. */
  readonly #cache: Cache<Value | typeof DELETED>;
  /** Changes since the last flush began. */
  #recent: HashedRanges<Value | typeof DELETED>;
  /** Number of changes since the last flush began. A record that has changed several times counts several times. */
  changesSinceFlush = 0;
  /**
   * Size in bytes of the large records that were read and then changed since the last flush began. Deleted records count, too, because
   * their content is often moved to another table.
   */
  largeBytesSinceFlush = 0;
  /** Changes that are being written. They do not change any more. */
  #flushing: HashedRanges<Value | typeof DELETED>;
  /**
   * Keys that neither the database nor `#flushing` has. If such a record is added and deleted before the next flush, nothing of it is
   * kept or written. Otherwise, many short-lived records would fill the memory of the process and of LevelDB.
   */
  #missing = new Set<string>();

  constructor(codec: ValueCodec<Value>, stored: StoredTable, usage: Usage) {
    this.codec = codec;
    this.#usage = usage;
    this.#cache = new Cache(usage);
    this.#stored = stored;
    this.#recent = new HashedRanges(usage.bounds.hashedKeys);
    this.#flushing = this.#recent.successor();
  }

  /** Number of records that have changed since the last flush began. */
  get recordsSinceFlush(): number {
    return this.#recent.size;
  }

  get(key: string): Value | undefined {
    const changed = this.#recent.get(key) ?? this.#flushing.get(key);
    if (changed !== undefined) return changed === DELETED ? undefined : changed;
    const stored = this.#cache.get(key) ?? this.#load(key);
    if (stored !== DELETED) return stored;
    if (!atLimit("missingKeys", this.#missing.size >= this.#usage.bounds.missingKeys))
      this.#missing.add(key);
    return undefined;
  }

  #load(key: string): Value | typeof DELETED {
    const bytes = this.#stored.get(encodeKey(key));
    const value = bytes === undefined ? DELETED : this.codec.decode(bytes);
    this.#cache.add(key, value, key.length + (bytes?.length ?? 0) + CACHE_OVERHEAD_BYTES);
    return value;
  }

  set(key: string, value: Value): void {
    this.changesSinceFlush += 1;
    this.#onChange(key, this.#recent.set(key, value), value);
  }

  delete(key: string): void {
    this.changesSinceFlush += 1;
    if (this.#missing.delete(key)) this.#onChange(key, this.#recent.delete(key), undefined);
    else this.#onChange(key, this.#recent.set(key, DELETED), DELETED);
  }

  markMissing(key: string): void {
    // Limit the set, because a key may never get a record, for example if its transaction is undone.
    if (this.#missing.size >= 2 * this.#usage.bounds.missingKeys + this.#recent.size) return;
    // A record that was deleted since the last flush began can still be in the database.
    if (this.#recent.get(key) === undefined) this.#missing.add(key);
  }

  range(range: KeyRange = {}): AsyncIterableIterator<Entry<Value>> {
    return itemsOf(this.#pages(range));
  }

  async *#pages(range: KeyRange): AsyncGenerator<readonly Entry<Value>[]> {
    yield* applyChanges(
      this.changes(range),
      this.#decoded(range),
      orderOf(range),
      this.#usage.bounds.mergedChanges,
      () => this.#stored.pause(),
    );
  }

  /** Returns the changes that are not in the database yet, as they are now. */
  changes(range: KeyRange = {}): Generator<Change<Value>> {
    return mergeChanges(this.#recent.range(range), this.#flushing.range(range), orderOf(range));
  }

  /** Returns the keys of those changes in any order. A key can occur twice. */
  unflushedKeys(): string[] {
    return [...this.#recent, ...this.#flushing].map(([key]) => key);
  }

  /** Starts a flush, and returns the changes since the last flush in any order. */
  beginFlush(): Iterable<Change<Value>> {
    this.#flushing = this.#recent;
    this.#recent = this.#flushing.successor();
    this.#missing = new Set();
    this.changesSinceFlush = 0;
    this.largeBytesSinceFlush = 0;
    return this.#flushing;
  }

  /** Ends a flush. Call it when the changes from `beginFlush` are in the database. */
  endFlush(): void {
    this.#flushing = new HashedRanges(this.#usage.bounds.hashedKeys);
  }

  /** Forgets everything in memory, because the database has other records now. */
  reset(): void {
    this.#recent = new HashedRanges(this.#usage.bounds.hashedKeys);
    this.#flushing = new HashedRanges(this.#usage.bounds.hashedKeys);
    this.#missing = new Set();
    this.changesSinceFlush = 0;
    this.largeBytesSinceFlush = 0;
    this.#cache.clear();
  }

  /** Updates the memory usage when `value` replaces `former` as the pending change of a key, and removes the key from the cache. */
  #onChange(
    key: string,
    former: Value | typeof DELETED | undefined,
    value: Value | typeof DELETED | undefined,
  ): void {
    this.#stored.onChange(key);
    const size = this.#sizeOf(key, value);
    this.#usage.usedBytes += size;
    this.#usage.recentBytes += size - this.#sizeOf(key, former);
    const bytes = this.#cache.delete(key);
    if (bytes >= LARGE_BYTES) this.largeBytesSinceFlush += bytes;
  }

  #sizeOf(key: string, value: Value | typeof DELETED | undefined): number {
    if (value === undefined) return 0;
    return CHANGE_BYTES + key.length + (value === DELETED ? 0 : (this.codec.sizeOf?.(value) ?? 0));
  }

  async *#decoded(range: KeyRange): AsyncGenerator<readonly Entry<Value>[]> {
    const { start, end, reverse, expected } = range;
    const encoded = {
      start: start === undefined ? undefined : encodeKey(start),
      end: end === undefined ? undefined : encodeKey(end),
      reverse,
      expected,
    };
    for await (const page of this.#stored.pages(encoded))
      yield page.map(([key, bytes]) => [decodeKey(key), this.codec.decode(bytes)]);
  }
}

/** Collects the changed keys that the mirror in another thread lacks (`mirror.ts`). */
export class Feed {
  readonly #tables: ReadonlyMap<string, DurableTable<unknown>>;
  readonly #accepts: (key: string) => boolean;
  readonly #onWrite: (writes: number) => void;
  readonly #bounds: Bounds;
  #writes = 0;
  #number = 0;
  /** Number of keys that were collected since the first update. */
  #collected = 0;
  /** The keys that the mirror lacks, by table. If this is `undefined`, no keys are collected, and the next update starts from scratch. */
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
    // The mirror needs its own limit. The tables forget a record that is added and deleted again, but the mirror keeps both changes.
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

export function orderOf({ reverse = false }: KeyRange): (left: string, right: string) => boolean {
  return reverse ? (left, right) => left > right : (left, right) => left < right;
}

/** Merges two sorted sources. If both contain a key, the entry from `newer` wins. `precedes` defines the sort order of both sources. */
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
 * Applies sorted changes to the sorted entries in `pages`, and yields at least one page of limited size. Calls `pause` after every
 * `pageSize` changes, because a long run of in-memory changes would otherwise block the event loop.
 */
export async function* applyChanges<Value>(
  changes: Iterator<Change<Value>>,
  pages: AsyncIterable<readonly Entry<Value>[]>,
  precedes: (left: string, right: string) => boolean,
  pageSize: number,
  pause: () => Promise<void>,
): AsyncGenerator<readonly Entry<Value>[]> {
  const page: Entry<Value>[] = [];
  let applied = 0;
  let next = changes.next();
  /** Returns false if the page is full before all changes in front of `key` are applied. */
  const applyBefore = (key: string | undefined): boolean => {
    while (next.done !== true) {
      if (key !== undefined && !precedes(next.value[0], key)) break;
      if (next.value[1] !== DELETED) page.push(next.value as Entry<Value>);
      next = changes.next();
      if (atLimit("mergedChanges", (applied += 1) % pageSize === 0)) return false;
    }
    return true;
  };
  for await (const stored of pages) {
    for (const entry of stored) {
      for (; !applyBefore(entry[0]); await pause()) yield page.splice(0);
      if (next.done === true || next.value[0] !== entry[0]) page.push(entry);
    }
    yield page.splice(0);
  }
  for (; !applyBefore(undefined); await pause()) yield page.splice(0);
  yield page;
}

/**
 * Merges two sorted sources of pages, as they are when the first page is requested. If both contain a key, the entry from `newer` wins.
 * Yields at least one page.
 */
export async function* mergePages<Value>(
  newer: AsyncGenerator<readonly Change<Value>[]>,
  older: AsyncGenerator<readonly Entry<Value>[]>,
  range: KeyRange,
): AsyncGenerator<readonly Entry<Value>[]> {
  const precedes = orderOf(range);
  try {
    let [changes, entries] = await Promise.all([nextPage(newer), nextPage(older)]);
    do {
      // Up to the earlier one of the two last keys, both sources are known.
      const [changed, stored] = [changes?.at(-1)?.[0], entries?.at(-1)?.[0]];
      const isChangeFirst =
        stored === undefined || (changed !== undefined && precedes(changed, stored));
      const last = (isChangeFirst ? changed : stored) ?? "";
      const take = <Item extends Entry<unknown>>(page: Item[] = []): Item[] =>
        page.splice(0, page.findLastIndex(([key]) => !precedes(last, key)) + 1);
      const merged = [...mergeChanges(take(changes).values(), take(entries), precedes)];
      yield merged.filter((entry): entry is Entry<Value> => entry[1] !== DELETED);
      if (changes?.length === 0) changes = await nextPage(newer);
      if (entries?.length === 0) entries = await nextPage(older);
    } while ((changes ?? entries) !== undefined);
  } finally {
    await Promise.all([newer.return(undefined), older.return(undefined)]);
  }
}

/** Returns a copy of the next page, or `undefined` at the end. */
async function nextPage<Item>(pages: AsyncGenerator<readonly Item[]>): Promise<Item[] | undefined> {
  const step = await pages.next();
  return step.done === true ? undefined : step.value.slice();
}

/** A cache of values. It forgets values that were not used for a while, so that all caches of a database together have a bounded size. */
export class Cache<Value> {
  readonly #usage: Usage;
  /** Values that were used since the last call of `age`. */
  #recent = new Map<string, Sized<Value>>();
  /** Values that have not been used since the last call of `age`. The next call drops them. */
  #former = new Map<string, Sized<Value>>();

  constructor(usage: Usage) {
    this.#usage = usage;
    usage.caches.push(this);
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
    const usage = this.#usage;
    usage.cachedBytes += bytes;
    if (atLimit("cacheBytes", 2 * usage.cachedBytes > usage.bounds.cacheBytes)) {
      for (const cache of usage.caches) cache.age();
      usage.cachedBytes = bytes;
    }
    this.#recent.set(key, { value, bytes });
  }

  age(): void {
    this.#former = this.#recent;
    this.#recent = new Map();
  }

  /** Removes a value from the cache. Returns its size in bytes, or 0 if the cache did not have it. */
  delete(key: string): number {
    const found = this.#recent.get(key) ?? this.#former.get(key);
    if (found === undefined) return 0;
    if (this.#recent.delete(key)) this.#usage.cachedBytes -= found.bytes;
    this.#former.delete(key);
    return found.bytes;
  }

  clear(): void {
    this.#recent = new Map();
    this.#former = new Map();
  }
}

interface Sized<Value> {
  readonly value: Value;
  readonly bytes: number;
}
