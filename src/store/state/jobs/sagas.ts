/** Records at which step a saga is, and why it is undone. The texts are replicated, so a change of them needs a new format version. */

import type { Job } from "./records.ts";

/** Notes the step that a running job executes or undoes. Each step has its own count of attempts. */
export function enterStep(job: Job, step: string | undefined): void {
  if (step === undefined || step === job.saga?.step) return;
  job.saga = { step, cause: job.saga?.cause };
  job.attempt = 1;
  job.sharedLosses &&= 0;
}

/** Notes why the steps of a job are undone: one has failed, or the job was cancelled. */
export function noteCause(job: Job, reason: string): void {
  if (job.saga === undefined) return;
  const { step } = job.saga;
  job.saga = { step, cause: `the saga stopped at the step "${step}": ${reason}` };
}

/** Returns the reason of the dead letter if the last attempt of a job has failed. */
export function reasonOfDeath({ saga }: Readonly<Job>, reason: string): string {
  if (saga === undefined) return reason;
  const failure = `the undo of the step "${saga.step}" failed: ${reason}`;
  return saga.cause === undefined ? failure : `${saga.cause}; then ${failure}`;
}
