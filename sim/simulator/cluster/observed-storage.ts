/**
 * Wraps a storage so that checkers see the chunks of each snapshot when it comes into use, and the result of each read.
 * The behaviour of the storage stays the same.
 */

import { isRaftError } from "../../../src/raft/errors.ts";
import type { LogIndex, SnapshotMeta } from "../../../src/core/types.ts";
import type { Storage } from "../../../src/raft/interfaces/storage.ts";

export interface StorageObserver {
  readonly onSwitch: (meta: SnapshotMeta, chunks: readonly Uint8Array[]) => void;
  /** A read of entries from `from` on has ended. `isThere`: whether the storage returned them. */
  readonly onRead: (from: LogIndex, isThere: boolean) => void;
  /** Called before the node is notified that a write has failed. */
  readonly onFailed: () => void;
  /** Takes the place of the measurements of a real disk. */
  readonly measure: () => Storage["diskUsage"];
}

export function observedStorage(
  storage: Storage,
  { onSwitch, onRead, onFailed, measure }: StorageObserver,
): Required<Omit<Storage, "lastCall">> {
  const staged = new Map<string, Uint8Array[]>();
  const observed = (writing: Promise<void>, isChunk = false): Promise<void> =>
    writing.catch((error: unknown) => {
      // A snapshot without room is given up. The log is intact, so the node goes on.
      if (!(isChunk && isRaftError(error, "RAFT_NO_SPACE"))) onFailed();
      throw error;
    });
  return {
    get diskUsage() {
      return measure();
    },
    open: (identity) => storage.open(identity),
    write(write) {
      const { snapshot } = write;
      if (snapshot !== undefined) onSwitch(snapshot, staged.get(snapshot.id) ?? []);
      return observed(storage.write(write));
    },
    readEntries(range) {
      const reading = storage.readEntries(range);
      reading.then(
        () => onRead(range.from, true),
        () => onRead(range.from, false),
      );
      return reading;
    },
    stageChunk(id, chunk, bytes) {
      if (chunk === 0) staged.set(id, []);
      staged.get(id)?.push(bytes);
      return observed(storage.stageChunk(id, chunk, bytes), true);
    },
    readChunk: (id, chunk) => storage.readChunk(id, chunk),
    snapshotBytes: (id) => storage.snapshotBytes?.(id) ?? 0,
    dropSnapshot(id) {
      staged.delete(id);
      return storage.dropSnapshot(id);
    },
    recordBootstrap: (record) => observed(storage.recordBootstrap(record)),
    // The simulated disk has no place for the copy, but the node must still produce it.
    async keepAside({ chunks }) {
      for await (const _ of chunks);
      return "nowhere";
    },
    dropAside: async () => undefined,
    watermark: () => undefined,
    checkFiles: async () => await storage.checkFiles?.(),
    close: () => storage.close(),
  };
}
