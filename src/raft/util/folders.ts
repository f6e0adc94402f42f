/** Creates folders whose names survive a power failure, and locks them. A lock lasts until its process releases it or exits. */

import { mkdir, open, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { closeSync, existsSync, openSync } from "node:fs";
import type { BigIntStats } from "node:fs";
import { constants } from "node:os";
import { getSystemErrorName } from "node:util";
import { codeOf } from "../errors.ts";
import { callLibc } from "./libc.ts";

/** The modes of all files and folders that we create: other users of the machine must not read the data. */
export const PRIVATE_FILE = 0o600;
export const PRIVATE_FOLDER = 0o700;

/** The file in the folder that is locked. It stays empty, and it is never removed. */
export const LOCK_FILE = "flock";

/** Operations of flock(2), the same on Linux, macOS and the BSDs. */
const LOCK_EX = 2;
const LOCK_NB = 4;

/** Makes the names in a folder durable. */
export async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, "r");
  try {
    await folder.sync();
  } finally {
    await folder.close();
  }
}

/**
 * Creates a folder and its parents, and makes their names durable. Does not use the option `recursive` of Node, which tries
 * again endlessly if a file system has no folders to create, such as `/proc`.
 */
export async function createFolder(path: string): Promise<void> {
  if (process.platform === "win32")
    throw new Error(
      "Windows is not supported, because Node cannot make names of files durable there",
    );
  const parent = dirname(path);
  if (await isFolder(path)) {
    // A process that was killed may have created it without syncing its name.
    await syncFolder(parent).catch(unlessImpossible);
    return;
  }
  if (parent !== path) await createFolder(parent);
  await mkdir(path, PRIVATE_FOLDER).catch(unlessThere);
  await syncFolder(parent);
}

/**
 * Locks the folder `path` and returns a function that releases the lock, to be called once. Returns `undefined` if the
 * folder is locked already, by this process or another one.
 *
 * Node has no function for this, so flock(2) is called directly. Its locks belong to an open file. Those of fcntl(2), which
 * LevelDB uses, belong to a process and are released when the process closes any descriptor of the locked file, for example
 * after it has copied the folder.
 *
 * With the mode `"existing"`, nothing is written. Then a folder that no process has ever locked, such as an incomplete copy, is
 * not locked either.
 */
export function lockFolder(
  path: string,
  mode: "create" | "existing" = "create",
): (() => void) | undefined {
  const file = join(path, LOCK_FILE);
  if (mode === "existing" && !existsSync(file)) return () => undefined;
  // Not a `FileHandle`: the garbage collector may close that.
  const descriptor = openSync(file, mode === "create" ? "a" : "r", PRIVATE_FILE);
  let isLocked = false;
  try {
    isLocked = tryLock(descriptor);
  } finally {
    if (!isLocked) closeSync(descriptor);
  }
  return isLocked ? () => closeSync(descriptor) : undefined;
}

/** Identifies a file, whatever its name is. */
export type FileId = Pick<BigIntStats, "dev" | "ino">;

/** Whether `path` is missing or now refers to a different file than `file`. Returns false for any other error, and never rejects. */
export async function isGone(path: string, file: FileId): Promise<boolean> {
  try {
    const { dev, ino } = await stat(path, { bigint: true });
    return dev !== file.dev || ino !== file.ino;
  } catch (error) {
    return codeOf(error) === "ENOENT" || codeOf(error) === "ENOTDIR";
  }
}

/** Whether there is a folder of that name. */
async function isFolder(path: string): Promise<boolean> {
  try {
    return (await stat(path)).isDirectory();
  } catch (error) {
    if (codeOf(error) === "ENOENT") return false;
    throw error;
  }
}

/** Rethrows the error, unless it means that another process has created the folder in the meantime. */
function unlessThere(error: unknown): void {
  if (codeOf(error) !== "EEXIST") throw error;
}

/**
 * Rethrows the error, unless it means that the parent folder cannot be synced. Then `createFolder`, which always syncs, did not create the
 * child.
 */
function unlessImpossible(error: unknown): void {
  if (!["EACCES", "EPERM", "EINVAL"].includes(codeOf(error) ?? "")) throw error;
}

function tryLock(descriptor: number): boolean {
  const code = callLibc("int flock(int, int)", descriptor, LOCK_EX | LOCK_NB);
  if (code === 0 || code === constants.errno.EWOULDBLOCK) return code === 0;
  throw new Error(`${getSystemErrorName(-code)}: cannot lock its file ${LOCK_FILE}`);
}
