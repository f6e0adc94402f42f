/** A sorted map of strings to bytes on a disk, in which durable tables keep their records. */

import type { ReclaimEffort } from "../interfaces/state-machine.ts";
import type { TableRecord } from "./records.ts";

/** One change of a batch. Without a value, it deletes the key. */
export type TableChange = readonly [key: string, value: Uint8Array | undefined];

/**
 * LevelDB in production, and a simulated disk in tests.
 *
 * - Batches are atomic: after a crash, all changes of a batch are there or none.
 * - A crash keeps the batches up to some point and loses all later ones. No batch is lost that was synced, or that came before a
 *   synced one.
 * - After a failed batch, the caller only calls `close`. The batch may be there when the store is opened again.
 *
 * There is never more than one batch at a time. Reads can run at the same time. The keys are sorted by their UTF-8 bytes.
 */
export interface TableStore {
  /**
   * Opens or creates the store. With `isNew`, it is empty, whatever was there. Rejects with `RAFT_LOCKED` if another process has opened
   * it, and with `RAFT_CORRUPT` if the data is damaged. Nothing stays open after a rejection.
   */
  open(options: { readonly isNew: boolean }): Promise<void>;
  /** Blocks the event loop while it reads from the disk. */
  get(key: string): Uint8Array | undefined;
  /**
   * Yields the records of a range in pages of a few hundred, as they are when the first page is requested.
   */
  pages(range: StoreKeys): AsyncGenerator<readonly TableRecord[]>;
  /**
   * Writes all changes as one batch. With `sync`, resolves when it and all earlier ones are on disk. It takes time
   * to compute the changes, so the store lets the event loop handle other events in between.
   */
  batch(changes: Iterable<TableChange>, options: { readonly sync: boolean }): Promise<void>;
  /** Deletes the keys of a range, in any number of unsynced batches. */
  clear(range: Omit<StoreKeys, "reverse">): Promise<void>;
  /** See `DurableState.reclaim`. */
  reclaim?(effort: ReclaimEffort): Promise<void>;
  /** Waits for calls in progress. Calls after the first have no effect. */
  close(): Promise<void>;
}

export interface StoreKeys {
  /** Inclusive. */
  readonly start: string;
  /** Exclusive. */
  readonly end: string;
  readonly reverse: boolean;
}
