/**
 * Tables in a database. Recent changes are in memory. A flush writes them as one batch, together with the log index of the state.
 *
 * ```
 *   meta/0000007                       the log index, the store id of the log, and the current generation
 *   data/0000003/accounts/alice        the key `alice` of the table `accounts`, in generation 3
 * ```
 *
 * - Each batch replaces `meta/n` by `meta/n+1`. If the database has lost a batch but not the next one, it contains two such
 *   records, and is not used.
 * - A snapshot is restored in many batches, as a new generation. The next flush makes this generation current. Then the others
 *   are deleted.
 * - Each value has a checksum, because LevelDB does not verify its own ones when it reads.
 */

import { crc32 } from "node:zlib";
import type { LogIndex } from "../core/types.ts";
import { isRaftError, RaftError } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import type { DurableState, ReclaimEffort } from "../interfaces/state-machine.ts";
import type { KeyRange, Table, Tables, ValueCodec } from "../interfaces/tables.ts";
import { arrayFrom, decode, encode, naturalFrom } from "../codec/msgpack.ts";
import { readingSnapshot } from "../codec/blocks.ts";
import { applyChanges, DELETED, DurableTable } from "./durable-table.ts";
import type { Change } from "./durable-table.ts";
import {
  checkTableName,
  compareTables,
  decodeSnapshot,
  encodeKey,
  encodeSnapshot,
  splitPath,
  unknownTable,
} from "./records.ts";
import type { TableChange, TableRecord, TableStore } from "./records.ts";

const VERSION = 2;
/** Estimated size in bytes of a deleted record in memory. Other small changes come with a command of at least this size. */
const MIN_RECORD_BYTES = 32;
const CHECKSUM_BYTES = 4;

/** The content of the `meta` record. */
interface Meta {
  readonly index: LogIndex;
  readonly generation: number;
}

/** The changes of one table. */
interface TableChanges {
  readonly name: string;
  readonly codec: ValueCodec<unknown>;
  readonly changes: Iterable<Change<unknown>>;
}

/** Returns the tables in a store, which they open and close. They can be opened once. */
export function durableTables(store: TableStore, clock: Clock): Tables {
  return new DurableTables(store, clock);
}

class DurableTables implements Tables, DurableState {
  readonly #store: TableStore;
  readonly #clock: Clock;
  readonly #tables = new Map<string, DurableTable<unknown>>();
  #storeId = "";
  /** The last `meta` record and its number. */
  #meta: Meta = { index: 0, generation: 0 };
  #number = 0;
  /** The generation that is being read. After a restore it is newer than that in `#meta`, until the next flush. */
  #generation = 0;
  /** The last flush, and the removal of other generations. They never reject. */
  #flushing: Promise<void> = Promise.resolve();
  #clearing: Promise<void> = Promise.resolve();
  /** Set when damaged data was read. */
  #damage: RaftError | undefined;

