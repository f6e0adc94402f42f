/** The storage interface: persists the log, the vote and snapshots. */

import type { BootstrapRecord } from "../../core/bootstrap.ts";
import type { Entry, LogIndex, StoredState, Write } from "../../core/types.ts";
import type { Backup } from "./state-machine.ts";

/**
 * Identifies the member that owns a storage. The first `open` stores the identity, and each later `open` compares it with the stored one.
 */
export interface StorageIdentity {
  readonly clusterName: string;
  /** The name of the member, without its storage id. */
  readonly name: string;
  /** The name of the state machine whose commands and snapshots the storage contains. */
  readonly stateMachine: string;
  /** 128 random bits as 32 hexadecimal digits. The first `open` stores them as the storage id; later ones ignore them. */
  readonly newStorageId: string;
}

/** Content of an opened storage. */
export interface OpenedStorage {
  /** The state found in the storage. A new storage has an empty log, term 0 and `emptySnapshot`. */
  readonly state: StoredState;
  readonly storageId: string;
  /** The last record that `recordBootstrap` has stored. */
  readonly bootstrap: BootstrapRecord | undefined;
}

/** The space on the disk of a member, in bytes. */
export interface DiskUsage {
  /** Size of all files in the data folder. */
  readonly usedBytes: number;
  /** Space that is left on the disk. */
  readonly freeBytes: number;
  /** Space that is reserved for the log, for deletes and for compactions. New data must not use it. */
  readonly reserveBytes: number;
  /** Space that new data may still take. Negative if a part of the reserve is in use. */
  readonly availableBytes: number;
}

/** The values of `SpaceLevel`. Do not rename them: messages between members and the status contain these strings. */
export const SPACE_LEVELS = ["ok", "low", "full", "exhausted"] as const;

/**
 * The fill level of a disk. `"low"` is a warning. While a voter's disk is `"full"`, the cluster refuses new data with `RAFT_NO_SPACE`.
 * `"exhausted"` means that the disk is full and three quarters of its reserve are in use.
 */
export type SpaceLevel = (typeof SPACE_LEVELS)[number];

/** A range of log entries to read. */
export interface EntryRange {
  readonly from: LogIndex;
  /** Index of the last entry to read (inclusive). */
  readonly to: LogIndex;
  /** Maximum size of the entries in bytes. At least one entry is returned, however large. */
  readonly maxBytes: number;
}

/** The file in which 0.4.0 has recorded what it has shown to clients. @internal */
export interface WatermarkFile {
  readonly lines: readonly string[];
  erase(): void;
}

/**
 * Persists the log, the vote and the snapshots of one member. `keyValueStorage` implements it on four methods of a database.
 *
 * **Writes** are atomic and ordered. The node may call `write` again before earlier calls have resolved; the storage keeps the
 * order and may merge waiting writes. When a write resolves, it and all earlier ones are on disk, and the next `open` finds
 * them, even after a power failure. When a write rejects, it is unknown what reached the disk, so the node stops, retries
 * nothing, and calls only `close`.
 *
 * **Reads** ask only for entries whose write has resolved. They can run at the same time as writes. They return the entries as
 * they were written, or reject with `RAFT_CORRUPT` if a checksum differs.
 *
 * **Snapshots** are first staged: stored under an id, chunk by chunk. Later a write with their metadata makes them current.
 * `open` discards snapshots that were staged but never became current. If a snapshot was never staged, it has no chunks: the
 * state machine keeps this state itself.
 *
 * Neither side changes bytes after passing them to the other.
 */
export interface Storage {
  /**
   * The last measurement of the disk space. It must be a new object after each change. If a storage omits this property, the cluster keeps
   * accepting new data until this disk is full.
   */
  readonly diskUsage?: DiskUsage | undefined;

  /** The method of the user's database that the storage has called last. @internal */
  readonly lastCall?: string | undefined;

  /**
   * Opens or creates the storage, verifies it, and discards staged snapshots. Rejects with `RAFT_WRONG_CLUSTER`,
   * `RAFT_WRONG_NODE`, `RAFT_FORMAT_VERSION`, `RAFT_DATA_IN_USE`, `RAFT_CORRUPT` if a checksum differs
   * or an acknowledged write is missing, `RAFT_INVALID_OPTION` if it was opened or closed before, or `RAFT_STOPPED` if it is
   * closed in the meantime. Nothing stays open after a rejection.
   */
  open(identity: StorageIdentity): Promise<OpenedStorage>;

  /**
   * Stores a write atomically. Resolves when this write and all earlier writes are durable. If it rejects, the node stops without a retry
   * and calls only `close`.
   */
  write(write: Write): Promise<void>;

