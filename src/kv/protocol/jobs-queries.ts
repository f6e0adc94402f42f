/** The queries for jobs, and their answers. */

import { integer, optional, trueOrFalse } from "../../util/check-options.ts";
import type { Variant } from "../../util/typed-rules.ts";
import { jobIdRule, queueRule } from "./job-operations.ts";
import type { JobPriority } from "./job-operations.ts";
import type { QueueSettings } from "./jobs.ts";
import { leaseRequest } from "./leases.ts";
import type { ScheduleStatus } from "./schedules.ts";

/** Maximum number of items in the answer. */
const limit = integer(1, 1_000);

export const jobQueries = {
  /**
   * Asks for the jobs that a worker has claimed after the highest claim that it knows, or 0. If there are none, the answer waits for the
   * next one.
   */
  worker: { ...leaseRequest, after: integer(0) },
  /** Asks for the dead letters of a queue, beginning after a position. */
  "dead-letters": {
    queue: queueRule,
    /** The `position` of the previous answer, or 0. */
    after: integer(0),
    /** Whether the answer waits for the next dead letter if there are none. */
    wait: trueOrFalse,
  },
  /** Asks for the queues after a name, in order of their names, or only for one `queue`. */
  queues: { after: optional(queueRule), limit, queue: optional(queueRule) },
  /** Asks for the jobs of a queue after an id, in order of their ids. */
  jobs: { queue: queueRule, after: optional(jobIdRule), limit },
  /** Asks for the schedules after a name, in order of their names. */
  schedules: { after: optional(queueRule), limit },
};

export type QueryForJobs<Type extends keyof typeof jobQueries = keyof typeof jobQueries> = Variant<
  typeof jobQueries,
  Type
>;

/** A job that a worker has claimed. */
export interface ClaimedJob {
  /** Numbers rise with each claim of a worker. */
  readonly claim: number;
  readonly id: string;
  /** JSON text. */
  readonly data: string;
  readonly key: string | undefined;
  /** Number of the present attempt, beginning with 1. */
  readonly attempt: number;
  readonly maxAttempts: number;
  /** The last text that `record` has saved for the job. */
  readonly progress: string | undefined;
  /** Whether the progress must be undone, because the job has failed too often. */
  readonly isUndoing: boolean;
  /** Time in milliseconds after which the worker must end the attempt. */
  readonly timeoutMs: number | undefined;
}

/** A job that has failed for the last time. */
export interface DeadLetter {
  readonly id: string;
  /** JSON text. */
  readonly data: string;
  readonly key: string | undefined;
  readonly priority: JobPriority;
  readonly reason: string;
  /** Number of attempts. */
  readonly attempt: number;
  readonly progress: string | undefined;
  /** Whether the progress was being undone. */
  readonly isUndoing: boolean;
  /** The moment in milliseconds since 1970 at which the job became a dead letter, by the wall clock of its last worker. */
  readonly diedAt: number;
}

/** A part of the dead letters of a queue, the oldest first. */
export interface DeadLetterList {
  /** Pass it as `after` to continue. */
  readonly position: number;
  readonly letters: readonly DeadLetter[];
}

/** The state of a queue. */
export interface QueueStatus extends QueueSettings {
  readonly name: string;
  /** Whether `pause-queue` has stopped the queue. It also starts no jobs while it has 1,000 dead letters. */
  readonly isPaused: boolean;
  /** Number of jobs that could run now, or that wait for another job with the same key or id. */
  readonly waiting: number;
  /** Number of jobs that are not due yet, or wait for their next attempt. */
  readonly delayed: number;
  readonly running: number;
  readonly dead: number;
  /** Number of jobs that have finished since the queue exists, and of those that were undone. */
  readonly finished: number;
  readonly undone: number;
  /** Number of workers that can run further jobs. */
  readonly freeWorkers: number;
}

/** A job that is not a dead letter. */
export interface JobStatus {
  readonly id: string;
  readonly state: "waiting" | "delayed" | "running";
  /** Cluster time in milliseconds since which the job waits or runs, or at which it becomes due. An appointment has `at` instead. */
  readonly time: number;
  /** The moment in milliseconds since 1970 at which an appointment becomes due. */
  readonly at: number | undefined;
  readonly key: string | undefined;
  readonly priority: JobPriority;
  /** Number of attempts that were counted so far. */
  readonly attempt: number;
  /** The machine and the process that run the job. */
  readonly host: string | undefined;
  readonly process: number | undefined;
}

/** A part of the jobs of a queue. */
export interface JobList {
  /** Cluster time in milliseconds of the last command. The jobs have the same clock. */
  readonly time: number;
  readonly jobs: readonly JobStatus[];
}

export type AnswerOfJobs =
  /** `undefined` if the worker does not exist. */
  | { readonly type: "worker"; readonly jobs: readonly ClaimedJob[] | undefined }
  | ({ readonly type: "dead-letters" } & DeadLetterList)
  | { readonly type: "queues"; readonly queues: readonly QueueStatus[] }
  | ({ readonly type: "jobs" } & JobList)
  | { readonly type: "schedules"; readonly schedules: readonly ScheduleStatus[] };
