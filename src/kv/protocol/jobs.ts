/** The commands for queues and workers, and their results. */

import { integer, optional, trueOrFalse } from "../../util/check-options.ts";
import { arrayOf, variants } from "../../util/typed-rules.ts";
import type { Fields, Variant } from "../../util/typed-rules.ts";
import { command, resultOf } from "./declarations.ts";
import type { CommandIn } from "./declarations.ts";
import { dataRule, jobIdRule, MAX_DELAY_MS, queueRule } from "./job-operations.ts";
import { leaseRequest } from "./leases.ts";
import type { Bare } from "./results.ts";
import { adviceForAll, excessOf, operationList } from "./transactions.ts";
import type { TransactionOperation } from "./transactions.ts";
import { textUpTo } from "./values.ts";

/** Maximum number of jobs that a worker runs at a time, and so of the ends in one `finish`. */
export const MAX_CONCURRENCY = 1_000;

/** Maximum length of a reason in UTF-16 code units. The client cuts longer ones. */
export const MAX_REASON_LENGTH = 1_000;

/** The rules of the settings of a queue. */
export const settingsRules = {
  /** Number of failed attempts after which a job becomes a dead letter. */
  maxAttempts: integer(1, 1_000),
  /** The back-off in milliseconds after the first failed attempt. It doubles with each further one, up to `maxMs`. */
  baseMs: integer(1, MAX_DELAY_MS),
  maxMs: integer(1, MAX_DELAY_MS),
  /** Maximum number of jobs that run at the same time. */
  maxRunning: integer(1, 10_000),
  /** Maximum number of jobs that start within a second. By default, there is no maximum. */
  maxPerSecond: optional(integer(1)),
  /** Time in milliseconds after which the worker ends an attempt. By default, there is no limit. */
  timeoutMs: optional(integer(1, MAX_DELAY_MS)),
};

/** The settings of a queue. */
export type QueueSettings = Fields<typeof settingsRules>;

/** The settings of a queue that was never configured. */
export const DEFAULT_SETTINGS: QueueSettings = Object.freeze({
  maxAttempts: 5,
  baseMs: 1_000,
  maxMs: 3_600_000,
  maxRunning: 100,
  maxPerSecond: undefined,
  timeoutMs: undefined,
});

/** The number of a claim. If the worker does not have it any more, its end has no effect. */
const claim = integer(1);
const reason = textUpTo(MAX_REASON_LENGTH);

const endTypes = {
  /** The handler has returned. The operations take effect together with the end. If one is refused, the attempt has failed. */
  done: { claim, operations: operationList },
  /** The attempt has failed. The job runs again, unless it has had too many attempts. */
  failed: { claim, reason },
  /** The job becomes a dead letter. If it has recorded progress, it is undone before, unless the end is final. */
  dead: { claim, reason, isFinal: trueOrFalse },
  /** The progress of the job was undone. The job has ended. */
  undone: { claim },
  /** The job runs again, and the attempt does not count. */
  returned: { claim },
};

const endList = arrayOf(variants(endTypes), MAX_CONCURRENCY);

/** The end of a claimed job. */
export type JobEnd = Variant<typeof endTypes>;

