/**
 * Tables in a database. Recent changes are in memory. A flush writes them as one batch, together with the log index of the state.
 * `database.ts` describes the records, and `stage.ts` handles changes that are too large for one batch.
 */

import type { LogIndex } from "../core/types.ts";
import { isRaftError, RaftError, rejection } from "../raft/errors.ts";
import type { Clock } from "../raft/interfaces/clock.ts";
import type {
  DurableState,
  MetadataEntry,
  MetadataChange,
  ReclaimEffort,
} from "../raft/interfaces/state-machine.ts";
import type {
  FileLayout,
  KeyRange,
  StateTable,
  TableFeed,
  TableMemory,
  Tables,
  ValueCodec,
} from "../raft/interfaces/tables.ts";
import type { StateRecord } from "../raft/interfaces/verification.ts";
import { readingSnapshot } from "../raft/codec/blocks.ts";
import { withoutKeeping } from "../raft/codec/msgpack.ts";
import { verify } from "../raft/storage/checks.ts";
import { BOUNDS, atLimit, type Bounds } from "../raft/util/bounds.ts";
import { Scope } from "../raft/util/scope.ts";
import {
  Database,
  dataPath,
  joined,
  METADATA,
  sealed,
  STAGED,
  VERSION,
  type Meta,
  KeptMemory,
} from "./database.ts";
import { applyChanges, CHANGE_BYTES, DELETED, DurableTable, Feed, Usage } from "./durable-table.ts";
import type { Change, Entry, StoredTable } from "./durable-table.ts";
import {
  checkTableName,
  compareTables,
  contentOf,
  decodeKey,
  decodeSnapshot,
  encodeKey,
  encodeSnapshot,
  seal,
  splitPath,
  unknownTable,
  unseal,
} from "./records.ts";
import type { ReceivedFiles, StoreKeys, TableChange, TableRecord, TableStore } from "./records.ts";
import { emptyStage, Stage } from "./stage.ts";

/** The key range that covers the records of all tables. */
const ALL = { start: "", end: STAGED, reverse: false };

/** A page of records. The value of a damaged record is `undefined`. */
type Page = readonly (readonly [path: string, value: Uint8Array | undefined])[];

/** The changes of one table. */
interface TableChanges {
  readonly name: string;
  readonly codec: ValueCodec<unknown>;
  readonly changes: Iterable<Change<unknown>>;
}

/** Returns tables that keep their data in `store`. The tables open and close the store, and can be opened only once. */
export function durableTables(store: TableStore, clock: Clock, bounds: Bounds = BOUNDS): Tables {
  return new DurableTables(store, clock, bounds);
}

class DurableTables implements Tables, DurableState, TableMemory {
  migrations: Tables["migrations"];
  readonly probePool: DurableState["probePool"];
  readonly files: Tables["files"];
  readonly #usage: Usage;
  readonly #database: Database;
  readonly #stage: Stage;
  readonly #kept: KeptMemory;
  readonly #store: TableStore;
  readonly #clock: Clock;
  readonly #tables = new Map<string, DurableTable<unknown>>();
  #storageId = "";
  /** The last flush. It never rejects. */
  #flushing: Promise<void> = Promise.resolve();
  /** Whether a check or a snapshot has skipped damaged data, and whether the next snapshot may skip it. */
  #hasPassedDamage = false;
  #skipsDamage = false;
  /** Ends when the node stops. */
  readonly #running: Scope;
  #isSpaceLow = false;
  #feed: Feed | undefined;

