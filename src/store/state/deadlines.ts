/**
 * The moments at which something expires, in order of time. They are replicated state.
 *
 * A search of LevelDB waits for libuv's thread pool, which the application can keep full, and all later commands would wait behind it.
 * So the earliest deadlines are also in memory, and the next ones are read in the background. The look-up of one key needs no pool.
 */

import { compareText } from "../../raft/codec/text.ts";
import type { StateTable, Tables } from "../../raft/interfaces/tables.ts";
import { atLimit } from "../../raft/util/bounds.ts";
import { SortedMap } from "../../raft/util/sorted-map.ts";
import type { StoreBounds } from "../protocol/bounds.ts";
import { keyOnlyCodec } from "./record-codecs.ts";

/** Something that expires. */
export interface Deadline {
  /**
   * The first cluster time in milliseconds at which the item is expired. For appointments and the wall-clock deadlines of keys, it is in
   * milliseconds since 1970 instead.
   */
  readonly time: number;
  readonly id: string;
}

/** Times are padded with zeros to this number of digits, which is enough for every safe integer. */
const TIME_DIGITS = 16;

/** Sorts after the keys of all deadlines. */
const END = ":";

/** Number of records in one read of the table. */
const READ_RECORDS = 256;

export class Deadlines {
  readonly #table: StateTable<true>;
  readonly #maxLength: number;
  readonly #prefix: string;
  /** All keys before `#unread`. A deleted key stays until a search meets it, because its deletion can be undone. */
  readonly #earliest = new SortedMap<string, true>(undefined, compareText);
  /** Total length of the keys in `#earliest`. */
  #length = 0;
  /** A lower bound for the keys that are only in the table. */
  #unread = END;
  /** The read in flight. Until it is done, `#earliest` is only complete before `start`. */
  #reading: { readonly start: string; readonly done: Promise<void> } | undefined;
  #next = Infinity;

  /** `maxLength` limits the keys in memory. Several lists can share a table if no prefix begins with another one. */
  constructor(table: StateTable<true>, maxLength: number, prefix: string = "") {
    this.#table = table;
    this.#maxLength = maxLength;
    this.#prefix = prefix;
  }

  /** Returns a list with a table of its own. */
  static in(tables: Tables & { readonly bounds: StoreBounds }, name: string): Deadlines {
    return new Deadlines(tables.table(name, keyOnlyCodec), tables.bounds.deadlinesLength);
  }

  /**
   * A cluster time before which nothing expires, or `Infinity` if there are no deadlines. The value can differ between members, so no
   * result may depend on it.
   */
  get next(): number {
    return this.#next;
  }

