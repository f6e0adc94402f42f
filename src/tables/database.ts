/**
 * The database of durable tables: the layout of its keys, and the chain of batches that shows whether it is complete.
 *
 * ```
 *   meta/0000007                           the log index, the storage id of the log, and the current generation
 *   data/0000003/accounts/alice            the key `alice` of the table `accounts`, in generation 3
 *   data/0000003/~accounts/alice           a staged change of this key; an empty record deletes it
 *   data/0000003/~~metadata/verification   metadata of the node, which is not a part of the state
 *   data/0000003/~~kept/0000000/2          the first of two parts of `keep`, from a `close` until the next batch
 * ```
 *
 * - Each batch replaces `meta/n` by `meta/n+1`. If the database has lost a batch but not the next one, it contains two such
 *   records, and is not used.
 * - A snapshot is restored in many batches, as a new generation. The next flush makes this generation current. Then the others
 *   are deleted. The state of another log is replaced in the same way, so its own log finds it unchanged until that flush.
 * - Each value has a checksum, because LevelDB does not verify its own checksums when it reads.
 */

import type { LogIndex } from "../core/types.ts";
import { isRaftError, RaftError } from "../raft/errors.ts";
import { arrayFrom, decode, encode, naturalFrom } from "../raft/codec/msgpack.ts";
import { readingSnapshot } from "../raft/codec/blocks.ts";
import type { RecordMigrations } from "../raft/interfaces/tables.ts";
import { migrateDatabase, type StoredRecords } from "../migrations/tables.ts";
import { isEarlier } from "../migrations/versions.ts";
import { atLimit } from "../raft/util/bounds.ts";
import { CHANGE_BYTES, DELETED, type Change } from "./durable-table.ts";
import {
  contentOf,
  seal,
  unseal,
  type TableChange,
  type TableRecord,
  type TableStore,
} from "./records.ts";

export const VERSION = 7;

/** Prefix of the paths of staged changes. It sorts after the names of all tables. */
export const STAGED = "~";
export const METADATA = "~~metadata";
const KEPT = "~~kept";
const PREFIX_BYTES = dataPath(0).length;

/** The content of the `meta` record. */
export interface Meta {
  readonly storageId: string;
  readonly index: LogIndex;
  readonly generation: number;
  /** Whether the staged changes are a part of the state. */
  readonly isMoving?: boolean;
}

export class Database {
  readonly store: TableStore;
  /** The last `meta` record and its number. */
  meta: Meta = { storageId: "", index: 0, generation: 0 };
  number = 0;
  /** The generation that is being read. After a restore it is newer than that in `meta`, until the next flush. */
  generation = 0;
  /** The first damage that was found in the present files. */
  damage: RaftError | undefined;
  /** The last batch. After a failed batch or flush, all later ones fail, too. */
  writing: Promise<void> = Promise.resolve();
  /** The removal of other generations. It never rejects. */
  clearing: Promise<void> = Promise.resolve();
  /** Deletions that join the next batch. */
  stale: TableChange[] = [];
  /** The format version of the records. It is an earlier one from `readMeta` until `migrate` has ended. */
  #version = VERSION;

  constructor(store: TableStore) {
    this.store = store;
  }

  /** The beginning of all keys of the generation that is being read. */
  get prefix(): string {
    return dataPath(this.generation);
  }

  /** Opens the store as an empty one for the log `storageId`. */
  async openNew(storageId: string): Promise<void> {
    await this.store.open({ isNew: true });
    this.meta = { storageId, index: 0, generation: 0 };
    this.number = 0;
    this.#version = VERSION;
    this.writing = Promise.resolve();
    this.damage = undefined;
  }

  /** Returns all records below a folder, such as `meta`, with their checksums. */
  async recordsIn(folder: string): Promise<readonly TableRecord[]> {
    const range = { start: `${folder}/`, end: `${folder}0`, reverse: false };
    return (await Array.fromAsync(this.store.pages(range))).flat();
  }

