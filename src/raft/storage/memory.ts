/** Storage in memory, for tests. Its files are on a `MemoryDisk`, so that a node can be started again after a crash. */

import { RaftError } from "../errors.ts";
import type { Storage } from "../interfaces/storage.ts";
import type { LogFolder } from "./log/folder.ts";
import { LogStorage } from "./log/storage.ts";

/** Size of a segment in bytes. It is small, because a test can have many storages. */
const SEGMENT_BYTES = 64 * 1024;

/** A disk in memory: the data of a `memoryStorage`. Only one storage at a time can have it open. */
export class MemoryDisk {
  readonly #files = new Map<string, Buffer>();
  /** The folder that is open. */
  #owner: LogFolder | undefined;

  /** Simulates a crash. The storage that had the disk open can no longer use it, and its writes in progress are lost. */
  crash(): void {
    this.#owner = undefined;
  }

  /**
   * Returns the files of this disk. Each file operation takes one microtask.
   *
   * @internal
   */
  folder(): LogFolder {
    const files = this.#files;
    /** Calls `action` in the next microtask. Rejects if the folder is no longer open by then. */
    const soon = async <Value>(action: () => Value): Promise<Value> => {
      await Promise.resolve();
      if (this.#owner !== folder) throw new Error("the memory disk has crashed or is not open");
      return action();
    };
    const bytesOf = (name: string): Buffer => {
      const bytes = files.get(name);
      if (bytes === undefined) throw new Error(`ENOENT: ${name} does not exist`);
      return bytes;
    };
    const folder: LogFolder = {
      open: async () => {
        if (this.#owner !== undefined)
          throw new RaftError("RAFT_DATA_IN_USE", "the memory disk is in use by another storage");
        this.#owner = folder;
      },
      list: () => soon(() => [...files.keys()]),
      create: (name, size) => soon(() => void files.set(name, Buffer.alloc(size))),
      openFile: (name) =>
        soon(() => ({
          size: bytesOf(name).length,
          write: (bytes, position) =>
            soon(() => {
              const file = enlarged(bytesOf(name), position + bytes.length);
              file.set(bytes, position);
              files.set(name, file);
            }),
          read: (position, length) =>
            soon(() => new Uint8Array(bytesOf(name).subarray(position, position + length))),
          close: async () => undefined,
        })),
      rename: (from, to) =>
        soon(() => {
          files.set(to, bytesOf(from));
          files.delete(from);
        }),
      remove: (name) => soon(() => void files.delete(name)),
      sync: () => soon(() => undefined),
      close: async () => {
        if (this.#owner === folder) this.#owner = undefined;
      },
    };
    return folder;
  }
}

/**
 * Returns a storage in memory, by default on a new disk. It can be opened only once. To start a node again with the same
 * data, create a new storage on the same disk.
 */
export function memoryStorage(disk: MemoryDisk = new MemoryDisk()): Storage {
  return new LogStorage(disk.folder(), { segmentBytes: SEGMENT_BYTES });
}

/** Returns the file padded with zeros to `size`. It doubles the capacity when it must copy, because snapshots grow with each chunk. */
function enlarged(file: Buffer, size: number): Buffer {
  if (size <= file.length) return file;
  if (size <= file.buffer.byteLength) return Buffer.from(file.buffer, 0, size);
  const larger = Buffer.alloc(2 * size);
  larger.set(file);
  return larger.subarray(0, size);
}
