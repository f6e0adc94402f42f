/** Tables in a LevelDB database (npm package `classic-level`). */

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { link, mkdir, readdir, rmdir, stat } from "node:fs/promises";
import { join } from "node:path";
import type { MessagePort } from "node:worker_threads";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { StateFiles } from "../../raft/interfaces/state-files.ts";
import type { ReclaimEffort } from "../../raft/interfaces/state-machine.ts";
import type { FileLayout, Tables } from "../../raft/interfaces/tables.ts";
import { BOUNDS } from "../../raft/util/bounds.ts";
import { folderPath, throwIfInvalid } from "../../raft/util/check-options.ts";
import { isFolder, PRIVATE_FOLDER, rename, rm, syncFolder } from "../../raft/util/folders.ts";
import { durableTables } from "../durable.ts";
import { checkManifest } from "./level-check.ts";
import {
  checkDatabaseFiles,
  isLog,
  iteratorOf,
  levelFailure,
  MIN_BUFFER_BYTES,
  openLevel,
  pagesIn,
  recordIn,
  trimMemory,
} from "./level-database.ts";
import { fittedCache } from "../../raft/util/platform.ts";
import type { DatabaseHost, Opened } from "./level-database.ts";
import { bytesIn, LevelFiles, type FileSize, type FileStore } from "./level-files.ts";
import { Garbage } from "./level-garbage.ts";
import type { FileOwner, StoreKeys, TableChange, TableRecord } from "../records.ts";

/** The internal methods of an abstract-level chained batch. Unlike the public methods, they still work after the batch was written. */
interface NativeBatch {
  _put(key: string, value: Uint8Array): void;
  _del(key: string): void;
  _write(options: { readonly sync: boolean }): Promise<void>;
  _clear(): void;
  close(): Promise<void>;
}

/** Compression would save about a third of the space of typical rows, but takes a quarter of the time of a query. */
const OPTIONS = { keyEncoding: "utf8", valueEncoding: "view", compression: false } as const;

/** The names of all files that LevelDB creates. */
const DATABASE_FILE = /^(CURRENT|LOCK|LOG|LOG\.old|MANIFEST-\d+|\d+\.(log|ldb|sst|dbtmp))$/;

/**
 * Name of the subfolder to which an unusable database is moved. It is kept until a whole state is flushed, because it may be the last
 * copy of the state.
 */
export const OLD_DATABASE = "damaged";

/** Name of a subfolder whose files are on their way to the main folder. `open` finishes that. */
const NEXT_DATABASE = "moving";

/** Bytes that a change takes in LevelDB's write buffer, besides its key and its value. */
const BUFFERED_BYTES = 32;

/** Each write buffer may be `GROWTH` times as large as the last one. A sync that takes more than `SLOW_SYNC_MS` resets the size. */
const [GROWTH, SLOW_SYNC_MS] = [1.5, 120];

/** Stands in for a damaged value: it is too short to hold a checksum. It is not empty, because an empty value means a staged deletion. */
const INVALID = Uint8Array.of(0);

/** Number of bytes that `batch` adds before it yields to the event loop. Each change counts as its value plus `CHANGE_BYTES`. */
const SLICE_BYTES = 256 * 1024;
const CHANGE_BYTES = 1024;

/** Number of keys that `clear` deletes at a time. */
const CLEARED_KEYS = 10_000;

/**
 * Returns tables that keep their data in a database in `folder`, which is created if it does not exist. Only the most recent
 * changes and a cache are in memory. Like a storage, the tables belong to one node and can be opened only once. Throws
 * `RAFT_INVALID_OPTION`.
 *
 * Use a subfolder of the member's data folder, and never delete this subfolder on its own. The log may lack the commands before the last
 * flush, so another member would have to send the state.
 */
export function levelTables(folder: string): Tables {
  return hostedTables(folder, undefined);
}

/** Like `levelTables`. A `host` can read the database, too. Pass its port if it is in another thread. @internal */
export function hostedTables(folder: string, host: DatabaseHost | MessagePort | undefined): Tables {
  throwIfInvalid(folderPath("folder", folder));
  const bounds = { ...BOUNDS, cacheBytes: fittedCache(BOUNDS.cacheBytes) };
  const store = new LevelTableStore(folder, host && ("hold" in host ? host : hostBehind(host)));
  return durableTables(store, systemClock, bounds);
}

/** By the path of a database: gets the range of each read of a store that is created meanwhile. The rescue uses it. @internal */
export const readListeners = new Map<string, (start: string, end: string) => void>();

