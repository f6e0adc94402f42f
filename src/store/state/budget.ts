/**
 * Limits how many due things may end between two ticks. It is replicated, so all members do the same work in each entry.
 *
 * A limit per entry would not be enough: a thousand waiting calls would each do that much work. A limit per millisecond would be too high
 * for a slow host. But the leader sends the next tick only when it has applied the last one, so a call waits for about one budget.
 */

import type { StateTable } from "../../raft/interfaces/tables.ts";
import { atLimit } from "../../raft/util/bounds.ts";
import { plainCodec } from "./record-codecs.ts";
import type { UndoableTables } from "./undoable-tables.ts";

/**
 * A kind of work. Each has the whole budget, so that a million keys delay no job and no lease. The rows of a table with a count have their
 * own chore, named after the prefix of the table.
 */
export type Chore =
  | "leases"
  | `lease-${"key" | "lock" | "worker"}s`
  | "jobs"
  | "queues"
  | "finished"
  | "ids"
  | `keys/${string}`;

/** A cluster time, and the wall time of the same moment. A time that is unknown is -1. */
export type Times = Readonly<Record<"time" | "wallTime", number>>;

interface Spending {
  readonly limit: number;
  readonly spent: Readonly<Partial<Record<Chore, number>>>;
  /** The cluster time of the last command. Only set while a chore is behind. */
  readonly behindAt?: number;
  readonly jobsUntil?: Times;
}

/** Key of the only record. */
const KEY = "spending";

export class Budget {
  /** Number of keys, jobs and leases that have got a deadline since this member has started. No result depends on it. */
  added = 0;
  /** Number of ticks since this member has started. No result depends on it. */
  ticks = 0;
  readonly #table: StateTable<Spending>;
  readonly #unspent: Spending;
  #now: Spending;

  constructor(tables: UndoableTables) {
    this.#table = tables.table("budget", plainCodec());
    this.#now = this.#unspent = { limit: tables.bounds.duePerTick, spent: {} };
  }

  /** Must be called after the tables were opened or restored. */
  load(): void {
    this.#now = this.#table.get(KEY) ?? this.#unspent;
  }

  /** The cluster time of the last command if a chore is behind. Otherwise everything has ended that was due at that command. */
  get behindAt(): number | undefined {
    return this.#now.behindAt;
  }

  /** The last known times while jobs are overdue. They keep jobs waking in order until a new leader has learned the wall time. */
  get jobsUntil(): Times | undefined {
    return this.#now.jobsUntil;
  }

  set jobsUntil(jobsUntil: Times | undefined) {
    const { jobsUntil: former, ...rest } = this.#now;
    if (jobsUntil !== former) this.#save({ ...rest, ...(jobsUntil && { jobsUntil }) });
  }

  /** Number of chores that have spent more than half of their budget. */
  get busyChores(): number {
    return Object.values(this.#now.spent).filter((spent = 0) => 2 * spent > this.#now.limit).length;
  }

  leftFor(chore: Chore): number {
    return this.#now.limit - (this.#now.spent[chore] ?? 0);
  }

  /** Returns whether a chore has spent its budget, so that some of its things may be overdue. */
  isBehind(chore: Chore): boolean {
    return this.leftFor(chore) <= 0;
  }

  spend(chore: Chore, count: number, time: number): void {
    const spent = { ...this.#now.spent, [chore]: (this.#now.spent[chore] ?? 0) + count };
    const isSpent = atLimit("duePerTick", count >= this.leftFor(chore));
    this.#save({ ...this.#now, spent, ...(isSpent && { behindAt: time }) });
  }

  renew(limit: number = this.#unspent.limit): void {
    this.ticks += 1;
    const { jobsUntil } = this;
    this.#save({ limit, spent: {}, ...(jobsUntil && { jobsUntil }) });
  }

  /** Must be called for each command. */
  onTime(time: number): void {
    if (time > (this.behindAt ?? Infinity)) this.#save({ ...this.#now, behindAt: time });
  }

  #save(spending: Spending): void {
    this.#table.set(KEY, (this.#now = spending));
  }
}
