/**
 * A `Storage` on any database that reads keys, and writes them atomically.
 *
 * | key | value |
 * |---|---|
 * | `head` | the owner, the vote and the outline of the log. Each write replaces it |
 * | `entry/INDEX` | one entry |
 * | `chunk/ID/NUMBER` | one chunk of a snapshot |
 *
 * The head names all other keys, so the database needs neither an order nor ranges. Each value has a checksum.
 */

import { bodyIn, encodeBlock } from "../codec/blocks.ts";
import { encodedSize, encodeEntries, stretchesOf } from "../codec/log-entries.ts";
import type { BootstrapRecord } from "../../core/bootstrap.ts";
import type { Entry, LogIndex, Write } from "../../core/types.ts";
import { RaftError, storageFailure } from "../errors.ts";
import type { EntryRange, OpenedStorage, Storage, StorageIdentity } from "../interfaces/storage.ts";
import { currentLogNames } from "../../migrations/names.ts";
import { hasMethods, throwIfInvalid } from "../util/check-options.ts";
import { alreadyOpened, verify, verifyVersion } from "./checks.ts";
import type { Checkpoint } from "./log/format.ts";
import { LogState } from "./log/log-state.ts";
import { entriesIn, compareIdentity } from "./log/read-segments.ts";

/** The database of `keyValueStorage`. Its methods may be synchronous, and only one runs at a time. An exception stops the member. */
export interface KeyValueDatabase {
  /** Opens and locks the data. Throws a `RaftError` with the code `RAFT_DATA_IN_USE` if another member has it open. */
  open(): void | Promise<void>;
  /** Returns the value of each key, or `undefined` for a missing one. It gets at most 256 keys. */
  get(keys: string[]): (Uint8Array | undefined)[] | Promise<(Uint8Array | undefined)[]>;
  /**
   * Sets these keys, and deletes those without a value. It must make all changes or none, and must sync them to the disk before it ends. A key
   * is a short ASCII text. With the default limits, a call has up to 140,000 changes and 80 MiB, and a value has up to 8 MiB and 1 KiB. Retry
   * a temporary failure in this method.
   */
  write(changes: ReadonlyMap<string, Uint8Array | undefined>): void | Promise<void>;
  /** Releases the data. It is called only if `open` has succeeded. */
  close(): void | Promise<void>;
}

interface Head {
  readonly version: number;
  readonly owner: StorageIdentity;
  readonly log: Checkpoint;
  /** The number of chunks of each snapshot. */
  readonly chunks: [id: string, count: number][];
  /** The compacted and truncated entries that are not deleted yet. */
  readonly garbage: { from: LogIndex; readonly to: LogIndex }[];
}

const VERSION = 3;
const MAX_READ_KEYS = 256;

/** A write deletes this many compacted entries, and as many more as it has changes. To delete all at once would delay commands. */
const SWEPT_ENTRIES = 1000;

/**
 * Returns a storage that keeps the log, the vote and the snapshots of one member in `database`. Create a new one for each start of a node. Unlike
 * `fileStorage`, it does not watch the free space, and keeps no backup before a repair. Throws `RAFT_INVALID_OPTION`.
 */
export function keyValueStorage(database: KeyValueDatabase): Storage {
  throwIfInvalid(hasMethods("open", "get", "write", "close")("database", database));
  return new KeyValueStorage(database);
}

class KeyValueStorage implements Storage {
  lastCall: keyof KeyValueDatabase | undefined;
  readonly #database: KeyValueDatabase;
  readonly #log = new LogState();
  #owner: StorageIdentity | undefined;
  #chunks = new Map<string, number>();
  #garbage: Head["garbage"] = [];
  #changes = new Map<string, Uint8Array | undefined>();
  /** Resolves when the last queued task has ended. */
  #queue: Promise<unknown> = Promise.resolve();
  #isOpen = false;
  #failure: RaftError | undefined;
  #closing: Promise<void> | undefined;

  constructor(database: KeyValueDatabase) {
    this.#database = database;
  }

  async open(identity: StorageIdentity): Promise<OpenedStorage> {
    if (this.#owner !== undefined || this.#closing !== undefined) throw alreadyOpened();
    this.#owner = identity;
    try {
      await this.#change(() => this.#load(identity));
      const state = await this.#log.storedState((range) => this.readEntries(range));
      return { state, storageId: this.#owner.newStorageId, bootstrap: this.#log.bootstrap };
    } catch (error) {
      await this.close().catch(() => undefined);
      throw error;
    }
  }

  write({ truncateFrom, snapshot: meta, entries, compactTo, hardState }: Write): Promise<void> {
    return this.#change(() => {
      const log = this.#log;
      const [from, lastIndex] = [log.compacted.index + 1, log.lastIndex];
      if (truncateFrom !== undefined && truncateFrom <= lastIndex)
        this.#garbage.push({ from: truncateFrom, to: lastIndex });
      const snapshot = meta && { meta, number: 0, chunks: 0 };
      log.apply(
        [{ truncateFrom, snapshot, entries: stretchesOf(entries), compactTo, hardState }],
        0,
      );
      // This storage finds entries by their keys, so it drops the file positions that `LogState` has recorded.
      log.places.truncate(0);
      const to = Math.min(log.compacted.index, lastIndex);
      if (from <= to) this.#garbage.push({ from, to });
      for (const entry of entries)
        if (entry.index > log.compacted.index)
          this.#changes.set(entryKey(entry.index), encodeEntries([entry]));
    });
  }