export const jobCommands = {
  /** Replaces the settings of a queue. */
  "configure-queue": command({
    fields: { queue: queueRule, ...settingsRules },
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "use-reserve",
  }),
  /** Stops a queue from starting jobs, or lets it continue. */
  "pause-queue": command({
    fields: { queue: queueRule, isPaused: trueOrFalse },
    result: resultOf<Bare<"ok" | "not-found">>(),
    whenDiskIsFull: "accept",
  }),
  /**
   * Registers a worker. It gets jobs of the queue as long as fewer than `concurrency` are claimed by it. If the worker exists, only
   * its `concurrency` changes; with 0, it gets no more jobs. The status is "lost" if the lease has ended, "refused" if the number
   * was used before, also for another queue, or "overloaded" if too much belongs to the lease.
   */
  work: command({
    fields: { ...leaseRequest, queue: queueRule, concurrency: integer(0, MAX_CONCURRENCY) },
    result: resultOf<Bare<"ok" | "lost" | "refused" | "overloaded">>(),
    whenDiskIsFull: "accept",
  }),
  /** Saves the progress of a claimed job: a text that the next attempt gets. */
  record: command({
    fields: { ...leaseRequest, claim, progress: dataRule },
    result: resultOf<Bare<"ok" | "lost">>(),
    whenDiskIsFull: "use-reserve",
  }),
  /** Ends jobs of a worker, in this order, with at most 1,024 operations together. The result has a status for each. */
  finish: command({
    fields: { ...leaseRequest, ends: endList },
    problem: ({ ends }) => excessOf(writesOf(ends).length),
    result: resultOf<{ readonly status: "finished"; readonly ends: readonly EndResult[] }>(),
    // Work that has begun goes on, so that queues can become empty.
    whenDiskIsFull: ({ ends }) =>
      adviceForAll(writesOf(ends)) === "accept" ? "accept" : "use-reserve",
  }),
  /** Removes a worker. Its jobs run elsewhere, and the attempt does not count. A `work` that arrives later is refused. */
  leave: command({
    fields: leaseRequest,
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
  /** Runs the dead letters with this id again, or all of them, except for those whose id another job uses. The result is their number. */
  redrive: command({
    fields: { queue: queueRule, id: optional(jobIdRule) },
    result: resultOf<{ readonly status: "redriven"; readonly count: number }>(),
    whenDiskIsFull: "accept",
  }),
  /** Deletes the jobs and dead letters with an id. */
  "delete-job": command({
    fields: { queue: queueRule, id: jobIdRule },
    result: resultOf<Bare<"ok" | "not-found">>(),
    whenDiskIsFull: "accept",
  }),
  /**
   * Deletes the oldest dead letters after a position. Each command handles at most 1,000. The result says how to continue. Other jobs with
   * the same ids remain.
   */
  "delete-dead-letters": command({
    fields: {
      queue: queueRule,
      /** Whether to delete dead letters with progress, too. It is not undone then. */
      withProgress: trueOrFalse,
      /** The value of `after` in the result of the previous command, or 0. */
      after: integer(0),
      /** The value of `until` in that result. Default: the position of the latest dead letter. */
      until: optional(integer(0)),
    },
    result: resultOf<Deletion>(),
    whenDiskIsFull: "accept",
  }),
  /** Subscribes a queue to a topic, or ends the subscription. The status is "full" if 100 queues are subscribed. */
  subscribe: command({
    fields: { topic: queueRule, queue: queueRule, isSubscribed: trueOrFalse },
    result: resultOf<Bare<"ok" | "full">>(),
    whenDiskIsFull: ({ isSubscribed }) => (isSubscribed ? "use-reserve" : "accept"),
  }),
};

export type JobCommand = CommandIn<typeof jobCommands>;

/** Identifies a worker. */
export type WorkerId = Fields<typeof leaseRequest>;

/** The result of one end in a `finish`. */
export type EndResult =
  /** "lost": the worker did not have this claim any more, so nothing has changed. */
  | { readonly status: "ok" | "lost" }
  /** The job was done, but one of its operations was refused. Only the failed attempt has taken effect. */
  | { readonly status: "refused"; readonly reason: string };

/** The result of a deletion of dead letters. If `after` is lower than `until`, there may be more of them. */
export interface Deletion {
  readonly status: "deleted";
  readonly count: number;
  /** Number of dead letters that remain because they have progress. */
  readonly kept: number;
  readonly after: number;
  readonly until: number;
}

/** Returns the operations of all jobs that are done. */
export function writesOf(ends: readonly JobEnd[]): readonly TransactionOperation[] {
  return ends.flatMap((end) => (end.type === "done" ? end.operations : []));
}
