/** The limits for the waiting jobs and the dead letters of queues. A group that has too many dead letters stops only itself. */

import type { StoreCommand } from "../../protocol/commands.ts";
import type { QueueCapacity } from "../protocol/jobs.ts";
import { FULL } from "../../protocol/results.ts";
import type { Deadlines } from "../../state/deadlines.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import { ReadyJobs } from "./ready.ts";
import { backlogOf, capacityOf, keyOfJob, type JobRecords, type Queue } from "./records.ts";

type Changes = Pick<StoreCommand<"configure-queue">, keyof QueueCapacity>;

/** Maximum number of groups in one step of a check, and the time in milliseconds between two steps. Both must be the same on all members. */
const MAX_STEP_GROUPS = 500;
const REST_MS = 20;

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
  readonly #wakeUps: Deadlines;

  constructor(tables: UndoableTables, records: JobRecords, wakeUps: Deadlines) {
    this.#wakeUps = wakeUps;
    this.#tables = tables;
    this.#records = records;
    this.#ready = new ReadyJobs(records);
  }

  /** Changes the given limits of a queue. `null` selects the default. Has no effect if the queue does not exist. */
  change(name: string, changes: Changes): void {
    const queue = this.#records.queues.open(name);
    if (queue === undefined) return;
    const before = capacityOf(queue);
    for (const [limit, value] of Object.entries(changes))
      if (value !== undefined) queue.capacity = { ...queue.capacity, [limit]: value ?? undefined };
    const { maxDeadLetters } = capacityOf(queue);
    const mayStop = maxDeadLetters < before.maxDeadLetters && queue.dead >= maxDeadLetters;
    const mayResume = maxDeadLetters > before.maxDeadLetters && (queue.stoppedGroups ?? 0) > 0;
    if (mayStop || mayResume) queue.groupCheck = { start: "", dueAt: 0 };
  }

  /** Compares the next groups with a new `maxDeadLetters`. The caller must not hold a draft. */
  async checkGroups(name: string, start: string, time: number): Promise<void> {
    const { queues, deadGroups } = this.#records;
    const { maxDeadLetters } = capacityOf(queues.read(name));
    const range = { start: keyOfJob(name, start), end: `${name}\x01` };
    let count = 0;
    for await (const [key, { dead, isStopped }] of deadGroups.range(range)) {
      const group = key.slice(keyOfJob(name, "").length);
      if ((count += 1) > MAX_STEP_GROUPS) {
        queues.linked(name).groupCheck = { start: group, dueAt: time + REST_MS };
        return this.#wakeUps.set({ time: time + REST_MS, id: name });
      }
      if (isStopped === dead >= maxDeadLetters) continue;
      this.countDead(queues.linked(name), group || undefined, 0);
      await this.#tables.makeRoom();
    }
    queues.linked(name).groupCheck = undefined;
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
