/** Storages whose methods are replaced in tests. */

import type { Storage } from "../../../../src/raft/interfaces/storage.ts";

/** Returns the storage with some of its methods replaced. */
export function withMethods(storage: Storage, methods: Partial<Storage>): Storage {
  return {
    open: (identity) => storage.open(identity),
    write: (write) => storage.write(write),
    readEntries: (range) => storage.readEntries(range),
    stageChunk: (id, chunk, data) => storage.stageChunk(id, chunk, data),
    readChunk: (id, chunk) => storage.readChunk(id, chunk),
    dropSnapshot: (id) => storage.dropSnapshot(id),
    recordBootstrap: (record) => storage.recordBootstrap(record),
    close: () => storage.close(),
    ...methods,
  };
}

/** Creates the error of Node for a full disk. */
export function diskFull(): Error {
  return Object.assign(new Error("ENOSPC: no space left on device"), { code: "ENOSPC" });
}
