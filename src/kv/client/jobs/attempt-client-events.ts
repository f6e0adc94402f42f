/** Reports what happens to jobs on the diagnostics channel `quorate:job`. */

import { channel } from "node:diagnostics_channel";

/** A message of the channel. Each attempt has one with the type `"started"`, and one of another type when it has ended. */
export interface KvJobEvent {
  readonly type:
    | "started"
    /** The handler has returned, and its writes have taken effect. */
    | "done"
    /** The attempt has failed. The job runs again, or the steps of the saga are undone. */
    | "failed"
    /**
     * The worker has stopped, or has lost the job before the members confirmed its end. The job runs again, unless its end had reached them.
     */
    | "lost"
    /** All steps of the saga were undone. */
    | "undone"
    /** The job is a dead letter now. */
    | "dead";
  readonly queue: string;
  /** The id of the job. */
  readonly id: string;
  /** Number of the attempt, starting at 1. */
  readonly attempt: number;
  /** The value that the handler has returned. */
  readonly value?: unknown;
  /** The error that the handler has thrown. */
  readonly error?: unknown;
  /** Says why the attempt has failed or was lost. */
  readonly reason?: string | undefined;
}

const events = channel("quorate:job");

export function reportJob(event: KvJobEvent): void {
  if (events.hasSubscribers) events.publish(event);
}