  /** Returns the first entries of the range, at least one. Rejects with `RAFT_COMPACTED` if `from` was removed. */
  readEntries(range: EntryRange): Promise<readonly Entry[]>;

  /**
   * Adds a chunk to a staged snapshot. Resolves when it is durable. Chunks arrive in the order 0, 1, 2 ..., each after the
   * one before is durable. Chunk 0 discards what was staged under this id. A snapshot has at least one chunk, each of at most
   * `MAX_CHUNK_BYTES`, possibly empty.
   *
   * If the disk is full but the storage stays usable, reject with `RAFT_NO_SPACE`. The node then drops this snapshot, and tries again later.
   */
  stageChunk(id: string, chunk: number, bytes: Uint8Array): Promise<void>;

  /** Reads and verifies a chunk of a snapshot. Returns `undefined` after the last chunk and for an unknown id. */
  readChunk(id: string, chunk: number): Promise<Uint8Array | undefined>;

  /**
   * Returns the approximate size of a snapshot in bytes, for the progress of its restore.
   *
   * @internal
   */
  snapshotBytes?(id: string): number;

  /**
   * Removes a snapshot that is not the current one. Unknown ids are ignored. A replaced snapshot stays readable until it is
   * dropped or the storage is opened again, so that a transfer of it can be completed.
   */
  dropSnapshot(id: string): Promise<void>;

  /**
   * Stores the bootstrap record in place of an earlier one. Resolves when it is durable. A node calls it only before the log
   * has an entry, and not again before an earlier call has resolved.
   */
  recordBootstrap(record: BootstrapRecord): Promise<void>;

  /**
   * Saves a backup next to the log before a repair replaces the state, or an operator gives up commands. Resolves with the backup's location, which is shown to the operator.
   * If a storage omits this method, a repair discards the former state.
   */
  keepAside?(backup: Backup): Promise<string>;

  /** Deletes a backup that `keepAside` has saved. The node calls it if the repair has failed and the state is unchanged. */
  dropAside?(place: string): Promise<void>;

  /**
   * Resolves with the path of an open file that was deleted, moved or replaced, if there is one. Writes to such a file succeed, but the
   * next `open` does not find them (etcd#13521). The node calls this method every second and after a failure, and ignores a rejection.
   */
  checkFiles?(): Promise<string | undefined>;

  /** Returns the watermark, if the storage has one that can be trusted. @internal */
  watermark?(): WatermarkFile | undefined;

  /** Waits for running operations and releases all resources. Calls after the first have no further effect. */
  close(): Promise<void>;
}

/** Maximum size of a snapshot chunk in bytes. On a connection, a heartbeat waits behind at most one chunk. */
export const MAX_CHUNK_BYTES: number = 128 * 1024;

/** Initial size of the buffer for a chunk. It grows if necessary, because many snapshots are small. */
const FIRST_CHUNK_BYTES = 4096;

/**
 * Combines or splits the bytes of `source` into chunks of `maxBytes`. Yields at least one chunk, which is empty if there are no
 * bytes. Starts reading `source` as soon as the first chunk is requested.
 */
export async function* inChunks(
  source: AsyncIterable<Uint8Array>,
  maxBytes: number = MAX_CHUNK_BYTES,
): AsyncGenerator<Uint8Array, void> {
  let chunk = Buffer.allocUnsafeSlow(FIRST_CHUNK_BYTES);
  let size = 0;
  let hasYielded = false;
  for await (const bytes of source) {
    for (let offset = 0; offset < bytes.length;) {
      // Copies the bytes before it requests the next ones, because the state machine may reuse its buffer.
      const part = bytes.subarray(offset, offset + maxBytes - size);
      if (size + part.length > chunk.length) chunk = enlarged(chunk, size + part.length);
      chunk.set(part, size);
      size += part.length;
      offset += part.length;
      if (size < maxBytes) continue;
      yield chunk.subarray(0, size);
      hasYielded = true;
      chunk = Buffer.allocUnsafeSlow(maxBytes);
      size = 0;
    }
  }
  if (size > 0 || !hasYielded) yield Buffer.from(chunk.subarray(0, size));
}

/** Copies the chunk to a buffer with room for twice the needed bytes, but at most for the maximum chunk size. */
function enlarged(chunk: Uint8Array, needed: number): Buffer<ArrayBuffer> {
  const larger = Buffer.allocUnsafeSlow(Math.min(2 * needed, MAX_CHUNK_BYTES));
  larger.set(chunk);
  return larger;
}