/** A table store in a LevelDB database. @internal */
export class LevelTableStore implements FileStore {
  /** Uses the thread pool but not the disk, so a slow disk is not mistaken for a busy pool. */
  readonly probePool = (done: () => void): void => randomBytes(1, done);
  readonly #path: string;
  readonly #onRead: ((start: string, end: string) => void) | undefined;
  readonly #host: DatabaseHost | undefined;
  #opened: Opened | undefined;
  #garbage: Garbage | undefined;
  /**
   * An empty batch that the next write reuses. It keeps the capacity of the largest batch so far. New batches would pile up, because
   * classic-level 3.0.0 frees a batch only in a garbage collection, and V8 does not know the batch's size.
   */
  #spare: NativeBatch | undefined;
  #mayHaveFormer = false;
  /** The bytes in LevelDB's write buffer, and the number that it may have, or 0 if that is not computed yet. */
  #buffer = { bytes: 0, maxBytes: 0 };
  #emptying: Promise<unknown> | undefined;
  #isSpaceLow = false;
  /** The largest write buffer that the speed of the disk allows so far; see `#limitBuffer`. */
  #earnedBytes = MIN_BUFFER_BYTES;

  constructor(path: string, host?: DatabaseHost) {
    this.#host = host;
    this.#path = path;
    this.#onRead = readListeners.get(path);
  }

