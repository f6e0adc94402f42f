/** A lock on a folder that ends with the process that holds it, and not before the process releases it. */

import { closeSync, existsSync, openSync } from "node:fs";
import { constants } from "node:os";
import { join } from "node:path";
import { getSystemErrorName } from "node:util";
import { PRIVATE_FILE } from "./folders.ts";
import { callLibc } from "./libc.ts";

/** The file in the folder that is locked. It stays empty, and it is never removed. */
const LOCK_FILE = "flock";

/** Operations of flock(2), the same on Linux, macOS and the BSDs. */
const LOCK_EX = 2;
const LOCK_NB = 4;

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

function tryLock(descriptor: number): boolean {
  const code = callLibc("int flock(int, int)", descriptor, LOCK_EX | LOCK_NB);
  if (code === 0 || code === constants.errno.EWOULDBLOCK) return code === 0;
  throw new Error(`${getSystemErrorName(-code)}: cannot lock its file ${LOCK_FILE}`);
}