  /** Finds the next deadline. Must be called after the tables were opened or restored, because otherwise `next` could be too late. Ignores deadlines before `from`. */
  async load(from: number = 0): Promise<void> {
    await this.#reading?.done.catch(() => undefined);
    this.forget(from);
    while (this.#isLow) {
      const start = this.#unread;
      await this.#readAhead();
      // The next key is too long to fit.
      if (this.#unread === start) break;
    }
    await this.refresh();
  }

  /** Like `load`, but the next search reads the table. No read may be in flight. */
  forget(from: number = 0): void {
    this.#earliest.clear();
    [this.#length, this.#unread, this.#next] = [0, keyOf({ time: from, id: "" }), from];
  }

  /** Makes `next` exact. */
  async refresh(): Promise<void> {
    await this.takeDue(-1, 0);
  }

  /** Like `set`, for a deadline that does not exist yet. If it is removed again soon, a table on disk writes nothing. */
  add(deadline: Deadline): void {
    this.#table.markMissing?.(this.#prefix + keyOf(deadline));
    this.set(deadline);
  }

  set(deadline: Deadline): void {
    this.#table.set(this.#prefix + keyOf(deadline), true);
    this.putBack(deadline);
  }

  /** Has no effect if the deadline does not exist. */
  delete(deadline: Deadline): void {
    this.#table.delete(this.#prefix + keyOf(deadline));
  }

  /**
   * Returns up to `limit` deadlines that have passed at `time`, in order of time and id. The caller must `delete` or `putBack` each.
   * It must not be called while changes can be undone, because a read would miss the deadlines that come back.
   */
  async takeDue(time: number, limit: number): Promise<readonly Deadline[]> {
    const due: Deadline[] = [];
    if (this.#isLow) void this.#readAhead();
    for (;;) {
      const key = this.#earliest.minKey() ?? END;
      const unknown = this.#reading?.start ?? this.#unread;
      if (key >= unknown && unknown !== END) await this.#readAhead();
      else if (key !== END && this.#table.get(this.#prefix + key) === undefined) this.#forget(key);
      else {
        const deadline = key === END ? undefined : deadlineFrom(key);
        this.#next = deadline?.time ?? Infinity;
        if (deadline === undefined || deadline.time > time || due.length === limit) return due;
        due.push(deadline);
        this.#forget(key);
      }
    }
  }

  /** Returns at least the ids whose deadlines have passed at `time`. Returns `undefined` if that needs more than `limit`, or a read. */
  peek(time: number, limit: number): readonly string[] | undefined {
    const ids: string[] = [];
    if (time < this.#next) return ids;
    const end = keyOf({ time: Math.floor(time) + 1, id: "" });
    if ((this.#reading?.start ?? this.#unread) < end) return undefined;
    for (const [key] of this.#earliest.entries()) {
      if (key >= end) break;
      if (ids.push(deadlineFrom(key).id) > limit) return undefined;
    }
    return ids;
  }

  /** Makes the next search find a deadline that is in the table. */
  putBack(deadline: Deadline): void {
    this.#next = Math.min(this.#next, deadline.time);
    this.#remember(keyOf(deadline));
  }

  get #isLow(): boolean {
    return this.#unread !== END && 2 * this.#length < this.#maxLength;
  }

  /** Starts a read unless one is in flight. If it fails in the background, a later search repeats it. */
  #readAhead(): Promise<void> {
    if (this.#reading !== undefined) return this.#reading.done;
    const start = this.#unread;
    // The read misses deadlines that are set while it runs. Raising `#unread` makes `#remember` keep those in memory.
    this.#unread = END;
    const done = this.#read(start);
    done.catch(() => undefined);
    this.#reading = { start, done };
    return done;
  }

  async #read(start: string): Promise<void> {
    const range = { start: this.#prefix + start, end: this.#prefix + END, expected: READ_RECORDS };
    let count = 0;
    try {
      for await (const [path] of this.#table.range(range)) {
        const key = path.slice(this.#prefix.length);
        if ((count += 1) === READ_RECORDS) this.#forgetFrom(key);
        if (key >= this.#unread) return;
        this.#remember(key);
      }
    } catch (error) {
      this.#forgetFrom(start);
      throw error;
    } finally {
      this.#reading = undefined;
    }
  }

  #remember(key: string): void {
    if (key < this.#unread && this.#earliest.set(key, true)) this.#length += key.length;
    while (this.#earliest.size > 1 && atLimit("deadlinesLength", this.#length > this.#maxLength))
      this.#forgetFrom(this.#earliest.maxKey() ?? END);
  }

  #forgetFrom(start: string): void {
    if (start < this.#unread) this.#unread = start;
    for (let key; (key = this.#earliest.maxKey() ?? "") >= start;) this.#forget(key);
  }

  #forget(key: string): void {
    this.#earliest.delete(key);
    this.#length -= key.length;
  }
}

function keyOf({ time, id }: Deadline): string {
  return `${String(time).padStart(TIME_DIGITS, "0")}/${id}`;
}

function deadlineFrom(key: string): Deadline {
  return { time: Number(key.slice(0, TIME_DIGITS)), id: key.slice(TIME_DIGITS + 1) };
}