  async open({ isNew }: { readonly isNew: boolean }): Promise<void> {
    await this.#open(async () => {
      await this.#finishMove();
      if (isNew) return await this.#removeDatabase();
      await checkDatabaseFiles(this.#path);
      await this.#keepIfUnreadable();
    });
    this.#mayHaveFormer = true;
  }

  async dropFormer(): Promise<void> {
    if (this.#mayHaveFormer) await removeOldDatabase(join(this.#path, OLD_DATABASE));
    this.#mayHaveFormer = false;
  }

  async #open(prepare: () => Promise<void>): Promise<void> {
    this.#opened = await openLevel(this.#path, OPTIONS, prepare, this.#host);
    this.#garbage = new Garbage(this.#opened.database);
  }

  filesFor(owner: FileOwner): StateFiles {
    return new LevelFiles(this.#path, this, owner, (path) => new LevelTableStore(path));
  }

  get opening(): unknown {
    return this.#opened;
  }

  get layout(): FileLayout | undefined {
    return (
      this.#opened && {
        bytesIn: (start, end) => this.#database.approximateSize(start, end),
        startsIn: (start, end) => this.#garbage?.startsIn(start, end) ?? [],
        catchUp: () => {
          if (this.#buffer.bytes >= MIN_BUFFER_BYTES) this.#beginEmptying();
        },
      }
    );
  }

  tableFiles(): readonly FileSize[] {
    const list = this.#opened?.database.getProperty("leveldb.sstables") ?? "";
    return Array.from(list.matchAll(/^ (\d+):(\d+)\[/gm), ([, number = "", size]) => ({
      name: `${number.padStart(6, "0")}.ldb`,
      size: Number(size),
    }));
  }

  pin(): () => Promise<void> {
    const iterator = iteratorOf(this.#database, {});
    this.#garbage?.onReading(iterator);
    return () => {
      this.#garbage?.onRead(iterator);
      return iterator.close();
    };
  }

  async moveIn(folder: string): Promise<void> {
    await this.close();
    await this.#open(async () => {
      await this.#removeDatabase();
      await syncFolder(this.#path);
      await rename(folder, join(this.#path, NEXT_DATABASE));
      await this.#finishMove();
      await checkDatabaseFiles(this.#path);
    });
  }

  get(key: string): Uint8Array | undefined {
    this.#onRead?.(key, `${key}\0`);
    return recordIn(this.#opened?.database, key);
  }

  async *pages(keys: StoreKeys): AsyncGenerator<readonly TableRecord[]> {
    this.#onRead?.(keys.start, keys.end);
    const [pages, garbage] = [pagesIn(this.#opened?.database, keys), this.#garbage];
    garbage?.onReading(pages);
    try {
      for await (const page of pages) yield keys.looksUp === true ? await this.#lookUp(page) : page;
    } finally {
      garbage?.onRead(pages);
    }
  }

  /**
   * Looks up each record of a page with `get`, and replaces the value with `INVALID` if the lookup fails. This finds damage in a file's
   * filters and index keys, which an iterator does not use. A second iterator rules out records that have just changed since the page was
   * read.
   */
  async #lookUp(page: readonly TableRecord[]): Promise<readonly TableRecord[]> {
    const isMissed = ([key, value]: TableRecord): boolean => !isSame(this.get(key), value);
    const suspects = new Map(page.filter(isMissed));
    const keys = [...suspects.keys()];
    if (keys[0] === undefined) return page;
    const lost = new Set<string>();
    for await (const now of this.pages({ start: keys[0], end: `${keys.at(-1)}\0`, reverse: false }))
      for (const [key, value] of now)
        if (isSame(suspects.get(key), value) && isMissed([key, value])) lost.add(key);
    return page.map(([key, value]) => [key, lost.has(key) ? INVALID : value]);
  }

  async batch(changes: Iterable<TableChange>, options: { readonly sync: boolean }): Promise<void> {
    const database = this.#database;
    const batch = this.#spare ?? (database.batch() as unknown as NativeBatch);
    this.#spare = undefined;
    let bytes = 0;
    try {
      for (const [key, value] of changes) {
        if (value === undefined) batch._del(key);
        else batch._put(key, value);
        this.#buffer.bytes += BUFFERED_BYTES + key.length + (value?.length ?? 0);
        bytes += CHANGE_BYTES + (value?.length ?? 0);
        if (bytes < SLICE_BYTES) continue;
        bytes = 0;
        await new Promise<void>((resolve) => systemClock.defer(resolve));
      }
      // The native code does not check this.
      if (database !== this.#database) throw new Error("it was closed");
      const startedAt = systemClock.now();
      await batch._write(options);
      if (options.sync && systemClock.now() > startedAt + SLOW_SYNC_MS)
        this.#earnedBytes = MIN_BUFFER_BYTES;
      this.#garbage?.onBatch();
      await this.#limitBuffer();
    } catch (error) {
      throw this.#failure(error, "write");
    } finally {
      batch._clear();
      if (database === this.#opened?.database && this.#spare === undefined) this.#spare = batch;
      else await batch.close();
    }
  }

  /**
   * Empties LevelDB's write buffer when it reaches half the size of the state. A large state needs a large buffer: LevelDB compacts a file after
   * about 128 reads have passed it, so random reads push each new file down to the last level, which rewrites whole tables. But the buffer size
   * is fixed while the database is open. So LevelDB gets the maximum, and this method applies the real limit.
   *
   * The buffer becomes one file with one sync, and the sync of the Raft log waits behind that. So the limit grows step by step, and only while
   * syncs are quick. It cannot be computed from the measured speed, because a throttled disk takes small writes at full speed.
   */
  async #limitBuffer(): Promise<void> {
    const [buffer, opened] = [this.#buffer, this.#opened];
    if (opened === undefined || buffer.bytes < MIN_BUFFER_BYTES) return;
    buffer.maxBytes ||= Math.max(MIN_BUFFER_BYTES, bytesIn(this.tableFiles()) / 2);
    const maxBytes = Math.min(
      this.#isSpaceLow ? MIN_BUFFER_BYTES : buffer.maxBytes,
      this.#earnedBytes,
      // If LevelDB emptied the buffer first, the count would be wrong.
      0.9 * opened.bufferBytes,
    );
    // While a buffer is being emptied, the old and the new one both take memory. So writes wait once the new one is large. They do not wait
    // earlier, because a running compaction can hold up the emptying.
    if (buffer.bytes >= Math.min(2 * maxBytes, 3 * MIN_BUFFER_BYTES)) await this.#emptying;
    if (buffer.bytes < maxBytes) return;
    // If the buffer has the minimum size, leave it to LevelDB to empty it.
    if (opened.bufferBytes <= MIN_BUFFER_BYTES) return void (buffer.bytes = 0);
    this.#beginEmptying();
  }

  #beginEmptying(): void {
    this.#emptying ??= this.emptyBuffer().then(() => (this.#emptying = undefined));
  }

  emptyBuffer(): Promise<unknown> {
    this.#buffer = { bytes: 0, maxBytes: 0 };
    this.#earnedBytes *= GROWTH;
    // Compacting a range without keys only writes out the buffer. If the disk has failed, the next batch reports it.
    return Promise.allSettled([this.#opened?.database.compactRange("\0", "\0")]);
  }

  async clear({ start, end }: Omit<StoreKeys, "reverse">): Promise<void> {
    for (let first = start; this.#opened !== undefined;) {
      const { database } = this.#opened;
      const range = { gte: first, lt: end, limit: CLEARED_KEYS, values: false };
      const keys = (await iteratorOf(database, range).all()).map(([key]) => key);
      const last = keys.at(-1);
      // The method `clear` of the database would hold a snapshot.
      await this.#opened?.database.batch(keys.map((key) => ({ type: "del", key })));
      // Compact the range, or the deleted records would take up space until something is written near them. Skip this if the range takes no
      // space, which is usual, because it would slow down each start.
      const hasSpace = last !== undefined || (await database.approximateSize(first, end)) > 0;
      if (hasSpace) await this.#opened?.database.compactRange(first, last ?? end);
      if (last === undefined) return;
      first = last;
    }
  }

  async reclaim(effort: ReclaimEffort): Promise<void> {
    // Probes see only the garbage in table files.
    await this.#emptying;
    // Empty the buffer when space gets low. After a restart on a full disk, LevelDB could not turn a large log into a table file.
    if (effort !== "usual" && !this.#isSpaceLow) await this.emptyBuffer();
    this.#isSpaceLow = effort !== "usual";
    if (this.#opened === undefined) return;
    await this.#garbage?.collect(effort).catch((error: unknown) => {
      throw this.#failure(error, "compact");
    });
  }

  async checkFiles(): Promise<string | undefined> {
    const opened = this.#opened;
    trimMemory();
    await opened?.files.hideFromChildren();
    const lost = await opened?.files.findLost();
    // A database that was closed in the meantime may have been replaced on purpose.
    return opened === this.#opened ? lost : undefined;
  }

  async close(): Promise<void> {
    const opened = this.#opened;
    this.#opened = this.#spare = undefined;
    if (opened === undefined) return;
    try {
      await this.#garbage?.close();
      await opened.database.close();
    } catch (error) {
      throw this.#failure(error, "close");
    } finally {
      // Release the host only if the database is closed, because the host frees the cache that both share.
      if (opened.database.status === "closed") await this.#host?.hold();
      opened.unlock();
    }
  }

  get #database(): Opened["database"] {
    if (this.#opened === undefined) throw new Error("it is not open");
    return this.#opened.database;
  }

  /**
   * Moves the database to a subfolder, or deletes it if it has no state. Other files in the folder stay, because they can be the log of
   * the member.
   */
  async #removeDatabase(): Promise<void> {
    const names = await filesIn(this.#path);
    const old = join(this.#path, OLD_DATABASE);
    let bytes = 0;
    for (const name of names)
      if (/\.(ldb|sst|log)$/.test(name)) bytes += (await stat(join(this.#path, name))).size;
    // If the subfolder has a complete database, this one has never been flushed.
    const isKept = bytes > 0 && !(await filesIn(old)).some(isLog);
    if (isKept) await mkdir(old, { recursive: true, mode: PRIVATE_FOLDER });
    for (const name of names) {
      if (isKept) await rename(join(this.#path, name), join(old, name));
      // A rename keeps both names if they are links to one file, as after `#keepIfUnreadable`.
      await rm(join(this.#path, name), { force: true });
    }
  }

  /**
   * LevelDB takes a damaged record of a log or a manifest for an interrupted write: it drops the record, and deletes files. The bytes do not
   * show which of the two it is. So hard links in the subfolder keep the present files, if the file system has such links.
   */
  async #keepIfUnreadable(): Promise<void> {
    const [names, old] = [await filesIn(this.#path), join(this.#path, OLD_DATABASE)];
    if ((await filesIn(old)).some(isLog)) return;
    try {
      for (const name of names)
        if (isLog(name) || name.startsWith("MANIFEST")) await checkManifest(join(this.#path, name));
    } catch {
      await mkdir(old, { recursive: true, mode: PRIVATE_FOLDER });
      for (const name of names.filter((each) => each !== "LOCK"))
        await link(join(this.#path, name), join(old, name)).catch(() => undefined);
      await syncFolder(old);
    }
  }

  async #finishMove(): Promise<void> {
    const next = join(this.#path, NEXT_DATABASE);
    if (!(await isFolder(next))) return;
    await syncFolder(this.#path);
    for (const name of await readdir(next))
      if (DATABASE_FILE.test(name)) await rename(join(next, name), join(this.#path, name));
    await syncFolder(this.#path);
    await removeOldDatabase(join(this.#path, OLD_DATABASE));
    await rm(next, { recursive: true });
    await syncFolder(this.#path);
  }

  #failure(error: unknown, what: string): Error {
    return levelFailure(error, `cannot ${what} the database in ${this.#path}`);
  }
}

/**
 * Returns the files of LevelDB in `folder`. The logs are the last ones, so a folder that has a log is complete. If a move is interrupted,
 * LevelDB could otherwise take the rest for a new database, and delete the tables.
 */
export async function filesIn(folder: string): Promise<readonly string[]> {
  const names = (await isFolder(folder)) ? await readdir(folder) : [];
  return names
    .filter((name) => DATABASE_FILE.test(name))
    .toSorted((left, right) => Number(isLog(left)) - Number(isLog(right)));
}

/** Deletes the files of LevelDB in `folder`, and the folder unless it has other files. */
async function removeOldDatabase(folder: string): Promise<void> {
  for (const name of (await filesIn(folder)).toReversed()) await rm(join(folder, name));
  await rmdir(folder).catch(() => undefined);
}

function isSame(found: Uint8Array | undefined, value: Uint8Array): boolean {
  return found !== undefined && Buffer.compare(found, value) === 0;
}

/** Returns the `LevelHost` that listens at the other end of a port. A call must have ended before the next one. */
function hostBehind(port: MessagePort): DatabaseHost {
  return {
    async hold(opening) {
      port.postMessage(opening, []);
      await once(port, "message");
    },
  };
}
