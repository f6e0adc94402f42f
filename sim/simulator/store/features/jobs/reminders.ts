/**
 * Reminders are jobs with `replace`, whose keys all programs use again and again, each time with other data and another time. Some become dead
 * letters. `last-replace-wins`: the data of the last `enqueue` of a key runs last or is a dead letter, and no job runs before its time. The check
 * compares the commands in the log with the writes of the handlers, and does not know the rules of queues.
 */

import type { LogIndex } from "../../../../../src/core/types.ts";
import type { JobHandler } from "../../../../../src/store/jobs/client/attempt.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import type { Ghost } from "../../../safety/ghost.ts";
import type { Rng } from "../../../util/random.ts";
import { partsOf } from "../../model/decoded-commands.ts";
import { indexIn } from "../../checks/exactly-once.ts";
import type { MachineChecks } from "../../checks/machine-checks.ts";
import type { Process } from "../../clients/process.ts";
import { QUEUE, queueOf, type JobData } from "./queue.ts";

const KEYS: readonly string[] = ["reminder-0", "reminder-1"];

/** An `enqueue` that has taken effect. */
interface Order {
  readonly index: LogIndex;
  readonly data: string;
  /** Cluster time in milliseconds before which the job must not run. */
  readonly dueAt: number;
}

export function isReminder(key = ""): boolean {
  return KEYS.includes(key);
}

/** The key that has the data of the last job with this job key that was done. */
function lastRunOf(key = ""): string {
  return `reminded/${key}`;
}

/** Adds a few reminders, until `signal` aborts. Never rejects. */
export async function remind(process: Process, signal: AbortSignal): Promise<void> {
  const { clock, rng } = process;
  const queue = queueOf(process);
  const key = rng.pick(KEYS);
  const options = { signal, timeoutMs: 2000 };
  for (let turns = 5; turns > 0 && !signal.aborted; turns -= 1) {
    const data = { isPoison: false, key, version: rng.below(2 ** 30) };
    const delayMs = rng.pick([0, 0, 300, 1500]);
    const job = {
      key,
      replace: true,
      maxAttempts: 1,
      priority: "high",
      delayMs,
      ...options,
    } as const;
    await queue.enqueue(data, job).catch(() => undefined);
    await pause(clock, rng.below(600), signal);
  }
}

export function reminderHandler(rng: Rng): JobHandler<JobData> {
  return (job, tx) => {
    if (rng.chance(400_000)) throw new Error("the reminder fails");
    tx.put(lastRunOf(job.data.key), JSON.stringify(job.data));
  };
}

/** Must be called at rest. */
export function checkReminders(ghost: Ghost, machines: MachineChecks): void {
  for (const key of KEYS) {
    const problem = problemOf(key, ghost, machines);
    if (problem !== undefined)
      ghost.report("last-replace-wins", `the job with the key ${key} ${problem}`, undefined);
  }
}

function problemOf(key: string, { golden }: Ghost, machines: MachineChecks): string | undefined {
  const { store, lastIndex } = machines.model;
  const orders: Order[] = [];
  let done: Order | undefined;
  for (let index = 1; index <= lastIndex; index += 1) {
    const command = partsOf(machines.readings.at(index)?.command).find(
      (part) => part.type === "enqueue" && part.queue === QUEUE && part.key === key,
    );
    const entry = golden.at(index)?.entry;
    const time = entry?.kind === "command" ? entry.time : 0;
    if (command?.type === "enqueue" && indexIn(machines.resultAt(index)) === index)
      orders.push({ index, data: command.data, dueAt: time + (command.delayMs ?? 0) });
    const written = store.at(lastRunOf(key), index);
    if (written?.modifiedIndex !== index) continue;
    const order = orders.find(({ data }) => data === written.value);
    if (order === undefined) return `is done at index ${index} with data that was never added`;
    const text = `of index ${order.index} is done at index ${index}`;
    if (time < order.dueAt) return `${text}, ${order.dueAt - time} ms before its time`;
    if (done !== undefined && order.index <= done.index)
      return `${text}, after that of index ${done.index}`;
    done = order;
  }
  const last = orders.at(-1);
  const isDead = store.jobs.letters(QUEUE).some(({ data }) => data === last?.data);
  return last === done || isDead
    ? undefined
    : `of index ${last?.index} is neither done nor a dead letter`;
}