  constructor(store: TableStore, clock: Clock, bounds: Bounds) {
    this.#usage = new Usage(bounds);
    const database = (this.#database = new Database(store));
    this.#stage = new Stage(database, this.#usage);
    this.#kept = new KeptMemory(database);
    this.#store = store;
    this.probePool = store.probePool;
    this.#clock = clock;
    this.#running = new Scope(clock);
    this.files = store.filesFor?.({
      format: () => [VERSION, ...[...this.#tables.keys()].toSorted()].join(),
      isEmpty: () => database.meta.index === 0,
      storageId: () => this.#storageId,
      betweenBatches: (work) => database.betweenBatches(work),
      onDamage: (error) => database.noticed(error),
    });
  }

  get durable(): DurableState {
    return this;
  }

  get memory(): TableMemory {
    return this;
  }

  get usedBytes(): number {
    return this.#usage.usedBytes;
  }

  get isFull(): boolean {
    const { recentBytes, flushingBytes } = this.#usage;
    return recentBytes > 0 && recentBytes + flushingBytes > 1.5 * this.#usage.bounds.changedBytes;
  }

  table<Value>(name: string, codec: ValueCodec<Value>): StateTable<Value> {
    checkTableName(name, this.#tables);
    const stored: StoredTable = {
      get: (key) => this.#get(`${name}/${key}`),
      pages: ({ start = "", end, reverse = false, expected }: KeyRange) => {
        const last = end === undefined ? `${name}0` : `${name}/${end}`;
        const range = { start: `${name}/${start}`, end: last, reverse, expected };
        return this.#pages(range, name.length + 1);
      },
      pause: () => this.#pause(),
      onChange: (key) => this.#feed?.onChange(table, key),
    };
    const table: DurableTable<Value> = new DurableTable(codec, stored, this.#usage);
    this.#tables.set(name, table);
    return Object.assign(table, { files: this.#layoutOf(name) });
  }

  feed(
    names: readonly string[],
    accepts: (key: string) => boolean,
    onWrite: (writes: number) => void,
  ): TableFeed {
    const tables = new Map([...this.#tables].filter(([name]) => names.includes(name)));
    const feed = (this.#feed = new Feed(tables, accepts, onWrite, this.#usage.bounds));
    return {
      take: (after, isRare) => {
        const { recentBytes, flushingBytes, bounds } = this.#usage;
        const isTooFar =
          isRare && after === undefined && recentBytes + flushingBytes > bounds.mirrorBytes;
        if (this.#stage.state !== "empty" || this.#database.damage !== undefined || isTooFar)
          return undefined;
        return feed.take(after, this.#database.prefix);
      },
      onDamage: (text, writes) => {
        // Ignore the report if there was a write since the mirror's read, because the damaged files may have been replaced.
        if (writes === feed.writes) this.#database.rethrow(new RaftError("RAFT_CORRUPT", text));
      },
    };
  }

  #layoutOf(name: string): FileLayout {
    const pathOf = (key: string) => `${this.#database.prefix}${name}/${encodeKey(key)}`;
    const keyOf = (path: string) => decodeKey(path.slice(pathOf("").length));
    const store = this.#store;
    return {
      bytesIn: async (start, end) => (await store.layout?.bytesIn(pathOf(start), pathOf(end))) ?? 0,
      startsIn: (start, end) => store.layout?.startsIn(pathOf(start), pathOf(end)).map(keyOf) ?? [],
      catchUp: () => store.layout?.catchUp(),
    };
  }

  async open(storageId: string): Promise<LogIndex> {
    this.#storageId = storageId;
    if (!(await this.#openExisting())) await this.#openNew();
    this.#database.clearOthers();
    return this.hasForeignState() ? 0 : this.#database.meta.index;
  }

  hasForeignState(): boolean {
    return this.#database.meta.storageId !== this.#storageId;
  }

  /**
   * Estimates the size of the unflushed changes in bytes. Only the last change of each record is in memory. All changes count as equally
   * large, except changes to large records.
   */
  unflushedBytes(commandBytes: number): number {
    let changes = 0;
    let records = 0;
    let largeBytes = 0;
    for (const table of this.#tables.values()) {
      changes += table.changesSinceFlush;
      records += table.recordsSinceFlush;
      largeBytes += table.largeBytesSinceFlush;
    }
    // Small changes other than deletions come with a command of their size.
    const guess =
      largeBytes + records * Math.max(CHANGE_BYTES, commandBytes / Math.max(1, changes));
    return this.#stage.state === "waiting" ? Infinity : Math.max(guess, this.#usage.recentBytes);
  }

  async spill(): Promise<void> {
    await this.#flushing;
    if (!atLimit("changedBytes", this.#usage.recentBytes > this.#usage.bounds.changedBytes)) return;
    this.#stage.state = "waiting";
    // The node has stopped in the middle of a command. Make all later batches fail, so that no flush marks the staged part as complete.
    if (this.#running.hasEnded)
      await this.#database.enqueue(() => this.#running.signal.throwIfAborted());
    await this.#writeChanges(this.#database.meta, { sync: false });
  }

  keep(save: () => readonly Uint8Array[]): readonly Uint8Array[] {
    return this.#kept.keep(save);
  }

  flush(index: LogIndex, metadata: readonly MetadataChange[]): Promise<void> {
    const flush = this.#flush(index, metadata).catch(this.#database.rethrow);
    this.#flushing = flush.catch(() => {
      // Make all later batches fail, too. The stage may still be marked as complete, so no further change may be added to it.
      this.#database.enqueue(() => flush).catch(() => undefined);
    });
    return flush;
  }

  snapshot(): AsyncIterable<Uint8Array> {
    const skipsDamage = this.#skipsDamage;
    this.#skipsDamage = false;
    if (!skipsDamage) return encodeSnapshot(this.#withChanges(this.#pages(ALL, 0)));
    return encodeSnapshot(withoutDamage(this.#withChanges(this.#pagesDespiteDamage(ALL))));
  }

  async *records(): AsyncGenerator<readonly StateRecord[]> {
    for await (const page of this.#withChanges(this.#pagesDespiteDamage({ ...ALL, looksUp: true })))
      yield page.map(([path, value]) => [decodeKey(path), value]);
  }

  skipDamage(): void {
    this.#skipsDamage = true;
  }

  damage(): Error | undefined {
    return this.#database.damage;
  }

  async findDamage(): Promise<void> {
    await this.files?.checkAll();
  }

  async readMetadata(): Promise<readonly MetadataEntry[]> {
    const range = { start: `${METADATA}/`, end: `${METADATA}0`, reverse: false };
    return (await Array.fromAsync(this.#pages(range, range.start.length))).flat();
  }

  async restore(chunks: AsyncIterable<Uint8Array> | ReceivedFiles): Promise<void> {
    this.#feed?.beforeWrite();
    await this.#flushing;
    if ("moveIn" in chunks) return await this.#moveIn(chunks).catch(this.#database.rethrow);
    // Start with new files after damage. LevelDB cannot delete damaged records, and would stop writing.
    if (this.#hasPassedDamage || this.#database.damage !== undefined) await this.#reopenEmpty();
    const generation = this.#database.number + 1;
    await readingSnapshot(this.#restore(generation, chunks));
    this.#begin(generation);
  }

  async reclaim(effort: ReclaimEffort): Promise<void> {
    this.#isSpaceLow = effort !== "usual";
    await this.#store.reclaim?.(effort).catch(this.#database.rethrow);
  }

  async checkFiles(): Promise<string | undefined> {
    return await this.#store.checkFiles?.();
  }

  /** Makes an empty generation current, as the state at index 0. */
  async discard(): Promise<void> {
    await this.#flushing;
    this.#begin(this.#database.number + 1);
    await this.#flush(0, []);
    await this.#running.race(this.#database.clearing);
  }

  interrupt(): void {
    this.#running.end(rejection("RAFT_STOPPED", "this node has stopped"));
  }

  async close(): Promise<void> {
    this.#feed?.beforeWrite();
    await this.#flushing;
    const { keptBatchBytes } = this.#usage.bounds;
    await this.#kept.write(keptBatchBytes, this.#isSpaceLow).catch(() => undefined);
    await this.#database.writing.catch(() => undefined);
    await this.#store.close();
  }

  async #moveIn(files: ReceivedFiles): Promise<void> {
    await this.#running.race(this.#database.clearing);
    await this.#database.writing;
    await files.moveIn();
    verify(await this.#database.readMeta(), "the received files are damaged");
    await this.#database.migrate(this.migrations);
    this.#begin(this.#database.generation);
    this.#database.clearOthers();
  }

  async #reopenEmpty(): Promise<void> {
    this.#hasPassedDamage = false;
    await this.#running.race(this.#database.clearing);
    await this.#database.writing.catch(() => undefined);
    this.#database.number = 0;
    await this.#store.close();
    await this.#openNew();
  }

  async #openNew(): Promise<void> {
    await this.#database.openNew(this.#storageId);
    this.#begin(0);
  }

  /** Opens the existing store and returns `true` if its data is usable. Otherwise returns `false` and leaves the store closed. */
  async #openExisting(): Promise<boolean> {
    try {
      await this.#store.open({ isNew: false });
    } catch (error) {
      if (isRaftError(error, "RAFT_CORRUPT")) return false;
      throw error;
    }
    let isUsable = false;
    try {
      if (await this.#database.readMeta()) {
        await this.#emptyStage();
        await this.#database.migrate(this.migrations);
        if (this.hasForeignState()) this.#begin(this.#database.number + 1);
        else await this.#kept.read();
        isUsable = true;
      }
    } catch (error) {
      if (!isRaftError(error, "RAFT_CORRUPT")) throw error;
    } finally {
      if (!isUsable) await this.#store.close();
    }
    return isUsable;
  }

  /** Reads another generation from now on. */
  #begin(generation: number): void {
    this.#feed?.beforeWrite();
    this.#feed?.restart();
    this.#database.generation = generation;
    this.#stage.state = "empty";
    for (const table of this.#tables.values()) table.reset();
    Object.assign(this.#usage, { recentBytes: 0, flushingBytes: 0 });
  }

  async #flush(index: LogIndex, metadata: readonly MetadataChange[]): Promise<void> {
    const generation = this.#database.generation;
    const isNewGeneration = generation !== this.#database.meta.generation;
    const isMoving = this.#stage.state !== "empty";
    if (isMoving) this.#stage.state = "moving";
    const meta = { storageId: this.#storageId, index, generation, isMoving };
    await this.#writeChanges(meta, { sync: true }, metadata);
    if (isMoving) await this.#emptyStage();
    if (isNewGeneration) this.#database.clearOthers();
    await this.#store.dropFormer?.();
  }

  /** Writes the in-memory changes as one batch. If staging has begun, writes them as staged changes instead. */
  async #writeChanges(
    meta: Meta,
    options: { readonly sync: boolean },
    metadata: readonly MetadataChange[] = [],
  ): Promise<void> {
    this.#feed?.beforeWrite();
    const changes = this.#changesOf((table) => table.beginFlush());
    Object.assign(this.#usage, { recentBytes: 0, flushingBytes: this.#usage.recentBytes });
    const prefix = this.#database.prefix;
    const sealedMetadata = sealed(
      prefix,
      metadata.map(([key, bytes]) => [`${METADATA}/${key}`, bytes ?? DELETED]),
    );
    if (this.#stage.state === "empty")
      await this.#database.write(
        meta,
        joined(sealedInPlace(prefix, changes), sealedMetadata),
        options,
      );
    else {
      for (const part of this.#stage.batchesOf(encoded(changes)))
        await this.#database.write(this.#database.meta, part, { sync: false });
      await this.#database.write(meta, sealedMetadata, options);
    }
    for (const table of this.#tables.values()) table.endFlush();
    this.#feed?.restart();
    this.#usage.flushingBytes = 0;
  }

  async #emptyStage(): Promise<void> {
    await emptyStage(this.#database, this.#running);
    this.#stage.state = "empty";
  }

  /** Writes the snapshot as a new generation, which is not current yet. */
  async #restore(generation: number, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const records of decodeSnapshot(chunks, this.migrations)) {
      for (const [path, value] of records) {
        const [name] = splitPath(path);
        const table = this.#tables.get(name);
        if (table === undefined) throw unknownTable(name);
        // Throws if the value is invalid.
        table.codec.decode(value);
      }
      await this.#database.write(this.#database.meta, sealed(dataPath(generation), records), {
        sync: false,
      });
    }
  }

  /** Lets the event loop handle other events. */
  #pause(): Promise<void> {
    return new Promise((resolve) => this.#clock.defer(resolve));
  }

  /** Merges the in-memory changes of all tables into the stored records. Uses the changes that exist when the first page is requested. */
  async *#withChanges<Value>(
    stored: AsyncIterable<readonly Entry<Value>[]>,
  ): AsyncGenerator<readonly Entry<Value | Uint8Array>[]> {
    const changes = encoded(this.#changesOf((table) => table.changes()));
    yield* applyChanges<Value | Uint8Array>(
      changes,
      stored,
      (left, right) => left < right,
      this.#usage.bounds.mergedChanges,
      () => this.#pause(),
    );
  }

  /** Reads the records of a range, including damaged records. If damage stops the read, the last page holds one record without a value. */
  async *#pagesDespiteDamage(range: StoreKeys): AsyncGenerator<Page> {
    let last = "";
    try {
      for await (const page of this.#stage.pages(range)) {
        const records: Page = page.map(([path, record]) => [path, contentOf(path, record)]);
        this.#hasPassedDamage ||= records.some(([, value]) => value === undefined);
        last = page.at(-1)?.[0] ?? last;
        yield records;
      }
    } catch (error) {
      if (!isRaftError(error, "RAFT_CORRUPT")) throw error;
      this.#hasPassedDamage = true;
      yield [[last, undefined]];
    }
  }

  /** Returns the changes of all tables in the order of their paths. */
  #changesOf(changes: (table: DurableTable<unknown>) => Iterable<Change<unknown>>): TableChanges[] {
    return [...this.#tables]
      .map(([name, table]) => ({ name, codec: table.codec, changes: changes(table) }))
      .toSorted((left, right) => compareTables(left.name, right.name));
  }

  #get(path: string): Uint8Array | undefined {
    try {
      const record = this.#stage.get(path);
      return record && unseal(path, record);
    } catch (error) {
      throw this.#database.noticed(error);
    }
  }

  /** Reads pages of records. The first `cut` characters are removed from their paths. */
  async *#pages(range: StoreKeys, cut: number): AsyncGenerator<readonly TableRecord[]> {
    try {
      for await (const page of this.#stage.pages(range))
        yield page.map(([path, record]) => [path.slice(cut), unseal(path, record)]);
    } catch (error) {
      throw this.#database.noticed(error);
    }
  }
}

/**
 * Like `sealed` for encoded changes, but each record overwrites the one before. V8 counts new buffers as growth of the heap, so two for each
 * large value would cause many more full collections.
 */
function* sealedInPlace(prefix: string, tables: readonly TableChanges[]): Generator<TableChange> {
  let buffer: Buffer = Buffer.alloc(0);
  for (const { name, codec, changes } of tables)
    for (const [key, value] of changes) {
      const path = `${name}/${encodeKey(key)}`;
      const record =
        value === DELETED
          ? undefined
          : withoutKeeping(() => seal(path, codec.encode(value), buffer));
      if (record !== undefined && record.length > buffer.length) buffer = record;
      yield [prefix + path, record];
    }
}

function* encoded(tables: readonly TableChanges[]): Generator<Change<Uint8Array>> {
  for (const { name, codec, changes } of tables) {
    for (const [key, value] of changes)
      yield [`${name}/${encodeKey(key)}`, value === DELETED ? DELETED : codec.encode(value)];
  }
}

async function* withoutDamage(pages: AsyncIterable<Page>): AsyncGenerator<readonly TableRecord[]> {
  for await (const page of pages)
    yield page.filter((record): record is TableRecord => record[1] !== undefined);
}
