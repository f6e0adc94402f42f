/** Views that show the keys of a module as they were at one log index. While a view is open, it keeps the former value of each key that changes. */

import { isStackOverflow, rejection } from "../../../raft/errors.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { RangeQuery } from "../../keys/protocol/keys.ts";
import { lengthOf, type StoredValue } from "../../protocol/values.ts";
import type { Keys } from "../../keys/state/keys.ts";
import type { OverdueCheck as Check } from "../../keys/member/overdue-reads.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import type { VersionedValue } from "../../protocol/results.ts";
import type { StoreBounds } from "../../protocol/bounds.ts";

/** Maximum length of the former keys and values of a view, in bytes or characters. */
const MAX_LENGTH = 16 * 2 ** 20;

/** Estimated memory in bytes that each view needs per kept key. The values are shared between views. */
const KEPT_KEY_LENGTH = 48;

/** Time in milliseconds for which reads may wait for the disk in one turn of the event loop. */
const SLOW_READS_MS = 50;

type OverdueCheck = Omit<Check, "now">;

interface Source {
  readonly table: Pick<Keys["table"], "get" | "range">;
  readonly releases: Pick<Keys["releases"], "marked">;
}

/** A key, its value, and the last migration that it has passed. */
type Entry = [key: string, value: StoredValue, migration: string | undefined];

