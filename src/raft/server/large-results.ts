/**
 * Large results of commands. They cannot all be kept until the clients have received them, because a client may never come back. A large
 * result is kept while its client waits for it. It is dropped earlier once it and all later large results total more than 16 MiB.
 *
 * These 16 MiB include results that were deleted. So whether a client can still get its result depends only on the order of commands in
 * the log, and not on when sessions end or how a member groups commands into batches.
 */

import { SortedMap } from "../util/sorted-map.ts";
import { atLimit } from "../util/bounds.ts";

/**
 * Maximum size of a small result, in bytes. Forgetting such a result would save no memory, because a mark that it was
 * forgotten takes about as much.
 */
export const MAX_SMALL_BYTES = 64;

/** Each result is named by its `start`: the total size of all large results before it, since the log began. */
export class LargeResults<Result> {
  readonly #kept: SortedMap<number, Result> = new SortedMap();
  readonly #onForget: (start: number) => void;
  readonly #maxBytes: number;
  #totalBytes: number;

  /** `onForget` is called for each result that is forgotten. */
  constructor(totalBytes: number, maxBytes: number, onForget: (start: number) => void) {
    this.#totalBytes = totalBytes;
    this.#maxBytes = maxBytes;
    this.#onForget = onForget;
  }

  /** Total size of all large results since the log began, including forgotten ones. It is the `start` of the next one. */
  get totalBytes(): number {
    return this.#totalBytes;
  }

  /** Returns a result, or `undefined` if it was forgotten. */
  get(start: number): Result | undefined {
    return this.#kept.get(start);
  }

  /** Adds the latest result, and forgets the results that are too old now. Returns false if the new one is too large to be kept. */
  add(result: Result, bytes: number): boolean {
    this.#kept.set(this.#totalBytes, result);
    this.#totalBytes += bytes;
    for (;;) {
      const oldest = this.#kept.minKey();
      if (oldest === undefined) return false;
      if (!atLimit("keptResultBytes", this.#totalBytes - oldest > this.#maxBytes)) return true;
      this.delete(oldest);
    }
  }

  /** Forgets a result, if it is kept. */
  delete(start: number | undefined): void {
    if (start !== undefined && this.#kept.delete(start)) this.#onForget(start);
  }

  /** Adds a result that was saved. */
  restore(start: number, result: Result): void {
    this.#kept.set(start, result);
  }
}
