/**
 * The recent changes of one member, in memory. They are neither replicated nor part of snapshots. An orderly restart keeps them if
 * the state is on disk. After a crash or a restore there are none, and only later changes are known.
 *
 * The changes are stored encoded, so they need no more memory than their content and cause no work for the garbage collector.
 */

import { decode, encode } from "../../../raft/codec/msgpack.ts";
import type { LogIndex } from "../../../core/types.ts";
import { PROTOCOL_VERSION } from "../../../raft/protocol/responses.ts";
import { STORE_BOUNDS, type StoreBounds } from "../../protocol/bounds.ts";
import {
  indexAt,
  maxSizeOfChange,
  selector,
  sizeAt,
  sizeOfChange,
  writeChange,
} from "../protocol/changes.ts";
import type { EncodedChange, KeyChange, Selection } from "../protocol/changes.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

/** Consecutive changes. */
interface Block {
  readonly bytes: Buffer;
  /** Position after the last change. */
  end: number;
  /** Log index of the last change. */
  last: LogIndex;
}

/** Changes up to and including the log index `end`. */
export interface Found {
  readonly changes: readonly EncodedChange[];
  readonly end: LogIndex;
}

export class RecentChanges {
  readonly #bounds: StoreBounds;
  #blocks: Block[] = [];
  /** Size of all blocks. */
  #bytes = 0;
  /** Total size of all changes so far, including discarded changes. `#lastSize` is the size of the last change. */
  #totalBytes = 0;
  #lastSize = 0;
  /** All changes after this log index are known. `undefined` until the log index of the state is known. */
  #start: LogIndex | undefined;
  /** All changes up to this log index are known. */
  #end: LogIndex = 0;

  constructor(bounds: StoreBounds = STORE_BOUNDS) {
    this.#bounds = bounds;
  }

  get end(): LogIndex {
    return this.#end;
  }

  /** The current position in the history, to pass to `ageOf` later. */
  get mark(): number {
    return this.#totalBytes;
  }

  /** Returns the share of the history that has been written since `mark`. Near 1, the changes at `mark` are discarded. */
  ageOf(mark: number): number {
    return (this.#totalBytes - mark) / this.#bounds.historyBytes;
  }

  add(change: KeyChange): void {
    this.#start ??= change.index - 1;
    const block = this.#blockFor(change);
    const start = block.end;
    block.end = writeChange(block.bytes, start, change);
    block.last = change.index;
    this.#lastSize = block.end - start;
    this.#totalBytes += this.#lastSize;
  }

  /** The last change. Throws if there is none. Its bytes stay valid until the first `add` that follows the next `reach`. */
  get last(): EncodedChange {
    const block = this.#blocks.at(-1);
    if (block === undefined) throw new TypeError("there are no changes");
    const { bytes, end, last } = block;
    return { index: last, bytes: bytes.subarray(end - this.#lastSize, end) };
  }

  /** Records that all changes up to `index` were added. */
  reach(index: LogIndex): void {
    this.#start ??= index;
    this.#end = Math.max(this.#end, index);
  }

  /** Returns all changes, for `reset` in the next process. They are encoded as in an answer. */
  save(): readonly Uint8Array[] {
    if (this.#start === undefined) return [];
    const blocks = this.#blocks.map(({ bytes, end }) => bytes.subarray(0, end));
    return [encode([PROTOCOL_VERSION, this.#start]), ...blocks];
  }

  /**
   * Forgets everything, because the state has been replaced by one at `index`, if that is known. Keeps the `saved` changes up to `index`.
   * The later ones will be applied again.
   */
  reset(index?: LogIndex, [head, ...saved]: readonly Uint8Array[] = []): void {
    this.#blocks = [];
    this.#bytes = 0;
    this.#start = index;
    if (index === undefined) return;
    this.reach(index);
    const [version, start = index] = head === undefined ? [] : (decode(head) as number[]);
    if (version !== PROTOCOL_VERSION) return;
    this.#start = Math.min(start, index);
    for (const part of saved) {
      const block = { bytes: Buffer.from(part), end: 0, last: 0 };
      while (block.end < part.length && indexAt(part, block.end) <= index) {
        block.last = indexAt(part, block.end);
        block.end += sizeAt(part, block.end);
      }
      if (block.end === 0) break;
      this.#blocks.push(block);
      this.#bytes += part.length;
    }
  }

  /**
   * Finds changes of the selected keys after a log index. The search may end early, but never between two changes of one log index.
   * Returns `undefined` if the member does not have all changes.
   */
  find(after: LogIndex, selection: Selection): Found | undefined {
    if (this.#start === undefined || after < this.#start || after > this.#end) return undefined;
    const isSelected = selector(selection);
    const changes: EncodedChange[] = [];
    let [searched, last] = [0, after];
    for (const { bytes, end } of this.#blocks.slice(this.#firstAfter(after))) {
      for (let at = 0, size = 0; at < end; at += size) {
        size = sizeAt(bytes, at);
        const index = indexAt(bytes, at);
        if (index <= after) continue;
        if (atLimit("searchBytes", searched > this.#bounds.searchBytes && index > last))
          return { changes, end: last };
        searched += size;
        last = index;
        if (isSelected(bytes, at)) changes.push({ index, bytes: bytes.subarray(at, at + size) });
      }
    }
    return { changes, end: this.#end };
  }

  /** Returns a log index from `after` on, up to which no change contains `text`. It judges whole blocks, and is much faster than `find`. */
  skip(after: LogIndex, text: string): LogIndex {
    if (this.#start === undefined || after < this.#start) return after;
    const wanted = Buffer.from(text);
    const block = this.#blocks
      .slice(this.#firstAfter(after))
      .find(({ bytes, end }) => bytes.subarray(0, end).includes(wanted));
    return Math.max(after, Math.min(this.#end, block ? indexAt(block.bytes, 0) - 1 : Infinity));
  }

  /** Returns the position of the first block with changes after a log index. It is usually one of the last blocks. */
  #firstAfter(index: LogIndex): number {
    let at = this.#blocks.length;
    while ((this.#blocks[at - 1]?.last ?? 0) > index) at -= 1;
    return at;
  }

  /**
   * Returns a block that has room for the change. Discards the oldest blocks if necessary, and reuses their memory, because allocating is
   * much slower.
   */
  #blockFor(change: KeyChange): Block {
    const current = this.#blocks.at(-1);
    const room = current === undefined ? 0 : current.bytes.length - current.end;
    if (current !== undefined && maxSizeOfChange(change) <= room) return current;
    const size = sizeOfChange(change);
    if (current !== undefined && size <= room) return current;
    const capacity = Math.max(size, this.#bounds.historyBlockBytes);
    this.#bytes += capacity;
    let free: Buffer | undefined;
    while (atLimit("historyBytes", this.#bytes > this.#bounds.historyBytes)) {
      const oldest = this.#blocks.shift();
      if (oldest === undefined) break;
      this.#bytes -= oldest.bytes.length;
      this.#start = oldest.last;
      // The changes since the last call of `reach` can still be part of an answer.
      if (oldest.bytes.length === capacity && oldest.last <= this.#end) free = oldest.bytes;
    }
    const block = { bytes: free ?? Buffer.allocUnsafeSlow(capacity), end: 0, last: 0 };
    this.#blocks.push(block);
    return block;
  }
}