/** Notices a slow disk, for which a read blocks its thread. */
export class ReadTimer {
  /** Number of reads that have ended after the time of their turn was used up, or have not ended normally. */
  slowReads = 0;
  readonly #clock: Clock;
  #waitedMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  time<Value>(read: () => Value): Value {
    const startedAt = this.#clock.now();
    // Counts the read as slow in advance, because a query's time limit can interrupt this function right after a very slow read.
    this.slowReads += 1;
    const value = read();
    this.slowReads -= 1;
    const ms = this.#clock.now() - startedAt;
    // Ignores reads from memory. Many of them can also add up to a long time, but that does not mean that the disk is slow.
    if (ms < 1) return value;
    if (this.#waitedMs === 0) this.#clock.defer(() => (this.#waitedMs = 0));
    if ((this.#waitedMs += ms) > SLOW_READS_MS) this.slowReads += 1;
    return value;
  }
}

export class Views {
  /** Number of calls of `open`. */
  opened = 0;
  readonly #keys: Source;
  /** The open views, oldest first, each with the value that `#keptLength` had when the view was opened. */
  readonly #open = new Map<View, number>();
  /** Total length of the keys and values that views have kept so far. */
  #keptLength = 0;
  readonly #bounds: StoreBounds;
  /** The last view of each module. Queries share it until a key changes. */
  readonly #latest = new Map<string, View>();

  constructor(keys: Source, bounds: StoreBounds) {
    this.#bounds = bounds;
    this.#keys = keys;
  }

  /** Opens a view of a module's keys. Must not be called while `apply` is running. The caller must close the view. A view with a `check` is not shared. */
  open(module: string, check?: OverdueCheck): View {
    let view = check ? undefined : this.#latest.get(module);
    if (view === undefined || !this.#open.has(view) || !view.isCurrent) {
      const created: View = new View(
        this.#keys,
        `${module}/`,
        () => this.#open.delete(created),
        check,
      );
      view = created;
      this.#open.set(view, this.#keptLength);
      if (check === undefined) this.#latest.set(module, view);
    }
    view.readers += 1;
    this.opened += 1;
    return view;
  }

  /** Saves the current value of a key in the views that need it. Must be called before the key is changed. */
  keep(key: string): void {
    if (this.#open.size === 0) return;
    const views = [...this.#open.keys()].filter((view) => view.needs(key));
    if (views.length === 0) return;
    const row = this.#keys.table.get(key);
    const length = key.length + lengthOf(row?.value ?? "");
    for (const view of views) view.keep(key, row, length);
    this.#keptLength += length + views.length * KEPT_KEY_LENGTH;
    for (const [view, start] of this.#open) {
      if (!atLimit("viewsLength", this.#keptLength - start > this.#bounds.viewsLength)) return;
      view.fail(
        rejection("RAFT_OVERLOADED", "too much has changed while many queries were running"),
      );
    }
  }

  /** Marks all open views as outdated. Must be called before the state is replaced. */
  outdate(): void {
    for (const view of this.#open.keys()) view.isOutdated = true;
    this.#open.clear();
  }
}

export class View {
  readers = 0;
  /** Whether the state was replaced while the view was open. If so, all data read from the view must be discarded. */
  isOutdated = false;
  /** The error that made the view fail. It is kept here because a query could catch the error and return a wrong answer. */
  failure: { readonly error: unknown } | undefined;
  readonly #keys: Source;
  readonly #prefix: string;
  readonly #onEnd: () => void;
  readonly #former = new Map<string, VersionedValue | undefined>();
  #length = 0;
  readonly #check: OverdueCheck | undefined;
  /** The keys in `#former` that were overdue. */
  readonly #overdue = new Set<string>();

  constructor(keys: Source, prefix: string, onEnd: () => void, check?: OverdueCheck) {
    this.#check = check;
    this.#keys = keys;
    this.#prefix = prefix;
    this.#onEnd = onEnd;
  }

  get isCurrent(): boolean {
    return this.#former.size === 0 && this.failure === undefined;
  }

  get(key: string): StoredValue | undefined {
    return this.row(key)?.value;
  }

  /** Like `get`, with the log index and the last migration of the row. */
  row(key: string, isScan = false): VersionedValue | undefined {
    if (this.failure !== undefined) throw this.failure.error;
    try {
      this.#onRead(key);
      const row = this.#former.has(key) ? this.#former.get(key) : this.#keys.table.get(key, isScan);
      return this.#keys.releases.marked(key, row);
    } catch (error) {
      if (!isStackOverflow(error)) this.failure ??= { error };
      throw error;
    }
  }

  /**
   * Reads a range of keys, and calls `take` with each value and key. If `take` throws, the read stops. It also stops early after values of
   * about `maxLength`.
   */
  async range(
    { start, end, limit: most, reverse }: RangeQuery,
    take: (value: StoredValue, key: string) => void,
    maxLength = Infinity,
  ): Promise<{ readonly entries: readonly Entry[]; readonly more: boolean }> {
    const found: Entry[] = [];
    let [limit, length, more, isTaking] = [most, 0, false, false];
    try {
      const range = { start, end, reverse, expected: limit + 1 };
      for await (const [key, row] of this.#keys.table.range(range)) {
        const { value, migration } = this.#keys.releases.marked(key, row);
        if (this.#former.size > 0 && this.#former.has(key)) continue;
        if ((more = found.length === limit)) break;
        this.#onRead(key);
        isTaking = true;
        take(value, key);
        isTaking = false;
        found.push([key, value, migration]);
        if ((length += lengthOf(value)) > maxLength) limit = found.length;
      }
    } catch (error) {
      // An error of `take` concerns only one of the queries that share this view.
      if (!isTaking && !isStackOverflow(error)) this.failure ??= { error };
      throw error;
    }
    if (this.failure !== undefined) throw this.failure.error;
    if (this.#former.size === 0) return { entries: found, more };
    const taken = new Set(found.map(([key]) => key));
    const former: Entry[] = [];
    for (const [key, row] of this.#former) {
      const isInRange = key >= (start ?? "") && (end === undefined || key < end);
      if (row !== undefined && isInRange && !taken.has(key))
        former.push([key, row.value, this.#keys.releases.marked(key, row).migration]);
    }
    const order = reverse ? -1 : 1;
    const entries = [...found, ...former]
      .toSorted(([left], [right]) => (left < right ? -order : order))
      .slice(0, limit);
    for (const [key] of entries) if (!taken.has(key)) this.#onRead(key);
    for (const [key, value] of entries) if (!taken.has(key)) take(value, key);
    return { entries, more: more || found.length + former.length > limit };
  }

  #onRead(key: string): void {
    if (this.#overdue.has(key) || this.#check?.isOverdue(key)) this.#check?.found.add(key);
  }

  /** Returns whether the view must keep the value of this key before it changes. */
  needs(key: string): boolean {
    return key.startsWith(this.#prefix) && !this.#former.has(key);
  }

  /** Saves the former value of a key. `length` is the total length of the key and the value. */
  keep(key: string, row: VersionedValue | undefined, length: number): void {
    this.#former.set(key, row);
    if (this.#check?.isOverdue(key)) this.#overdue.add(key);
    this.#length += length;
    if (this.#length > MAX_LENGTH)
      this.fail(new Error("more than 16 MiB have changed while it was running"));
  }

  /** Ends the view, and frees its memory. */
  fail(error: Error): void {
    this.failure ??= { error };
    this.#former.clear();
    this.#overdue.clear();
    this.#onEnd();
  }

  close(): void {
    this.readers -= 1;
    if (this.readers === 0) this.#onEnd();
  }
}
