/** Storage in a folder of the file system. */

import { readdir } from "node:fs/promises";
import { resolve } from "node:path";
import type { Backup } from "../interfaces/state-machine.ts";
import type { Storage } from "../interfaces/storage.ts";
import {
  checkOptions,
  folderPath,
  integer,
  throwIfInvalid,
  trueOrFalse,
  type Rules,
} from "../util/check-options.ts";
import { FileFolder } from "./log/file-folder.ts";
import { LogStorage } from "./log/storage.ts";
import { rm } from "../util/folders.ts";

/** Options of `fileStorage`. All of them are optional. */
export interface FileStorageOptions {
  /**
   * Size of each file of the log in bytes. The files are filled with zeros when they are created, and are reused. From 64 KiB to
   * 1 GiB, default 16 MiB. With less than 512 MiB of space, the files are smaller.
   *
   * @internal
   */
  readonly segmentBytes?: number | undefined;
  /**
   * Whether writes of up to 1 KiB, such as single commands, are synchronous and block the event loop. This is faster than using another
   * thread, as long as most of these writes take at most half a millisecond. On a slower disk, they block the event loop for less than 1 %
   * of the time. If the disk hangs, one write blocks the event loop until the disk responds. Use `false` if a disk must never block the
   * process. The option only has an effect on Linux. Default `true`.
   */
  readonly inlineWrites?: boolean | undefined;
  /**
   * Number of bytes to keep free on the disk. With less free space, the cluster refuses new data with `RAFT_NO_SPACE`. Minimum 1 MiB. The
   * default is the smallest of 256 MiB, a third of the disk, and two thirds of `quotaBytes` if that option is set.
   */
  readonly reserveBytes?: number | undefined;
  /**
   * Maximum total size in bytes of the files in the folder. Above this size, the cluster refuses new data. Minimum 8 MiB. Default: almost
   * half of the disk, because a member that receives a snapshot holds two copies of the state for a while.
   */
  readonly quotaBytes?: number | undefined;
}

const rules: Rules<keyof FileStorageOptions> = {
  segmentBytes: integer(64 * 1024, 1024 * 1024 * 1024),
  inlineWrites: trueOrFalse,
  reserveBytes: integer(1024 * 1024),
  quotaBytes: integer(8 * 1024 * 1024),
};

/**
 * Returns a storage that keeps its data in `folder`. The folder and its parents are created if they do not exist. Only one
 * process at a time can open the storage: for others, `open` rejects with `RAFT_DATA_IN_USE`. In a bundle or under
 * `node --permission`, it can reject with `RAFT_UNSUPPORTED`.
 *
 * A storage belongs to one node and can be opened only once: create a new one for each start of the node. Throws
 * `RAFT_INVALID_OPTION`.
 */
export function fileStorage(folder: string, options: FileStorageOptions = {}): Storage {
  throwIfInvalid(folderPath("folder", folder));
  checkOptions(options, rules);
  const { segmentBytes = 16 * 1024 * 1024, inlineWrites = true, ...limits } = options;
  const files = new FileFolder(folder, { inlineWrites });
  return Object.assign(new LogStorage(files, { ...limits, segmentBytes }), {
    checkFiles: () => files.checkFiles(),
    async keepAside(backup: Backup): Promise<string> {
      // A crash leaves such a file, which can be as large as the state.
      for (const name of await readdir(folder))
        if (/^before-repair-\d+-\d+\.backup\.\d+\.incomplete$/.test(name))
          await rm(resolve(folder, name));
      const path = resolve(folder, `before-repair-${backup.index}-${backup.createdAt}.backup`);
      const { writeBackup } = await import("./backup-file.ts");
      await writeBackup(path, backup);
      return path;
    },
    dropAside: (path: string) => rm(path, { force: true }),
  });
}