  constructor(store: TableStore, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  get durable(): DurableState {
    return this;
  }

  table<Value>(name: string, codec: ValueCodec<Value>): Table<Value> {
    checkTableName(name, this.#tables);
    const table = new DurableTable(codec, {
      get: (key) => this.#get(`${name}/${key}`),
      pages: ({ start = "", end, reverse = false }: KeyRange) => {
        const last = end === undefined ? `${name}0` : `${name}/${end}`;
        return this.#pages({ start: `${name}/${start}`, end: last, reverse }, name.length + 1);
      },
      pause: () => this.#pause(),
    });
    this.#tables.set(name, table);
    return table;
  }

  async open(storeId: string): Promise<LogIndex> {
    this.#storeId = storeId;
    if (!(await this.#openExisting())) await this.#store.open({ isNew: true });
    this.#generation = this.#meta.generation;
    this.#clearOthers();
    return this.#meta.index;
  }

  /** Only the last change of each record is in memory. All changes count as equally large, except those of large records. */
  unflushedBytes(commandBytes: number): number {
    let changes = 0;
    let records = 0;
    let largeBytes = 0;
    for (const table of this.#tables.values()) {
      changes += table.changesSinceFlush;
      records += table.recordsSinceFlush;
      largeBytes += table.largeBytesSinceFlush;
    }
    return largeBytes + records * Math.max(MIN_RECORD_BYTES, commandBytes / Math.max(1, changes));
  }

  flush(index: LogIndex): Promise<void> {
    const tables = [...this.#tables.values()];
    const changes = this.#changesOf((table) => table.beginFlush());
    const flush = this.#flush({ index, generation: this.#generation }, changes).then(() => {
      for (const table of tables) table.endFlush();
    });
    this.#flushing = flush.catch(() => undefined);
    return flush;
  }

  snapshot(): AsyncIterable<Uint8Array> {
    return encodeSnapshot(this.#records());
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    await this.#flushing;
    const generation = this.#number + 1;
    await readingSnapshot(this.#restore(generation, chunks));
    this.#generation = generation;
    for (const table of this.#tables.values()) table.reset();
  }

  async reclaim(effort: ReclaimEffort): Promise<void> {
    await this.#store.reclaim?.(effort);
  }

  /** Makes an empty generation current, as the state at index 0. */
  async discard(): Promise<void> {
    await this.#flushing;
    this.#generation = this.#number + 1;
    for (const table of this.#tables.values()) table.reset();
    await this.#flush({ index: 0, generation: this.#generation }, []);
    await this.#clearing;
  }

  async close(): Promise<void> {
    await this.#flushing;
    if (this.#damage !== undefined) await this.#markDamage();
    await this.#store.close();
  }

  /** Returns whether there is usable data. If so, the store is open. */
  async #openExisting(): Promise<boolean> {
    try {
      await this.#store.open({ isNew: false });
    } catch (error) {
      if (isRaftError(error, "RAFT_CORRUPT")) return false;
      throw error;
    }
    let isUsable = false;
    try {
      isUsable = await this.#readMeta();
    } catch (error) {
      if (!isRaftError(error, "RAFT_CORRUPT")) throw error;
    } finally {
      if (!isUsable) await this.#store.close();
    }
    return isUsable;
  }

  /** Returns `false` if the data is incomplete, or belongs to another log. Throws `RAFT_FORMAT_VERSION`. */
  async #readMeta(): Promise<boolean> {
    const found: TableRecord[] = [];
    const range = { start: "meta/", end: "meta0", reverse: false };
    for await (const page of this.#store.pages(range)) found.push(...page);
    const [record] = found;
    if (record === undefined || found.length > 1) return false;
    const [path, sealed] = record;
    const content = await readingSnapshot(
      Promise.resolve().then(() => arrayFrom(decode(unseal(path, sealed)))),
    );
    const [version, storeId, number, generation, index] = content;
    // Data that counts as missing is deleted.
    if (version !== VERSION) {
      const text = `the tables have version ${String(version)} of their format, expected version ${VERSION}`;
      throw new RaftError(
        "RAFT_FORMAT_VERSION",
        `${text}: start the version that has written them`,
      );
    }
    if (storeId !== this.#storeId || path !== metaPath(naturalFrom(number))) return false;
    this.#number = naturalFrom(number);
    this.#meta = { index: naturalFrom(index), generation: naturalFrom(generation) };
    return true;
  }

  async #flush(meta: Meta, changes: readonly TableChanges[]): Promise<void> {
    const isNewGeneration = meta.generation !== this.#meta.generation;
    await this.#write(meta, meta.generation, encoded(changes), { sync: true });
    if (isNewGeneration) this.#clearOthers();
  }

  /** Writes the snapshot as a new generation, which is not current yet. */
  async #restore(generation: number, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const records of decodeSnapshot(chunks)) {
      for (const [path, value] of records) {
        const [name] = splitPath(path);
        const table = this.#tables.get(name);
        if (table === undefined) throw unknownTable(name);
        // Throws if the value is invalid.
        table.codec.decode(value);
      }
      await this.#write(this.#meta, generation, records, { sync: false });
    }
  }

  async #write(
    meta: Meta,
    generation: number,
    changes: Iterable<Change<Uint8Array>>,
    options: { readonly sync: boolean },
  ): Promise<void> {
    if (this.#damage !== undefined) throw this.#damage;
    const number = this.#number + 1;
    const path = metaPath(number);
    const content = encode([VERSION, this.#storeId, number, meta.generation, meta.index]);
    const replaced: readonly TableChange[] = [
      [metaPath(this.#number), undefined],
      [path, seal(path, content)],
    ];
    await this.#store.batch(batchOf(replaced, dataPath(generation), changes), options);
    this.#number = number;
    this.#meta = meta;
  }

  /** Lets the event loop handle other events. */
  #pause(): Promise<void> {
    return new Promise((resolve) => this.#clock.defer(resolve));
  }

  /** Yields the records of all tables as they are when the first page is requested. */
  async *#records(): AsyncGenerator<readonly TableRecord[]> {
    const changes = encoded(this.#changesOf((table) => table.changes()));
    const stored = this.#pages({ start: "", end: "~", reverse: false }, 0);
    yield* applyChanges(
      changes,
      stored,
      (left, right) => left < right,
      () => this.#pause(),
    );
  }

  /** Returns the changes of all tables in the order of their paths. */
  #changesOf(changes: (table: DurableTable<unknown>) => Iterable<Change<unknown>>): TableChanges[] {
    return [...this.#tables]
      .map(([name, table]) => ({ name, codec: table.codec, changes: changes(table) }))
      .toSorted((left, right) => compareTables(left.name, right.name));
  }

  #get(path: string): Uint8Array | undefined {
    if (this.#damage !== undefined) throw this.#damage;
    const sealed = this.#noticing(() => this.#store.get(dataPath(this.#generation) + path));
    return sealed === undefined ? undefined : this.#noticing(() => unseal(path, sealed));
  }

  /** Reads pages of records. The first `cut` characters are removed from their paths. */
  async *#pages(
    { start, end, reverse }: { start: string; end: string; reverse: boolean },
    cut: number,
  ): AsyncGenerator<readonly TableRecord[]> {
    if (this.#damage !== undefined) throw this.#damage;
    const prefix = dataPath(this.#generation);
    const range = { start: prefix + start, end: prefix + end, reverse };
    try {
      for await (const page of this.#store.pages(range)) {
        yield page.map(([key, sealed]) => {
          const path = key.slice(prefix.length);
          return [path.slice(cut), unseal(path, sealed)];
        });
      }
    } catch (error) {
      throw this.#noticed(error);
    }
  }

  #noticing<Value>(read: () => Value): Value {
    try {
      return read();
    } catch (error) {
      throw this.#noticed(error);
    }
  }

  /** Remembers damage, so that the data is not used again. */
  #noticed(error: unknown): unknown {
    if (isRaftError(error, "RAFT_CORRUPT")) this.#damage ??= error;
    return error;
  }

  /** Adds a second `meta` record. */
  async #markDamage(): Promise<void> {
    const path = "meta/damaged";
    const mark: TableChange = [path, seal(path, new Uint8Array(0))];
    // If this fails, the next process will find the damage again.
    await this.#store.batch([mark], { sync: true }).catch(() => undefined);
  }

  /** Deletes all records that do not belong to the current generation. Later restores use higher numbers. */
  #clearOthers(): void {
    const { generation } = this.#meta;
    const ranges = [
      { start: dataPath(0), end: dataPath(generation) },
      { start: dataPath(generation + 1), end: dataPath(this.#number + 1) },
    ];
    const clear = async (): Promise<void> => {
      for (const range of ranges) await this.#store.clear(range);
    };
    // If this fails, the disk has failed, and the next batch will report it.
    this.#clearing = this.#clearing.then(clear).catch(() => undefined);
  }
}

function metaPath(number: number): string {
  return `meta/${sortable(number)}`;
}

function dataPath(generation: number): string {
  return `data/${sortable(generation)}/`;
}

function sortable(number: number): string {
  return number.toString(36).padStart(7, "0");
}

function* encoded(tables: readonly TableChanges[]): Generator<Change<Uint8Array>> {
  for (const { name, codec, changes } of tables) {
    for (const [key, value] of changes)
      yield [`${name}/${encodeKey(key)}`, value === DELETED ? DELETED : codec.encode(value)];
  }
}

/** Yields the changes of the `meta` records, then those of a generation. Encodes each value when it is needed. */
function* batchOf(
  replaced: readonly TableChange[],
  prefix: string,
  changes: Iterable<Change<Uint8Array>>,
): Generator<TableChange> {
  yield* replaced;
  for (const [path, value] of changes)
    yield [prefix + path, value === DELETED ? undefined : seal(path, value)];
}

/** Adds a checksum of the path and the value. */
function seal(path: string, value: Uint8Array): Uint8Array {
  const sealed = Buffer.allocUnsafe(CHECKSUM_BYTES + value.length);
  sealed.writeUInt32BE(crc32(value, crc32(path)));
  sealed.set(value, CHECKSUM_BYTES);
  return sealed;
}

function unseal(path: string, sealed: Uint8Array): Uint8Array {
  const value = sealed.subarray(CHECKSUM_BYTES);
  const view = Buffer.from(sealed.buffer, sealed.byteOffset, sealed.length);
  if (sealed.length >= CHECKSUM_BYTES && view.readUInt32BE() === crc32(value, crc32(path)))
    return value;
  throw new RaftError("RAFT_CORRUPT", `the record ${path} has a wrong checksum`);
}
