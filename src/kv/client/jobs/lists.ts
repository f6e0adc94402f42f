/** Reads lists of queues, jobs and dead letters, and deletes dead letters. Long lists are handled in parts, at different moments. */

import type { Calls } from "../../../client/calls.ts";
import type { CallOptions } from "../../../client/options.ts";
import type { DeadLetter, JobList, JobStatus, QueueStatus } from "../../protocol/jobs.ts";
import { ask, proposeCommand } from "../calls.ts";

/** Number of queues or jobs that are requested at a time. */
const PAGE = 1000;

/** The result of `KvQueue.deleteDeadLetters`. */
export interface KvDeletedDeadLetters {
  /** Number of dead letters that were deleted. */
  readonly deleted: number;
  /** Number of dead letters that remain, because they are sagas with steps that were not undone. */
  readonly kept: number;
}

/** Returns all queues in order of their names. */
export async function listQueues(calls: Calls): Promise<readonly QueueStatus[]> {
  const queues: QueueStatus[] = [];
  for (;;) {
    const query = { type: "queues", after: queues.at(-1)?.name, limit: PAGE } as const;
    const page = (await ask(calls, query)).answer.queues;
    queues.push(...page);
    if (page.length < PAGE) return queues;
  }
}

/** Returns all jobs of a queue except its dead letters, in order of their ids. */
export async function listJobs(calls: Calls, queue: string): Promise<JobList> {
  const jobs: JobStatus[] = [];
  for (;;) {
    const query = { type: "jobs", queue, after: jobs.at(-1)?.id, limit: PAGE } as const;
    const page = (await ask(calls, query)).answer;
    jobs.push(...page.jobs);
    if (page.jobs.length < PAGE) return { time: page.time, jobs };
  }
}

/** Returns all dead letters of a queue, the oldest first. */
export async function listDeadLetters(calls: Calls, queue: string): Promise<readonly DeadLetter[]> {
  const letters: DeadLetter[] = [];
  for (let after = 0; ;) {
    const query = { type: "dead-letters", queue, after, wait: false } as const;
    const page = (await ask(calls, query)).answer;
    if (page.letters.length === 0) return letters;
    letters.push(...page.letters);
    after = page.position;
  }
}

/** Deletes the dead letters that a queue has at the first command, in as many commands as necessary. `options` are for each of them. */
export async function deleteDeadLetters(
  calls: Calls,
  queue: string,
  withProgress: boolean,
  options?: CallOptions,
): Promise<KvDeletedDeadLetters> {
  let [deleted, kept, after] = [0, 0, 0];
  for (let until: number | undefined; until === undefined || after < until;) {
    const command = { type: "delete-dead-letters", queue, withProgress, after, until } as const;
    const part = await proposeCommand(calls, command, options, (result) => result);
    deleted += part.count;
    kept += part.kept;
    ({ after, until } = part);
  }
  return { deleted, kept };
}
