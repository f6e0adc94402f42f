/** The files of a log on a real file system. */

import { constants, write as writeTo, writeSync } from "node:fs";
import { open, readdir, rename, rm, stat, statfs } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { join, resolve as absolute } from "node:path";
import { RaftError, storageFailure } from "../../errors.ts";
import { systemClock } from "../../interfaces/clock.ts";
import { lockFolder } from "../../util/folder-lock.ts";
import { createFolder, PRIVATE_FILE, syncFolder } from "../../util/folders.ts";
import type { DiskGauge, LogFile, LogFolder } from "./folder.ts";
import { WritePace } from "./write-pace.ts";

/**
 * With this flag, a write is also a sync, without a second task for another thread. Used only on Linux, where it is known to do
 * the same as `fdatasync`.
 */
const SYNCED = process.platform === "linux" ? constants.O_DSYNC : 0;

/** Number of zeros that are written at a time to a new file. */
const ZEROS = 1024 * 1024;

/** The subfolder with the segments and snapshots. Its name is a part of the names of its files. */
export const LOG = "log";

export class FileFolder implements LogFolder {
  readonly gauge: DiskGauge;
  readonly #path: string;
  /** `undefined` if other threads do all writes. */
  readonly #pace: WritePace | undefined;
  #unlock: (() => void) | undefined;

  /** `inlineWrites`: see `FileStorageOptions`. */
  constructor(path: string, { inlineWrites }: { readonly inlineWrites: boolean }) {
    this.#path = absolute(path);
    this.gauge = gaugeOf(this.#path);
    this.#pace = inlineWrites && SYNCED !== 0 ? new WritePace() : undefined;
  }

  async open(): Promise<void> {
    const log = join(this.#path, LOG);
    await createFolder(log);
    this.#unlock = lockFolder(log);
    if (this.#unlock === undefined) {
      const text = `the log in ${this.#path} is already open, in this process or another one`;
      throw new RaftError("RAFT_LOCKED", text);
    }
  }

  async list(): Promise<readonly string[]> {
    const inLog = await readdir(join(this.#path, LOG));
    return [...(await readdir(this.#path)), ...inLog.map((name) => `${LOG}/${name}`)];
  }

  async create(name: string, size: number): Promise<void> {
    const file = await open(join(this.#path, name), "w", PRIVATE_FILE);
    try {
      const zeros = Buffer.alloc(Math.min(ZEROS, size));
      for (let at = 0; at < size; at += zeros.length)
        await writeAll(file, zeros.subarray(0, size - at), at);
      await file.sync();
    } finally {
      await file.close();
    }
  }

  async openFile(name: string): Promise<LogFile> {
    const path = join(this.#path, name);
    const file = await open(path, constants.O_RDWR | SYNCED);
    return {
      size: (await file.stat()).size,
      write: (bytes, position) =>
        this.#write(file, bytes, position).catch((error: unknown) => {
          throw storageFailure(error, `cannot write to ${path}`);
        }),
      read: (position, length) => read(file, position, length),
      close: () => file.close(),
    };
  }

  async rename(from: string, to: string): Promise<void> {
    await rename(join(this.#path, from), join(this.#path, to));
  }

  async remove(name: string): Promise<void> {
    await rm(join(this.#path, name), { force: true });
  }

  async sync(): Promise<void> {
    await Promise.all([syncFolder(this.#path), syncFolder(join(this.#path, LOG))]);
  }

  async close(): Promise<void> {
    this.#unlock?.();
    this.#unlock = undefined;
  }

  async #write(file: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
    let written = 0;
    if (this.#pace?.isInline(bytes.length, systemClock.now()) === true) {
      // Messages that were created before this write are sent in this step, and must not wait for the disk.
      await Promise.resolve();
      const start = systemClock.now();
      written = writeSync(file.fd, bytes, 0, bytes.length, position);
      this.#pace.onWritten(start, systemClock.now());
    }
    if (written < bytes.length) await writeAll(file, bytes.subarray(written), position + written);
    if (SYNCED === 0) await file.datasync();
  }
}

/** Reads `length` bytes, or fewer if the file ends before. */
export async function read(
  file: FileHandle,
  position: number,
  length: number,
): Promise<Uint8Array> {
  const bytes = Buffer.allocUnsafeSlow(length);
  for (let at = 0; at < length;) {
    const { bytesRead } = await file.read(bytes, at, length - at, position + at);
    if (bytesRead === 0) return bytes.subarray(0, at);
    at += bytesRead;
  }
  return bytes;
}

/** Uses callbacks, because a promise for each write costs more. */
function writeAll({ fd }: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const writeFrom = (at: number): void => {
      writeTo(fd, bytes, at, bytes.length - at, position + at, (error, written) => {
        if (error !== null) reject(error);
        else if (at + written === bytes.length) resolve();
        else if (written === 0) reject(new Error("the operating system has written 0 bytes"));
        else writeFrom(at + written);
      });
    };
    writeFrom(0);
  });
}

function gaugeOf(path: string): DiskGauge {
  return {
    async space() {
      const { bavail, blocks, bsize } = await statfs(path);
      // Some network file systems have no limit, and report a huge size or none.
      const bytesOf = (count: number): number =>
        Math.min(blocks === 0 ? Infinity : count * bsize, Number.MAX_SAFE_INTEGER);
      return { freeBytes: bytesOf(bavail), totalBytes: bytesOf(blocks) };
    },
    usedBytes: () => sizeOfFolder(path),
    sizeOf: (name) => sizeOf(join(path, name)),
  };
}

/** Leaves out subfolders that cannot be read, such as `lost+found` at the root of a volume. */
async function sizeOfFolder(path: string): Promise<number> {
  let bytes = 0;
  // One after the other, so that other tasks of the process never wait for all threads.
  for (const entry of await readdir(path, { withFileTypes: true }).catch(() => [])) {
    if (entry.isFile()) bytes += await sizeOf(join(path, entry.name));
    else if (entry.isDirectory()) bytes += await sizeOfFolder(join(path, entry.name));
  }
  return bytes;
}

/** Returns 0 if the file was removed in the meantime. */
async function sizeOf(path: string): Promise<number> {
  const found = await stat(path).catch(() => undefined);
  return found?.size ?? 0;
}
