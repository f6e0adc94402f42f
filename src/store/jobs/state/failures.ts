/** The last failed attempts of a job. */

import { MAX_FAILURES, type JobStatus } from "../protocol/jobs.ts";
import type { Job } from "./records.ts";

/** Records that the present attempt has failed, at a cluster time. Only the last failure keeps its stack. */
export function recordFailure(job: Job, reason: string, time: number): void {
  const earlier = (job.failures ?? [])
    .slice(1 - MAX_FAILURES)
    .map((each) => ({ time: each.time, reason: each.reason }));
  const { stack } = job;
  if (stack !== undefined) job.stack = undefined;
  job.failures = [...earlier, { time, reason, ...(stack === undefined ? {} : { stack }) }];
}

/** Returns the total length of the texts in the failures of a job. */
export function lengthOfFailures({ failures = [] }: Pick<JobStatus, "failures">): number {
  return failures.reduce((sum, { reason, stack = "" }) => sum + reason.length + stack.length, 0);
}
