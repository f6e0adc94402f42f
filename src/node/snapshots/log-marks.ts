/**
 * Remembers how many bytes the log had at some of its indexes, so that compaction can keep a tail of a given size.
 */

import type { Entry, LogIndex } from "../../core/types.ts";
import { ENTRY_HEADER_BYTES } from "../../codec/log-entries.ts";
import type { SnapshotPolicy } from "../options.ts";

/** There is a mark after so many entries, or after an eighth of `keepBytes`, whichever comes first. */
const ENTRIES_PER_MARK = 64;
const MARKS_PER_TAIL = 8;

/** Obsolete marks are not removed while there are fewer marks than this. */
const FEW_MARKS = 64;

/** A position in the log. */
export interface Mark {
  readonly index: LogIndex;
  /** Bytes of all commands up to `index` that were applied since the node started. */
  readonly bytes: number;
}

export class LogMarks {
  readonly #policy: Pick<SnapshotPolicy, "keepEntries" | "keepBytes">;
  /** Index of the last applied entry. */
  #index: LogIndex = 0;
  #bytes = 0;
  #newest: Mark = { index: 0, bytes: 0 };
  /** In ascending order; the last one is `#newest`. */
  #marks: Mark[] = [this.#newest];
  /** Obsolete marks are removed once there are more than this many. */
  #limit = FEW_MARKS;

  constructor(policy: Pick<SnapshotPolicy, "keepEntries" | "keepBytes">) {
    this.#policy = policy;
  }

  /** Position of the last applied entry. */
  get end(): Mark {
    return { index: this.#index, bytes: this.#bytes };
  }

  /** Number of marks. */
  get size(): number {
    return this.#marks.length;
  }

  /** The log starts again after `index`. */
  restart(index: LogIndex): void {
    this.#index = index;
    this.#marks = [];
    this.#mark();
  }

  /** Counts the next applied entry. */
  add(entry: Entry): void {
    this.#index = entry.index;
    if (entry.kind === "command") this.#bytes += entry.payload.length;
    const { index, bytes } = this.#newest;
    const step = this.#policy.keepBytes / MARKS_PER_TAIL;
    if (this.#index - index < ENTRIES_PER_MARK && this.#bytes - bytes <= step) return;
    this.#mark();
    if (this.#marks.length > this.#limit) this.#forget();
  }

  /**
   * Index up to which the log can be compacted. The entries after it stay for followers that are slightly behind: at most
   * `keepEntries` entries and `keepBytes` bytes.
   */
  cut(): LogIndex {
    this.#forget();
    const byBytes = this.#marks[0]?.index ?? this.#index;
    return Math.max(0, this.#index - this.#policy.keepEntries, byBytes);
  }

  /** The lowest index after which the log has at most about `maxBytes`, including the headers of its entries. */
  within(maxBytes: number): LogIndex {
    const sizeAfter = ({ index, bytes }: Mark): number =>
      this.#bytes - bytes + (this.#index - index) * ENTRY_HEADER_BYTES;
    return this.#marks.find((mark) => sizeAfter(mark) <= maxBytes)?.index ?? this.#index;
  }

  #mark(): void {
    this.#newest = this.end;
    this.#marks.push(this.#newest);
  }

  /** Removes the marks that `cut` can no longer return. */
  #forget(): void {
    const minIndex = this.#index - this.#policy.keepEntries;
    const minBytes = this.#bytes - this.#policy.keepBytes;
    const first = this.#marks.findIndex(({ bytes }, at) => {
      const next = this.#marks[at + 1]?.index ?? Infinity;
      return bytes >= minBytes && next > minIndex;
    });
    this.#marks.splice(0, first);
    this.#limit = FEW_MARKS + 2 * this.#marks.length;
  }
}
