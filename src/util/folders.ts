/** Creates folders whose names survive a power failure. */

import { mkdir, open, stat } from "node:fs/promises";
import { dirname } from "node:path";

/** The modes of all files and folders that we create: other users of the machine must not read the data. */
export const PRIVATE_FILE = 0o600;
export const PRIVATE_FOLDER = 0o700;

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

/** Whether there is a folder of that name. */
async function isFolder(path: string): Promise<boolean> {
  try {
    return (await stat(path)).isDirectory();
  } catch (error) {
    if (isCode(error, "ENOENT")) return false;
    throw error;
  }
}

/** Ignores that another process has created the folder in the meantime. */
function unlessThere(error: unknown): void {
  if (!isCode(error, "EEXIST")) throw error;
}

/** Ignores that names in a folder cannot be synced. A folder in it was not created here, because that includes a sync. */
function unlessImpossible(error: unknown): void {
  if (!["EACCES", "EPERM", "EINVAL"].some((code) => isCode(error, code))) throw error;
}

function isCode(error: unknown, code: string): boolean {
  return error instanceof Error && "code" in error && error.code === code;
}
