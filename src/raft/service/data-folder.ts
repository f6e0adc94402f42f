/**
 * The data folder of a member.
 *
 * ```
 * <folder>/guard, <folder>/log/     the log
 * <folder>/state/                   the data of the key-value store
 * ```
 */

import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { RaftError, storageFailure } from "../errors.ts";
import { readOnlyFolder } from "../storage/log/file-folder.ts";
import { verifyLogVersion } from "../storage/log/segments.ts";
import { isGone } from "../util/folders.ts";
import type { FileId } from "../util/folders.ts";

/** Name of the guard file. */
export const GUARD = "guard";

/** Name of the subfolder with the data of the store. */
export const STATE = "state";

/** Whether `folder` contains data, even if it is incomplete. */
export function hasData(folder: string): boolean {
  return [GUARD, "log"].some((name) => existsSync(join(folder, name)));
}

/** Rejects with `RAFT_FORMAT_VERSION` if another version has written the log in `folder`, and with `RAFT_STORAGE_FAILED`. */
export async function verifyFormat(folder: string): Promise<void> {
  try {
    const files = readOnlyFolder(folder);
    if (existsSync(join(folder, "log"))) await verifyLogVersion(files, await files.list());
  } catch (error) {
    throw storageFailure(error, `cannot read the log in ${folder}`);
  }
}

/** Identifies the data in `folder`. Returns `undefined` if the folder has no data or cannot be read. */
export function guardOf(folder: string): FileId | undefined {
  try {
    return statSync(join(folder, GUARD), { bigint: true });
  } catch {
    return undefined;
  }
}

/** Rejects with `RAFT_CORRUPT` if the data was deleted or replaced. A member would then start empty, or from an old copy. */
export async function assertSameData(folder: string, guard: FileId): Promise<void> {
  if (!(await isGone(join(folder, GUARD), guard))) return;
  const text = `the data in ${folder} was deleted, moved or replaced while the service was running`;
  throw new RaftError("RAFT_CORRUPT", text);
}
