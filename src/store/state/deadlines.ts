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
  readonly kind: "key" | "lease" | "job" | "queue";
  readonly id: string;
}

/** Times are padded with zeros to this number of digits, which is enough for every safe integer. */
const TIME_DIGITS = 16;

export class Deadlines {
  readonly #table: StateTable<true>;
  /** A lower bound for the next deadline. It need not be exact, so `delete` need not search, and changes of the table can be undone. */
  #next = Infinity;

  /** `table` is the name of the table. Deadlines that follow the wall clock have tables of their own. */
  constructor(tables: Tables, table: string = "deadlines") {
    this.#table = tables.table(table, keyOnlyCodec);
  }

  /**
   * A cluster time before which nothing expires, or `Infinity` if there are no deadlines. The value can differ between members, so no
   * result may depend on it.
   */
  get next(): number {
    return this.#next;
  }

  /**
   * Finds the next deadline. Must be called after the tables were opened or restored, because otherwise `next` could be too late. No
   * deadline may be earlier than `from`.
   */
  load(from: number = 0): Promise<void> {
    return this.#findFrom(from);
  }

  /** Like `set`, for a deadline that does not exist yet. If it is removed again soon, a table on disk writes nothing. */
  add(deadline: Deadline): void {
    this.#table.noteMissing?.(keyOf(deadline));
    this.set(deadline);
  }

  set(deadline: Deadline): void {
    this.#table.set(keyOf(deadline), true);
    this.#next = Math.min(this.#next, deadline.time);
  }

  /** Has no effect if the deadline does not exist. */
  delete(deadline: Deadline): void {
    this.#table.delete(keyOf(deadline));
  }

  /**
   * Removes and returns everything that has expired at `time`, in order of time, kind and id. The caller must iterate to the end, and may
   * change deadlines meanwhile. Deleted deadlines are skipped, and new deadlines are returned if they are due.
   */
  async *takeDue(time: number): AsyncGenerator<Deadline> {
    while (this.#next <= time) {
      const range = { start: sortable(this.#next), end: sortable(time + 1) };
      // `set` lowers it again if there is another one that is due.
      this.#next = time + 1;
      for await (const [key] of this.#table.range(range)) {
        if (this.#table.get(key) === undefined) continue;
        this.#table.delete(key);
        yield deadlineFrom(key);
      }
      if (this.#next > time) await this.#findFrom(time + 1);
    }
  }

  /** Returns everything that has expired at `time`, and changes nothing. */
  async *due(time: number): AsyncGenerator<Deadline> {
    const range = { start: sortable(Math.min(this.#next, time)), end: sortable(time + 1) };
    for await (const [key] of this.#table.range(range)) yield deadlineFrom(key);
  }

  /** Finds the first deadline at or after `time`. The search starts there because a database is slow to skip recently deleted records. */
  async #findFrom(time: number): Promise<void> {
    this.#next = Infinity;
    for await (const [key] of this.#table.range({ start: sortable(time) })) {
      this.#next = deadlineFrom(key).time;
      break;
    }
  }
}

function keyOf({ time, kind, id }: Deadline): string {
  return `${sortable(time)}/${kind}/${id}`;
}

function deadlineFrom(key: string): Deadline {
  const kindAt = TIME_DIGITS + 1;
  const kindEnd = key.indexOf("/", kindAt);
  return {
    time: Number(key.slice(0, TIME_DIGITS)),
    kind: key.slice(kindAt, kindEnd) as Deadline["kind"],
    id: key.slice(kindEnd + 1),
  };
}

function sortable(time: number): string {
  return String(time).padStart(TIME_DIGITS, "0");
}
