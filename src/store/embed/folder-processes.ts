/**
 * Finds out which process is the last one to use a data folder. Only that one may leave the cluster: otherwise another process takes over the
 * member. Each process holds a lock in a subfolder of its own, which the system releases if the process dies.
 */

import { randomUUID } from "node:crypto";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { createFolder, lockFolder, rm } from "../../raft/util/folders.ts";

/** Name of the subfolder of the data folder that has these subfolders. */
export const USERS = "users";

/** Registers this process. Returns the function that ends this, and that resolves with whether no other process is left. It never rejects. */
export async function use(data: string): Promise<() => Promise<boolean>> {
  const users = join(data, USERS);
  const own = join(users, randomUUID());
  await createFolder(own);
  const unlock = lockFolder(own);
  return async () => {
    // Unlocks first. If two processes end at the same time, at least one of them then finds that it is the last.
    unlock?.();
    const names = await readdir(users).catch(() => []);
    const used = await Promise.all(names.map((name) => isUsed(join(users, name))));
    return !used.includes(true);
  };
}

/** Returns whether a process holds the lock of a subfolder. Deletes the subfolder of a process that has ended. */
async function isUsed(folder: string): Promise<boolean> {
  try {
    // The process may be about to lock it.
    if ((await readdir(folder)).length === 0) return false;
    // Another process that is closing may hold the lock for a moment, because it asks the same.
    const unlock =
      lockFolder(folder, "existing") ??
      (await pause(20).then(() => lockFolder(folder, "existing")));
    if (unlock === undefined) return true;
    unlock();
    await rm(folder, { recursive: true, force: true });
  } catch {
    // Another process has deleted it.
  }
  return false;
}
