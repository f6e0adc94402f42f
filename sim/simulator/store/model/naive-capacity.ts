/** The part of the model of queues that has the limits for waiting jobs and dead letters. */

import { compareText } from "../../../../src/raft/codec/text.ts";
import type { QueueCapacity } from "../../../../src/store/jobs/protocol/jobs.ts";
import type { Bare } from "../../../../src/store/protocol/results.ts";

interface Job {
  readonly queue: string;
  readonly group: string | undefined;
  readonly state: string;
  turn: number;
}

interface Queue {
  readonly name: string;
  readonly settings: Partial<QueueCapacity>;
  stopped: readonly string[];
}

/** The parts of `NaiveJobs` that the limits use. */
interface Model {
  readonly queues: readonly Queue[];
  readonly jobs: readonly Job[];
  letters(queue: string): readonly Job[];
  nextOrder(): number;
}

/** If a queue is full, returns the result for a further job. */
export function refusalBy(model: Model, name: string, extra = 0): Bare<"full"> | undefined {
  const { maxWaiting } = model.queues.find((queue) => queue.name === name)?.settings ?? {};
  const jobs = model.jobs.filter((job) => job.queue === name);
  const waiting = jobs.filter(({ state }) => state !== "running" && state !== "dead").length;
  if (waiting < (maxWaiting ?? 100_000) + extra) return undefined;
  return { status: "full", previous: undefined, ...(maxWaiting !== undefined && { maxWaiting }) };
}

/** Must be called after each change of the dead letters of a queue or of their limit. A group that continues gets the last turn. */
export function stopGroups(model: Model, name: string): void {
  const queue = model.queues.find((each) => each.name === name);
  if (queue === undefined) return;
  const { maxDeadLetters = 1_000 } = queue.settings;
  const groups = model.letters(name).map(({ group = "" }) => group);
  const isStopped = (group: string) =>
    groups.filter((each) => each === group).length >= maxDeadLetters;
  for (const group of queue.stopped.filter((each) => !isStopped(each))) {
    const turn = model.nextOrder();
    for (const job of model.jobs)
      if (job.queue === name && (job.group ?? "") === group) job.turn = turn;
  }
  queue.stopped = [...new Set(groups)].filter(isStopped).toSorted(compareText);
}
