/**
 * The data folder of a member.
 *
 * ```
 * <folder>/guard, <folder>/log/     the log
 * <folder>/state/                   the state, if the state machine keeps it on disk
 * ```
 */

import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { storageFailure } from "../../raft/errors.ts";
import { readOnlyFolder } from "../../raft/storage/log/file-folder.ts";
import { verifyLogVersion } from "../../raft/storage/log/segments.ts";

/** Name of the guard file. */
export const GUARD = "guard";

/** Name of the subfolder with the state. */
export const STATE = "state";

/** Whether `folder` contains data, even if it is incomplete. Throws `RAFT_STORAGE_FAILED` if this process may not look. */
export function hasData(folder: string): boolean {
  try {
    return [GUARD, "log"].some((name) => statSync(join(folder, name), { throwIfNoEntry: false }));
  } catch (error) {
    throw storageFailure(error, `cannot read ${folder}`);
  }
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
