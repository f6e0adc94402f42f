/** Opens LevelDB databases (npm package `classic-level`) after checking their files, reads them, and converts their errors. */

import { readlinkSync } from "node:fs";
import { open, readdir, readFile, realpath, stat, statfs, type FileHandle } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import type { ClassicLevel, Iterator, IteratorOptions } from "classic-level";
import {
  cannotLoad,
  codeOf,
  isError,
  isRaftError,
  messageOf,
  RaftError,
  storageFailure,
} from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import {
  createFolder,
  isFolder,
  isGone,
  LOCK_FILE,
  lockFolder,
  spaceIn,
} from "../../raft/util/folders.ts";
import type { FileId } from "../../raft/util/folders.ts";
import {
  callLibc,
  fittedCache,
  keepLoaded,
  returnFreedMemory,
  spareMemory,
} from "../../raft/util/platform.ts";
import { verify } from "../../raft/storage/checks.ts";
import { checkAfterAborts } from "./level-check.ts";
import type { StoreKeys, TableRecord } from "../records.ts";

const MIB = 1024 * 1024;

/**
 * File descriptors that must be free. LevelDB needs fewer than ten to open a database; the others are for what the rest of
 * the process opens meanwhile.
 */
const FREE_DESCRIPTORS = 32;

/** The limits of LevelDB's write buffer. See `LevelTableStore.#limitBuffer`. It must fit into the space of the log's ballast. */
export const MIN_BUFFER_BYTES: number = 4 * MIB;
const MAX_BUFFER_BYTES = 48 * MIB;

const BLOCK_CACHE_BYTES = 8 * MIB;

/** LevelDB's default. The index and the page tables of each open file take about 40 KiB. */
const OPEN_TABLES = 1000;

const READ_BYTES = 1024 * 1024;

/** Maximum size of a page of records in bytes. A page with a single record can be larger. */
const PAGE_BYTES = 64 * 1024;
const PAGE_RECORDS = 256;

/** Maximum number of records of a range that enters LevelDB's cache. A long scan would push out the blocks that other reads need. */
const CACHED_RECORDS = 128;

/** The Linux folder that lists this process's open files, and the fcntl(2) arguments that set close-on-exec on a file. */
const DESCRIPTORS = "/proc/self/fd";
const F_SETFD = 2;
const FD_CLOEXEC = 1;
const DESCRIPTORS_PER_TURN = 256;

export type Database = ClassicLevel<string, Uint8Array>;

type Settings = NonNullable<ConstructorParameters<typeof ClassicLevel<string, Uint8Array>>[1]>;

export interface Opening {
  readonly location: string;
  readonly settings: Settings;
}

/** Keeps a database open while the tables use it; see `level-host.ts`. */
export interface DatabaseHost {
  /** Closes the database that the host has, and opens this one. Never rejects. */
  hold(opening?: Opening): Promise<void>;
}

/** An open database in a locked folder. */
export interface Opened {
  readonly database: Database;
  readonly files: OpenFiles;
  readonly unlock: () => void;
  /** The size at which LevelDB empties its write buffer by itself. */
  readonly bufferBytes: number;
}

/**
 * Opens the database in the folder `path`, which is created if necessary. `prepare` is called when the folder is locked. Rejects with
 * `RAFT_DATA_IN_USE`, `RAFT_CORRUPT`, `RAFT_STORAGE_FAILED`, `RAFT_INVALID_OPTION` or `RAFT_UNSUPPORTED`.
 */