  /** Reads the `meta` record. Returns `false` if the data is incomplete. Throws `RAFT_FORMAT_VERSION`. */
  async readMeta(): Promise<boolean> {
    const found = await this.recordsIn("meta");
    const [record] = found;
    if (record === undefined || found.length > 1) return false;
    const [path, bytes] = record;
    const content = await readingSnapshot(
      Promise.resolve().then(() => arrayFrom(decode(unseal(path, bytes)))),
    );
    const [version, storageId, number, generation, index, moving] = content;
    // Throw instead of returning `false`, because the caller would then discard the data.
    if (version !== VERSION && !isEarlier("database", version)) {
      const text = `the tables have version ${String(version)} of their format, expected version ${VERSION}`;
      throw new RaftError(
        "RAFT_FORMAT_VERSION",
        `${text}: start the version that has written them`,
      );
    }
    if (typeof storageId !== "string" || path !== metaPath(naturalFrom(number))) return false;
    this.number = naturalFrom(number);
    this.#version = version;
    const isMoving = moving === true;
    this.generation = naturalFrom(generation);
    this.meta = { storageId, index: naturalFrom(index), generation: this.generation, isMoving };
    return true;
  }

  /** Converts the records if they have an earlier format. No changes may be staged. */
  async migrate(migrations: RecordMigrations = new Map()): Promise<void> {
    if (this.#version === VERSION) return;
    const { prefix, store } = this;
    const records: StoredRecords = {
      async *pagesIn(folder) {
        const range = { start: `${prefix}${folder}/`, end: `${prefix}${folder}0`, reverse: false };
        for await (const page of store.pages(range))
          yield page.map(([key, record]) => {
            const path = key.slice(prefix.length);
            return [path, unseal(path, record)];
          });
      },
      write: (changes) =>
        this.write(
          undefined,
          changes.map(([path, value]) => [prefix + path, value && seal(path, value)]),
          { sync: true },
        ),
    };
    await migrateDatabase(records, METADATA, migrations);
    this.#version = VERSION;
    await records.write([]);
  }

  /**
   * Writes the changes and a new `meta` record as one batch. `given` is the content of that record; by default, the content stays the same.
   */
  write(
    given: Meta | undefined,
    changes: Iterable<TableChange>,
    options: { readonly sync: boolean },
  ): Promise<void> {
    const write = async (): Promise<void> => {
      const meta = given ?? this.meta;
      const number = this.number + 1;
      const path = metaPath(number);
      const { storageId, generation, index, isMoving } = meta;
      const content = encode([this.#version, storageId, number, generation, index, isMoving]);
      const replaced: readonly TableChange[] = [
        ...this.stale.splice(0),
        [metaPath(this.number), undefined],
        [path, seal(path, content)],
      ];
      await this.store.batch(joined(replaced, changes), options).catch(this.rethrow);
      this.number = number;
      this.meta = meta;
    };
    return this.enqueue(write);
  }

  /** Runs `work` after the batches so far. If it fails, all later batches fail. */
  enqueue(work: () => Promise<void> | void): Promise<void> {
    return (this.writing = this.writing.then(work));
  }

  /** Runs `work` after the batches so far, and delays later ones. */
  betweenBatches<Value>(work: () => Promise<Value>): Promise<Value> {
    const before = this.writing;
    const result = before.then(work);
    (this.writing = Promise.allSettled([result]).then(() => before)).catch(() => undefined);
    return result;
  }

  /** Deletes all records that do not belong to the current generation. Later restores use higher numbers. */
  clearOthers(): void {
    const { generation } = this.meta;
    const ranges = [
      { start: dataPath(0), end: dataPath(generation) },
      { start: dataPath(generation + 1), end: dataPath(this.number + 1) },
    ];
    const clear = async (): Promise<void> => {
      for (const range of ranges) await this.store.clear(range);
    };
    // If this fails, the disk has failed, and the next batch will report it.
    this.clearing = this.clearing.then(clear).catch(() => undefined);
  }

  /** Remembers damage, so that the node replaces the state. */
  noticed(error: unknown): unknown {
    if (isRaftError(error, "RAFT_CORRUPT")) this.damage ??= error;
    return error;
  }

  readonly rethrow = (error: unknown): never => {
    throw this.noticed(error);
  };
}

function metaPath(number: number): string {
  return `meta/${sortable(number)}`;
}

export function dataPath(generation: number): string {
  return `data/${sortable(generation)}/`;
}

function sortable(number: number): string {
  return number.toString(36).padStart(7, "0");
}

/** Converts table changes to store changes, and adds each checksum on demand. `deletion` is the record to write for a deleted key. */
export function* sealed(
  prefix: string,
  changes: Iterable<Change<Uint8Array>>,
  deletion?: Uint8Array,
): Generator<TableChange> {
  for (const [path, value] of changes)
    yield [prefix + path, value === DELETED ? deletion : seal(path, value)];
}

export function* inParts(
  changes: Iterable<TableChange>,
  maxBytes: number,
): Generator<readonly TableChange[]> {
  let [part, bytes]: [TableChange[], number] = [[], 0];
  for (const change of changes) {
    part.push(change);
    bytes += CHANGE_BYTES + change[0].length + (change[1]?.length ?? 0);
    if (!atLimit("stagedBytes", bytes >= maxBytes)) continue;
    yield part;
    [part, bytes] = [[], 0];
  }
  yield part;
}

export function* joined<Item>(first: Iterable<Item>, second: Iterable<Item>): Generator<Item> {
  yield* first;
  yield* second;
}

/** Checks a record with any key of the store. It runs for millions of them, so it does not decode the key. */
export function isIntact(key: Uint8Array, record: Uint8Array): boolean {
  if (key.length <= PREFIX_BYTES) return contentOf(key, record) !== undefined;
  const mark = STAGED.charCodeAt(0);
  const isStaged = key[PREFIX_BYTES] === mark && key[PREFIX_BYTES + 1] !== mark;
  if (isStaged && record.length === 0) return true;
  return contentOf(key.subarray(PREFIX_BYTES + Number(isStaged)), record) !== undefined;
}

// Saves what a state machine has in memory when its tables are closed, and returns it after the next start. See `TableMemory.keep`.

export class KeptMemory {
  readonly #database: Database;
  /** The parts that `keep` returns, and its argument. */
  #parts: Uint8Array[] = [];
  #save: (() => readonly Uint8Array[]) | undefined;

  constructor(database: Database) {
    this.#database = database;
  }

  keep(save: () => readonly Uint8Array[]): readonly Uint8Array[] {
    this.#save = save;
    return this.#parts.splice(0);
  }

  /** Reads the parts. The next batch deletes them, because they fit no later state. */
  async read(): Promise<void> {
    const found = await this.#database.recordsIn(this.#database.prefix + KEPT);
    this.#database.stale = found.map(([key]) => [key, undefined]);
    const parts = found.map(([, record], at) => contentOf(keptPath(at, found.length), record));
    if (parts.every((part) => part !== undefined)) this.#parts = parts;
  }

  /** Each batch is synced. Otherwise a loss of power could drop one of them but not the next, and the state would count as lost. */
  async write(batchBytes: number, isSpaceLow: boolean): Promise<void> {
    const database = this.#database;
    // Keep nothing after damage: it may have interrupted a command, and left the memory inconsistent.
    const isUseless = database.number === 0 || database.damage !== undefined;
    const parts = isUseless || isSpaceLow ? [] : (this.#save?.() ?? []);
    this.#save = undefined;
    if (parts.length === 0) return;
    const records = parts.map((part, at) => [keptPath(at, parts.length), part] as const);
    for (const batch of inParts(sealed(database.prefix, records), batchBytes)) {
      atLimit("keptBatchBytes", batch.length < records.length);
      await database.write(undefined, batch, { sync: true });
    }
  }
}

/** The checksum covers this path, so it also reveals a missing part. */
function keptPath(at: number, count: number): string {
  return `${KEPT}/${sortable(at)}/${count}`;
}
