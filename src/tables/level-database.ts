/** Opens LevelDB databases (npm package `level`), and converts their errors. */

import { realpath, statfs } from "node:fs/promises";
import { resolve } from "node:path";
import type { Level } from "level";
import { cannotLoad, isRaftError, messageOf, RaftError, storageFailure } from "../errors.ts";
import { lockFolder } from "../util/folder-lock.ts";
import { createFolder } from "../util/folders.ts";
import { checkDatabaseFiles } from "./level-files.ts";

const MIB = 1024 * 1024;

/** The types of `level` lack these methods, because they do not exist in browsers. */
type Database = Level<string, Uint8Array> & {
  approximateSize<Key>(start: Key, end: Key, options?: { keyEncoding: string }): Promise<number>;
  compactRange<Key>(start: Key, end: Key, options?: { keyEncoding: string }): Promise<void>;
  getProperty(name: string): string;
};

/** An open database in a locked folder. */
export interface Opened {
  readonly database: Database;
  readonly unlock: () => void;
}

/**
 * Opens the database in the folder `path`, which is created if necessary. `prepare` is called when the folder is locked. Rejects with
 * `RAFT_LOCKED`, `RAFT_CORRUPT`, `RAFT_STORAGE_FAILED` or `RAFT_UNSUPPORTED`.
 */
export async function openLevel(
  path: string,
  options: NonNullable<ConstructorParameters<typeof Level<string, Uint8Array>>[1]>,
  prepare: () => Promise<void> = () => checkDatabaseFiles(path),
): Promise<Opened> {
  let unlock: (() => void) | undefined;
  try {
    await createFolder(resolve(path));
    unlock = lockFolder(path);
    if (unlock === undefined) throw locked(path);
    // A static import would already fail when a bundle is loaded, without an explanation.
    const level = await import("level").catch((cause: unknown) => {
      throw cannotLoad("level", cause);
    });
    await prepare();
    // LevelDB takes a lock of its own. Within one process it compares only the names.
    const settings = { ...(await sizesFor(path)), ...options };
    const database = new level.Level(await realpath(path), settings) as Database;
    await database.open();
    return { database, unlock };
  } catch (error) {
    unlock?.();
    throw openFailure(error, path);
  }
}

/** A compaction needs room for up to 25 files, so they are smaller on a small disk. */
async function sizesFor(path: string): Promise<object> {
  const { bavail, bsize } = await statfs(path);
  const isSmall = bavail * bsize < 512 * MIB;
  return isSmall ? { writeBufferSize: MIB, maxFileSize: MIB } : {};
}

/** Converts an error of an open database. */
export function levelFailure(error: unknown, what: string): RaftError {
  const code = codeOf(error) === "LEVEL_CORRUPTION" ? "RAFT_CORRUPT" : "RAFT_STORAGE_FAILED";
  return new RaftError(code, `${what}: ${messageOf(error)}`, { cause: error });
}

function locked(path: string, cause?: unknown): RaftError {
  const message = `the database in ${path} is already open, in this process or another one`;
  return new RaftError("RAFT_LOCKED", message, { cause });
}

function openFailure(error: unknown, path: string): RaftError {
  if (isRaftError(error)) return error;
  const cause = error instanceof Error && error.cause !== undefined ? error.cause : error;
  // Every existing file was opened before, so LevelDB misses one that it needs.
  const isFileMissing = messageOf(cause).includes("No such file");
  switch (isFileMissing ? "LEVEL_CORRUPTION" : codeOf(cause)) {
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

function codeOf(error: unknown): unknown {
  return error instanceof Error && "code" in error ? error.code : undefined;
}
