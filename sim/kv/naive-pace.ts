/** The part of the model of queues that decides which job starts next, and when. */

import { PRIORITIES } from "../../src/kv/protocol/job-operations.ts";
import type { JobPriority } from "../../src/kv/protocol/job-operations.ts";

/** The properties of a job that decide its place. */
interface Placed {
  readonly queue: string;
  readonly state: string;
  readonly priority: JobPriority;
  readonly group: string | undefined;
  readonly turn: number;
  readonly order: number;
}

/** Returns the ready jobs with the queue, the priority and the group of a job. */
export function laneOf<Job extends Placed>(
  jobs: readonly Job[],
  { queue, priority, group }: Job,
): readonly Job[] {
  return jobs
    .filter((job) => job.state === "ready" && job.queue === queue)
    .filter((job) => job.priority === priority && job.group === group);
}

/** Returns the job that a queue starts next. */
export function nextJob<Job extends Placed>(
  jobs: readonly Job[],
  queue: { readonly name: string; readonly starts: readonly number[] },
): Job | undefined {
  const ready = jobs
    .filter((job) => job.queue === queue.name && job.state === "ready")
    .toSorted((left, right) => left.turn - right.turn || left.order - right.order);
  const next = PRIORITIES.flatMap((each) => ready.find(({ priority }) => priority === each) ?? []);
  if (queue.starts.length % 8 !== 7) return next[0];
  return next.toSorted((left, right) => left.order - right.order)[0];
}