  readEntries({ from, to, maxBytes }: EntryRange): Promise<readonly Entry[]> {
    return this.#run(async () => {
      const { compacted, lastIndex } = this.#log;
      if (from <= compacted.index || from > lastIndex)
        throw new RaftError("RAFT_COMPACTED", `entry ${from} is not in the log`);
      const entries: Entry[] = [];
      const wanted = Math.min(to, lastIndex) + 1 - from;
      // The sizes are unknown, so the reads begin small.
      for (let bytes = 0; entries.length < wanted;) {
        const length = Math.min(wanted - entries.length, entries.length + 1, MAX_READ_KEYS);
        const indexes = Array.from({ length }, (_, at) => from + entries.length + at);
        const values = await this.#for("get").get(indexes.map(entryKey));
        for (const [at, index] of indexes.entries()) {
          const [entry] = entriesIn(values[at] ?? new Uint8Array(0));
          const isRight = entry?.index === index && entry.term === this.#log.termAt(index);
          verify(isRight, `entry ${index} is missing from the log`);
          if ((bytes += encodedSize(entry)) > maxBytes && entries.length > 0) return entries;
          entries.push(entry);
        }
      }
      return entries;
    });
  }

  stageChunk(id: string, chunk: number, bytes: Uint8Array): Promise<void> {
    return this.#change(() => {
      if (chunk === 0) this.#drop(id);
      this.#chunks.set(id, chunk + 1);
      this.#changes.set(chunkKey(id, chunk), encodeBlock(bytes));
    });
  }

  readChunk(id: string, chunk: number): Promise<Uint8Array | undefined> {
    return this.#run(async () => {
      if (chunk >= (this.#chunks.get(id) ?? 0)) return undefined;
      const bytes = await this.#readBlock(chunkKey(id, chunk));
      verify(bytes !== undefined, `chunk ${chunk} of snapshot ${id} is missing`);
      return bytes;
    });
  }

  dropSnapshot(id: string): Promise<void> {
    return this.#change(() => this.#drop(id));
  }

  recordBootstrap(bootstrap: BootstrapRecord): Promise<void> {
    return this.#change(() => this.#log.apply([{ bootstrap }], 0));
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#queue.then(async () => {
      if (this.#isOpen) await this.#for("close").close();
    }));
  }

  async #load(identity: StorageIdentity): Promise<void> {
    await this.#for("open").open();
    this.#isOpen = true;
    const bytes = await this.#readBlock("head");
    if (bytes === undefined) return;
    const head = JSON.parse(Buffer.from(bytes).toString()) as Head;
    verifyVersion("the log", "keyValue", head.version, VERSION);
    const { owner, log, chunks, garbage } = currentLogNames(head);
    compareIdentity(owner, identity);
    [this.#owner, this.#chunks, this.#garbage] = [owner, new Map(chunks), garbage];
    // JSON leaves out a missing vote.
    const hardState = { ...log.hardState, votedFor: log.hardState.votedFor };
    this.#log.apply([{ checkpoint: { ...log, hardState } }], 0);
    for (const [id] of chunks) if (id !== log.snapshot.meta.id) this.#drop(id);
  }

  /** Returns the database, and records the method for the log line about a call that hangs. */
  #for(method: keyof KeyValueDatabase): KeyValueDatabase {
    this.lastCall = method;
    return this.#database;
  }

  async #readBlock(key: string): Promise<Uint8Array | undefined> {
    const [block] = await this.#for("get").get([key]);
    const body = block ? bodyIn(block) : undefined;
    verify(!block || body !== undefined, `the value of ${key} does not match its checksum`);
    return body;
  }

  #drop(id: string): void {
    for (let chunk = 0; chunk < (this.#chunks.get(id) ?? 0); chunk += 1)
      this.#changes.set(chunkKey(id, chunk), undefined);
    this.#chunks.delete(id);
  }

  /** Writes the changes of `edit` together with the head. After a failure, the head in memory may be ahead of the disk, so nothing may follow. */
  #change(edit: () => void | Promise<void>): Promise<void> {
    return this.#run(async () => {
      try {
        await edit();
        this.#sweep(SWEPT_ENTRIES + this.#changes.size);
        const [owner, log] = [this.#owner, this.#log.checkpoint];
        const head = {
          version: VERSION,
          owner,
          log,
          chunks: [...this.#chunks],
          garbage: this.#garbage,
        };
        const changes = this.#changes.set("head", encodeBlock(Buffer.from(JSON.stringify(head))));
        this.#changes = new Map();
        await this.#for("write").write(changes);
      } catch (cause) {
        throw (this.#failure = failureOf(cause));
      }
    });
  }

  #sweep(count: number): void {
    for (let left = count, [range] = this.#garbage; range && left > 0; left -= 1) {
      const index = range.from++;
      // A new entry may have replaced a truncated one.
      if (index <= this.#log.compacted.index || index > this.#log.lastIndex)
        this.#changes.set(entryKey(index), undefined);
      if (range.from > range.to) this.#garbage.shift();
      [range] = this.#garbage;
    }
  }

  #run<Value>(task: () => Promise<Value>): Promise<Value> {
    if (this.#closing)
      return Promise.reject(new RaftError("RAFT_STOPPED", "the storage is closed"));
    const result = this.#queue
      .then(() => (this.#failure ? Promise.reject(this.#failure) : task()))
      .catch((cause: unknown) => Promise.reject(failureOf(cause)));
    this.#queue = result.catch(() => undefined);
    return result;
  }
}

function failureOf(cause: unknown): RaftError {
  return storageFailure(cause, "the database has failed");
}

/** Pads the index so that the keys sort like the log. Ordered databases write ascending keys fastest. */
function entryKey(index: LogIndex): string {
  return `entry/${String(index).padStart(16, "0")}`;
}

function chunkKey(id: string, chunk: number): string {
  return `chunk/${id}/${chunk}`;
}
