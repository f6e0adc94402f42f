/** The moments at which something expires, in order of time. They are replicated state. */

import type { StateTable, Tables } from "../../raft/interfaces/tables.ts";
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

/** Number of records in the first read of a search. Usually, only a few are due. */
const FIRST_RECORDS = 64;

export class Deadlines {
  readonly #table: StateTable<true>;
  readonly #prefix: string;
  /**
   * A lower bound for the first key. It need not be exact, so `delete` need not search, and changes of the table can be undone. Each search
   * starts here, because a database is slow to skip recently deleted records.
   */
  #first = END;
  #next = Infinity;

  /** Several lists can share a table if no prefix begins with another one. */
  constructor(table: StateTable<true>, prefix: string = "") {
    this.#table = table;
    this.#prefix = prefix;
  }

  /** Returns a list with a table of its own. */
  static in(tables: Tables, name: string): Deadlines {
    return new Deadlines(tables.table(name, keyOnlyCodec));
  }

  /**
   * A cluster time before which nothing expires, or `Infinity` if there are no deadlines. The value can differ between members, so no
   * result may depend on it.
   */
  get next(): number {
    return this.#next;
  }

  /** Finds the next deadline. Must be called after the tables were opened or restored, because otherwise `next` could be too late. Ignores deadlines before `from`. */
  load(from: number = 0): Promise<void> {
    [this.#first, this.#next] = [keyOf({ time: from, id: "" }), from];
    return this.refresh();
  }

  /** Makes `next` exact. */
  async refresh(): Promise<void> {
    if (this.#first === END || this.#table.get(this.#prefix + this.#first) !== undefined) return;
    await this.takeDue(-1, 0);
  }

  /** Like `set`, for a deadline that does not exist yet. If it is removed again soon, a table on disk writes nothing. */
  add(deadline: Deadline): void {
    this.#table.noteMissing?.(this.#prefix + keyOf(deadline));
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

  /** Returns up to `limit` deadlines that have passed at `time`, in order of time and id. The caller must `delete` or `putBack` each. */
  async takeDue(time: number, limit: number): Promise<readonly Deadline[]> {
    const due: Deadline[] = [];
    const [start, end] = [this.#prefix + this.#first, this.#prefix + END];
    [this.#first, this.#next] = [END, Infinity];
    for await (const [key] of this.#table.range({ start, end, expected: FIRST_RECORDS })) {
      const deadline = deadlineFrom(key.slice(this.#prefix.length));
      if (deadline.time > time || due.length === limit) {
        this.putBack(deadline);
        break;
      }
      due.push(deadline);
    }
    return due;
  }

  /** Makes the next search find a deadline that is in the table. */
  putBack(deadline: Deadline): void {
    if (deadline.time > this.#next || keyOf(deadline) >= this.#first) return;
    [this.#first, this.#next] = [keyOf(deadline), deadline.time];
  }
}

function keyOf({ time, id }: Deadline): string {
  return `${String(time).padStart(TIME_DIGITS, "0")}/${id}`;
}

function deadlineFrom(key: string): Deadline {
  return { time: Number(key.slice(0, TIME_DIGITS)), id: key.slice(TIME_DIGITS + 1) };
}