export async function openLevel(
  path: string,
  options: Settings,
  prepare: () => Promise<void>,
  host?: DatabaseHost,
): Promise<Opened> {
  let unlock: (() => void) | undefined;
  try {
    await createFolder(resolve(path));
    // LevelDB renames LOG to LOG.old. If the file system ignores case, as on Windows and macOS, that can be the log of a member.
    if (await isFolder(join(path, "LOG"))) {
      const text = `LevelDB would rename the folder "log" in ${path}: give the tables a folder of their own`;
      throw new RaftError("RAFT_INVALID_OPTION", text);
    }
    unlock = lockFolder(path);
    if (unlock === undefined) throw locked(path);
    // A static import would already fail when a bundle is loaded, without an explanation.
    const { ClassicLevel } = await import("classic-level").catch((cause: unknown) => {
      throw missingBinary(cause) ?? cannotLoad("classic-level", cause);
    });
    // classic-level 3.0.0 never stops its compaction thread, which can still be busy after `close`.
    keepLoaded(/classic.level[^/\\]*\.node$/);
    await prepare();
    // LevelDB takes a lock of its own. Within one process it compares only the names.
    const settings = {
      ...options,
      multithreading: host !== undefined,
      cacheSize: fittedCache(BLOCK_CACHE_BYTES),
      maxOpenFiles: fittedCache(OPEN_TABLES),
      ...(await sizesFor(path)),
    };
    const files = new OpenFiles(resolve(path), await stat(join(path, LOCK_FILE), { bigint: true }));
    const location = await realpath(path);
    await host?.hold({ location, settings });
    const database = new ClassicLevel<string, Uint8Array>(location, settings);
    await database.open().catch(async (error: unknown) => {
      await host?.hold();
      throw error;
    });
    await files.hideFromChildren();
    return { database, files, unlock, bufferBytes: settings.writeBufferSize };
  } catch (error) {
    unlock?.();
    throw openFailure(error, path);
  }
}

/** Watches the files that LevelDB keeps open. LevelDB itself does not report which files these are. */
class OpenFiles {
  readonly #path: string;
  readonly #lock: FileId;
  /** The names of the logs at the last call of `hideFromChildren`. */
  #logs = "";

  constructor(path: string, lock: FileId) {
    this.#path = path;
    this.#lock = lock;
  }

