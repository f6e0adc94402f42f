/**
 * The files of a log, as the log engine uses them. The interface is small, so that tests and the simulator can replace the
 * real file system by one with faults.
 */

import type { WatermarkFile } from "../../interfaces/storage.ts";

/** An open file. */
export interface LogFile {
  /** Size in bytes when the file was opened. */
  readonly size: number;
  /**
   * Resolves when the bytes are durable. A write beyond the end makes the file longer. Only one write to a file may run at a
   * time, and `bytes` must not change until it has ended.
   *
   * If a crash interrupts the write, each sector has either its old or its new bytes. One sector can begin with new bytes and
   * end with old ones.
   */
  write(bytes: Uint8Array, position: number): Promise<void>;
  /** Reads `length` bytes, or fewer if the file ends before. */
  read(position: number, length: number): Promise<Uint8Array>;
  close(): Promise<void>;
}

/**
 * A folder with the files of one log. `create`, `rename` and `remove` change names, and a crash can undo such a change until a
 * later `sync` has resolved. A failed call of the folder or of a file rejects with the `code` of the system, such as `ENOSPC`.
 */
export interface LogFolder {
  /** Creates the folder if necessary, and locks it. Rejects with `RAFT_DATA_IN_USE` if it is in use. */
  open(): Promise<void>;
  list(): Promise<readonly string[]>;
  /** Creates a file of `size` zero bytes, and replaces any file with the same name. The zeros are durable. */
  create(name: string, size: number): Promise<void>;
  openFile(name: string): Promise<LogFile>;
  /** Renames a file, and replaces any file that already has the new name. */
  rename(from: string, to: string): Promise<void>;
  /** Removes a file. Has no effect if the file does not exist, for example because it was deleted by hand. */
  remove(name: string): Promise<void>;
  /** Makes each `create`, `rename` and `remove` durable that has resolved before this call. */
  sync(): Promise<void>;
  /** Measures the disk space. Missing if the files are not on a disk. */
  readonly gauge?: DiskGauge;
  /** Implements `Storage.watermark`. @internal */
  watermark?(): WatermarkFile | undefined;
  /** Unlocks the folder. Calls after the first have no effect. */
  close(): Promise<void>;
}

/** Measures a folder and its disk, in bytes. */
export interface DiskGauge {
  space(): Promise<{ readonly freeBytes: number; readonly totalBytes: number }>;
  /** Returns the size of all files in the folder, including those of a state machine. */
  usedBytes(): Promise<number>;
  /** Returns the size of a file or a folder, or 0 if it does not exist. */
  sizeOf(name: string): Promise<number>;
}

/** Opens a file, and closes it after `use` has ended. */
export async function withFile<Value>(
  folder: LogFolder,
  name: string,
  use: (file: LogFile) => Promise<Value>,
): Promise<Value> {
  const file = await folder.openFile(name);
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}

/** Suffix of files that are not complete yet. */
export const UNFINISHED = ".new";
/** Matches the names of unfinished files. They are removed at startup; other files in the data folder are not touched. */
export const UNFINISHED_NAME: RegExp = /^(guard|log\/(ballast|segment-[0-9a-f]{14}))\.new$/;

/**
 * Writes `head` to the start of an unfinished file, and then renames the file to `name`. So even after a crash, a file with the final name
 * always contains `head`.
 */
export async function publish(folder: LogFolder, name: string, head: Uint8Array): Promise<void> {
  const unfinished = `${name}${UNFINISHED}`;
  await withFile(folder, unfinished, (file) => file.write(head, 0));
  await folder.rename(unfinished, name);
  await folder.sync();
}
