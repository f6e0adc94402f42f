/**
 * Large results of commands. They cannot all be kept until the clients have received them, because a client may never come back. A large
 * result is kept while its client waits for it. It is dropped earlier once it and all later large results total more than 4 MiB.
 *
 * These 4 MiB include results that were deleted. So whether a client can still get its result depends only on the order of commands in
 * the log, and not on when sessions end or how a member groups commands into batches.
 */

import { SortedMap } from "../util/sorted-map.ts";
import type { LogIndex } from "../core/types.ts";
import { atLimit } from "../util/bounds.ts";

/**
 * Maximum size of a small result, in bytes. Forgetting such a result would save no memory, because a note that it was
 * forgotten takes about as much.
 */
export const MAX_SMALL_BYTES = 64;

export interface LargeResult<Result> {
  /** Total size of all large results before this one, since the log began. */
  readonly start: number;
  readonly result: Result;
}

export class LargeResults<Result> {
  /** Results by the log index of their command, in ascending order. */
  readonly #kept: SortedMap<LogIndex, LargeResult<Result>> = new SortedMap();
  readonly #onForget: (index: LogIndex) => void;
  readonly #maxBytes: number;
  #totalBytes: number;

  /** `onForget` is called with the log index of each result that is forgotten. */
  constructor(totalBytes: number, maxBytes: number, onForget: (index: LogIndex) => void) {
    this.#totalBytes = totalBytes;
    this.#maxBytes = maxBytes;
    this.#onForget = onForget;
  }

  /** Total size of all large results since the log began, including forgotten ones. */
  get totalBytes(): number {
    return this.#totalBytes;
  }

  /** Returns the result of the command at this log index, or `undefined` if it was forgotten or is not large. */
  get(index: LogIndex): LargeResult<Result> | undefined {
    return this.#kept.get(index);
  }

  /**
   * Adds the result of the latest command and forgets the results that are too old now. Returns what is kept of the new one:
   * `undefined` if it is too large.
   */
  add(index: LogIndex, result: Result, bytes: number): LargeResult<Result> | undefined {
    this.#kept.set(index, { start: this.#totalBytes, result });
    this.#totalBytes += bytes;
    for (;;) {
      const oldest = this.#kept.minKey();
      if (oldest === undefined || this.#isKept(oldest)) return this.#kept.get(index);
      this.delete(oldest);
    }
  }

  /** Forgets the result of the command at this log index, if it is kept. */
  delete(index: LogIndex): void {
    if (this.#kept.delete(index)) this.#onForget(index);
  }

  /** Adds a result that was saved. */
  restore(index: LogIndex, result: LargeResult<Result>): void {
    this.#kept.set(index, result);
  }

  #isKept(index: LogIndex): boolean {
    const start = this.#kept.get(index)?.start ?? 0;
    return !atLimit("keptResultBytes", this.#totalBytes - start > this.#maxBytes);
  }
}