  /** Checks for lost files. Resolves with the folder's path if the folder was deleted or replaced, or with the path of a missing file. */
  async findLost(): Promise<string | undefined> {
    if (await isGone(join(this.#path, LOCK_FILE), this.#lock)) return this.#path;
    // A listing can miss both logs if LevelDB replaces one by the next in the meantime.
    const missing = (await this.#missing()) && (await this.#missing());
    return missing && join(this.#path, missing);
  }

  /**
   * Keeps child processes from inheriting the files, which LevelDB opens without `O_CLOEXEC` (google/leveldb#623). It opens a new log from
   * time to time, so call this repeatedly. Needs `/proc`, and does nothing without it. Never rejects.
   */
  async hideFromChildren(): Promise<void> {
    if (process.platform !== "linux") return;
    try {
      const logs = (await readdir(this.#path)).filter(isLog).join();
      if (logs === this.#logs) return;
      this.#logs = logs;
      const folder = await realpath(this.#path);
      for (const [at, name] of (await readdir(DESCRIPTORS)).entries()) {
        // Yield only now and then. With one turn per descriptor, the sockets of a busy service would delay the next check by minutes.
        if (at % DESCRIPTORS_PER_TURN === 0)
          await new Promise<void>((done) => systemClock.defer(done));
        if (dirname(pathOf(name)) === folder)
          callLibc("int fcntl(int, int, int)", Number(name), F_SETFD, FD_CLOEXEC);
      }
    } catch {
      // The database works without this.
    }
  }

  async #missing(): Promise<string | undefined> {
    const names = await readdir(this.#path);
    if (!names.includes("CURRENT")) return "CURRENT";
    if (!names.some((name) => name.startsWith("MANIFEST-"))) return "MANIFEST-*";
    return names.some(isLog) ? undefined : "*.log";
  }
}

/** Returns the path of an open file descriptor, or "" if it was closed in the meantime. The call does not touch a disk. */
function pathOf(descriptor: string): string {
  try {
    return readlinkSync(join(DESCRIPTORS, descriptor));
  } catch {
    return "";
  }
}

/** In a small container, returns freed memory to the system. glibc would keep up to 100 MiB of former write buffers and batches. */
export function trimMemory(): void {
  if (fittedCache(MIB) < MIB) returnFreedMemory();
}

/** Returns LevelDB's size options. Files are smaller if the disk has little free space, because a compaction needs room for up to 25. */
async function sizesFor(path: string): Promise<{ writeBufferSize: number; maxFileSize?: number }> {
  const { freeBytes } = spaceIn(await statfs(path));
  const isSmall = freeBytes < 512 * MIB;
  if (isSmall) return { writeBufferSize: MIB, maxFileSize: MIB };
  const room = Math.min(MAX_BUFFER_BYTES, spareMemory() / 12, freeBytes / 64);
  return { writeBufferSize: Math.floor(Math.max(MIN_BUFFER_BYTES, room)) };
}

/**
 * Returns an iterator that sees the records of this moment, and holds no snapshot of LevelDB. While a snapshot exists, a compaction keeps
 * several versions of a key and can put them into different files. LevelDB 1.20 then returns old values and deleted records
 * (google/leveldb#320).
 *
 * An iterator keeps its files anyway, so it only needs the snapshot to begin. classic-level would keep its own snapshot until the end.
 */
export function iteratorOf<Key>(
  database: Database,
  options: IteratorOptions<Key, Uint8Array>,
): Iterator<Database, Key, Uint8Array> {
  const snapshot = database.snapshot();
  const iterator = database.iterator<Key, Uint8Array>({ ...options, snapshot });
  // The iterator calls this method before each read, and it throws if the snapshot is closed.
  snapshot.ref = () => undefined;
  void snapshot.close();
  return iterator;
}

/** See `TableStore.get`. Throws `RAFT_CORRUPT` or `RAFT_STORAGE_FAILED`. */
export function recordIn(given: Database | undefined, key: string): Uint8Array | undefined {
  const database = ifOpen(given);
  try {
    if (Buffer.byteLength(key) === key.length) return database.getSync(key);
    // classic-level 3.0.0 cuts off a text if its buffer for keys ends within a character. Bytes take twice as long.
    return database.getSync(Buffer.from(key), { keyEncoding: "buffer" });
  } catch (error) {
    throw levelFailure(error, `cannot read the database in ${database.location}`);
  }
}

/** See `TableStore.pages`. Throws like `recordIn`. */
export async function* pagesIn(
  given: Database | undefined,
  { start, end, reverse, expected = Infinity }: StoreKeys,
): AsyncGenerator<readonly TableRecord[]> {
  const database = ifOpen(given);
  const iterator = iteratorOf(database, {
    gte: start,
    lt: end,
    reverse,
    highWaterMarkBytes: PAGE_BYTES,
    fillCache: expected <= CACHED_RECORDS,
  });
  let last: readonly TableRecord[] = [];
  try {
    for (let read = 0; ;) {
      // Changes in memory can hide records, so a caller may need a few more than it has expected.
      const wanted = read < expected ? expected - read : read;
      const page = await iterator.nextv(Math.min(wanted, PAGE_RECORDS));
      if (page.length === 0) return;
      read += page.length;
      yield (last = page);
    }
  } catch (error) {
    throw levelFailure(error, `cannot read the database in ${database.location}`);
  } finally {
    // The database may be closed by now.
    await dropPage(iterator, last).catch(() => undefined);
    await iterator.close();
  }
}

/**
 * A closed iterator of classic-level 3.0.0 keeps a native copy of its last page until a full garbage collection, and V8 does not know its size.
 * So this function replaces a large page by its smallest record.
 */
async function dropPage(
  iterator: Iterator<Database, string, Uint8Array>,
  page: readonly TableRecord[],
): Promise<void> {
  let [smallest, bytes] = [page[0], 0];
  for (const record of page) {
    bytes += record[0].length + record[1].length;
    if (record[1].length < (smallest as TableRecord)[1].length) smallest = record;
  }
  if (smallest === undefined || bytes - smallest[1].length < PAGE_BYTES / 8) return;
  iterator.seek(smallest[0]);
  await iterator.nextv(1);
}

function ifOpen(database: Database | undefined): Database {
  if (database !== undefined) return database;
  throw levelFailure(new Error("it is not open"), "cannot read the database");
}

/** Converts an error from an open database to `RAFT_CORRUPT` or `RAFT_STORAGE_FAILED`. */
export function levelFailure(error: unknown, what: string): RaftError {
  // LevelDB says this if a table file was cut off, or if a damaged index points beyond its end.
  const isOutside = messageOf(error).endsWith(".ldb: Invalid argument");
  const isDamage = isOutside || codeOf(error) === "LEVEL_CORRUPTION";
  const code = isDamage ? "RAFT_CORRUPT" : "RAFT_STORAGE_FAILED";
  return new RaftError(code, `${what}: ${messageOf(error)}`, { cause: error });
}

/** Returns an error if classic-level is installed, but has no binary that this host can load. */
function missingBinary(cause: unknown): RaftError | undefined {
  const isMissing = /^No native build[^]*classic-level\s*$/.test(messageOf(cause));
  const isIncompatible =
    codeOf(cause) === "ERR_DLOPEN_FAILED" && !/open files/.test(messageOf(cause));
  if (!isMissing && !isIncompatible) return undefined;
  const text = `the package classic-level has no binary for this system (${process.platform} ${process.arch}). Install Python and a C++ compiler, and run "npm rebuild classic-level". On arm64, you can instead use Debian in place of Alpine, or Node for x64 on Windows`;
  return new RaftError("RAFT_UNSUPPORTED", text, { cause });
}

function locked(path: string, cause?: unknown): RaftError {
  const message = `the database in ${path} is already open, in this process or another one`;
  return new RaftError("RAFT_DATA_IN_USE", message, { cause });
}

function openFailure(error: unknown, path: string): RaftError {
  if (isRaftError(error)) return error;
  const cause = isError(error) && error.cause !== undefined ? error.cause : error;
  switch (codeOf(cause)) {
    case "LEVEL_LOCKED":
      return locked(path, cause);
    case "LEVEL_CORRUPTION":
      return new RaftError(
        "RAFT_CORRUPT",
        `the database in ${path} is damaged: ${messageOf(cause)}`,
        { cause },
      );
    default:
      return storageFailure(cause, `cannot open the database in ${path}`);
  }
}

/**
 * Rejects if any file of the database in the folder `path` cannot be opened, or a log cannot be read. LevelDB 1.20 treats such a
 * log as empty: it goes on without the records, and deletes the file. It also deletes everything if the file `CURRENT` is
 * missing, which names the newest list of files. The caller must have locked the folder.
 */
export async function checkDatabaseFiles(path: string): Promise<void> {
  const names = await readdir(path);
  verify(
    names.includes("CURRENT") || !names.some(isLog),
    `the database in ${path} has lost its file CURRENT`,
  );
  const reserved: FileHandle[] = [];
  try {
    while (reserved.length < FREE_DESCRIPTORS) reserved.push(await open(path));
    for (const name of names) {
      // To close a descriptor of LOCK would release LevelDB's own lock, if this process holds it. Windows cannot open a locked file.
      if (name !== "LOCK" && name !== LOCK_FILE) await checkFile(join(path, name), isLog(name));
    }
  } finally {
    for (const file of reserved) await file.close();
  }
  if (!names.includes("CURRENT")) return;
  // LevelDB reports this only in the words of the operating system.
  const list = (await readFile(join(path, "CURRENT"), "utf8")).trimEnd();
  verify(names.includes(list), `the database in ${path} is damaged: it has lost its list of files`);
  await checkAfterAborts(path, names);
}

export function isLog(name: string): boolean {
  return name.endsWith(".log");
}

async function checkFile(path: string, readsAll: boolean): Promise<void> {
  await using file = await open(path);
  try {
    if (readsAll) await readToEnd(file);
  } catch (error) {
    throw storageFailure(error, `cannot read ${path}`);
  }
}

async function readToEnd(file: FileHandle): Promise<void> {
  const buffer = Buffer.allocUnsafeSlow(READ_BYTES);
  while ((await file.read(buffer, 0, READ_BYTES)).bytesRead > 0);
}
