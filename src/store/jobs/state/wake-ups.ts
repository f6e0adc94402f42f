/**
 * Wakes the queues that no command names. A queue can wait for a time, or for the next event that concerns all queues, such as the end of a
 * pause or a new release. Thousands can wait for the same one, so they wake in steps: one at once, and one with each further tick.
 */

import type { StateTable } from "../../../raft/interfaces/tables.ts";
import type { Agenda } from "../../state/agenda.ts";
import type { Budget } from "../../state/budget.ts";
import { Deadlines } from "../../state/deadlines.ts";
import { plainCodec } from "../../state/record-codecs.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import type { JobRecords, Queue } from "./records.ts";

/** A step wakes queues until it has this cost. Each job that may start costs 1. The value must be the same on all members. */
const MAX_STEP_COST = 2000;
const QUEUE_COST = 8;

/** Key of the only record. */
const KEY = "count";

export class WakeUps {
  /** The cluster times for which queues wait. */
  readonly deadlines: Deadlines;
  /** The queues that wait for an event. The `time` of each deadline is the number of that event. */
  readonly #listeners: Deadlines;
  readonly #events: StateTable<number>;
  readonly #records: JobRecords;
  readonly #budget: Budget;
  readonly #touched: Agenda;
  #eventCount = 0;

  constructor(tables: UndoableTables, records: JobRecords, budget: Budget, touched: Agenda) {
    this.deadlines = Deadlines.in(tables, "queue-wake-ups");
    this.#listeners = Deadlines.in(tables, "queue-listeners");
    this.#events = tables.table("queue-events", plainCodec());
    this.#records = records;
    this.#budget = budget;
    this.#touched = touched;
  }

  /** Must be called after the tables were opened or restored. */
  async load(): Promise<void> {
    this.#eventCount = this.#events.get(KEY) ?? 0;
    await this.deadlines.load();
    await this.#listeners.load();
  }

  /** Must be called for each queue that has started all jobs that it can. `queue` is `undefined` if it was removed. */
  onIdle(id: string, queue: Readonly<Queue> | undefined): void {
    const time = this.#eventCount + 1;
    if (queue === undefined) this.#listeners.delete({ time, id });
    else if (
      this.#records.areAllPaused ||
      queue.parked > 0 ||
      queue.hold !== undefined ||
      queue.crews?.[1]
    )
      this.#listeners.set({ time, id });
  }

  onEvent(time: number): Promise<void> {
    this.#events.set(KEY, (this.#eventCount += 1));
    return this.wakeDue(time);
  }

  /** Does one step for each list, so that neither can starve the other. The caller must then assign jobs. */
  async wakeDue(time: number): Promise<void> {
    if (this.#budget.isBehind("queues")) return;
    const cost = Math.max(
      await this.#step(this.deadlines, time),
      await this.#step(this.#listeners, this.#eventCount),
    );
    if (cost >= MAX_STEP_COST) this.#budget.spend("queues", this.#budget.leftFor("queues"), time);
  }

  async #step(list: Deadlines, now: number): Promise<number> {
    if (now < list.next) return 0;
    let cost = 0;
    for (const due of await list.takeDue(now, MAX_STEP_COST / QUEUE_COST))
      if (cost >= MAX_STEP_COST) list.putBack(due);
      else {
        list.delete(due);
        this.#touched.add(due.id);
        cost += QUEUE_COST + workIn(this.#records.queues.get(due.id));
      }
    return cost;
  }
}

/** Returns an upper bound for the number of jobs and groups that a queue handles when it wakes. */
function workIn(queue: Readonly<Queue> | undefined): number {
  if (queue === undefined) return 0;
  const { waiting, parked, running, maxRunning, rateLimit, groupCheck, dead } = queue;
  const starts = Math.min(waiting, Math.max(0, maxRunning - running), rateLimit?.max ?? Infinity);
  return starts + parked + (groupCheck === undefined ? 0 : dead);
}
