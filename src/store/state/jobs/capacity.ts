/** The limits for the waiting jobs and the dead letters of queues. A group that has too many dead letters stops only itself. */

import type { StoreCommand } from "../../protocol/commands.ts";
import type { QueueCapacity } from "../../protocol/jobs.ts";
import { FULL } from "../../protocol/results.ts";
import type { UndoableTables } from "../undoable-tables.ts";
import { ReadyJobs } from "./ready.ts";
import { backlogOf, capacityOf, keyOfJob } from "./records.ts";
import type { JobRecords, Queue } from "./records.ts";

type Changes = Pick<StoreCommand<"configure-queue">, keyof QueueCapacity>;

/** The changes that select all defaults. */
export const DEFAULT_CAPACITY: Changes = {
  maxWaiting: null,
  maxDeadLetters: null,
  maxTotalDeadLetters: null,
};

/** Returns the result "full" if the queue cannot take another job, and otherwise `undefined`. `extra` raises its limit. */
export function refusalBy(queue: Readonly<Queue> | undefined, extra = 0): typeof FULL | undefined {
  if (queue === undefined || backlogOf(queue) < capacityOf(queue).maxWaiting + extra)
    return undefined;
  const maxWaiting = queue.capacity.maxWaiting;
  return maxWaiting === undefined ? FULL : Object.assign({ maxWaiting }, FULL);
}

export class Capacities {
  readonly #tables: UndoableTables;
  readonly #records: JobRecords;
  readonly #ready: ReadyJobs;

  constructor(tables: UndoableTables, records: JobRecords) {
    this.#tables = tables;
    this.#records = records;
    this.#ready = new ReadyJobs(records);
  }

  /**
   * Changes the given limits of a queue. `null` selects the default. Has no effect if the queue does not exist.
   * The caller must not hold a draft.
   */
  change(name: string, changes: Changes): Promise<void> | undefined {
    const queue = this.#records.queues.open(name);
    if (queue === undefined) return;
    const before = capacityOf(queue);
    for (const [limit, value] of Object.entries(changes))
      if (value !== undefined) queue.capacity = { ...queue.capacity, [limit]: value ?? undefined };
    const { maxDeadLetters } = capacityOf(queue);
    const mayStop = maxDeadLetters < before.maxDeadLetters && queue.dead >= maxDeadLetters;
    const mayResume = maxDeadLetters > before.maxDeadLetters && (queue.stoppedGroups ?? 0) > 0;
    if (mayStop || mayResume) return this.#checkGroups(name, maxDeadLetters);
  }

  async #checkGroups(name: string, maxDeadLetters: number): Promise<void> {
    const { queues, deadGroups } = this.#records;
    const start = keyOfJob(name, "");
    for await (const [key, { dead, isStopped }] of deadGroups.range({
      start,
      end: `${name}\x01`,
    })) {
      if (isStopped === dead >= maxDeadLetters) continue;
      this.countDead(queues.linked(name), key.slice(start.length) || undefined, 0);
      await this.#tables.makeRoom();
    }
  }

  /** Adds `added` to a group's number of dead letters. Stops the group at its limit, and resumes it below the limit. */
  countDead(queue: Queue, group: string | undefined, added: number): void {
    const { deadGroups } = this.#records;
    const key = keyOfJob(queue.name, group ?? "");
    const before = deadGroups.get(key) ?? { dead: 0, isStopped: false };
    const dead = before.dead + added;
    const isStopped = dead >= capacityOf(queue).maxDeadLetters;
    if (dead === 0) deadGroups.delete(key);
    else deadGroups.set(key, { dead, isStopped });
    if (isStopped === before.isStopped) return;
    queue.stoppedGroups = (queue.stoppedGroups ?? 0) + (isStopped ? 1 : -1);
    this.#ready.setStopped(queue, group, isStopped);
  }
}
