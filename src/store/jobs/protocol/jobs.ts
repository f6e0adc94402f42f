/** The commands and queries for queues and workers. */

import {
  integer,
  NO_PROBLEMS,
  oneOf,
  optional,
  trueOrFalse,
  type Rule,
} from "../../../raft/util/check-options.ts";
import { arrayOf, fields, pack, unpack, variants } from "../../../raft/codec/rules.ts";
import type { Fields, Variant } from "../../../raft/codec/rules.ts";
import {
  command,
  OF_HOLDER,
  OF_LEADER,
  OTHER_DATA,
  resultOf,
  SETTING,
} from "../../protocol/declarations.ts";
import type { CommandIn } from "../../protocol/declarations.ts";
import {
  dataRule,
  jobIdRule,
  MAX_DELAY_MS,
  problemOfTime,
  queueRule,
  stepNameRule,
  timeRules,
  traceRule,
} from "./job-operations.ts";
import type { JobLimits, JobPriority } from "./job-operations.ts";
import { entryRule, MAX_ENTRIES, waitsRule } from "./journals.ts";
import type { JobWaits, JournalEntry, JournalHead, JournalMark, ParentLink } from "./journals.ts";
import { leaseRequest } from "../../leases/protocol.ts";
import { JOB_STATES, type Bare, type JobState } from "../../protocol/results.ts";
import type { ScheduleStatus } from "./schedules.ts";
import { adviceForAll, excessOf, operationList } from "../../keys/protocol/transactions.ts";
import type { TransactionOperation } from "../../keys/protocol/transactions.ts";
import { textUpTo } from "../../protocol/values.ts";

/** Maximum number of jobs that a worker runs at a time, and also the maximum number of ends in one `finish`. */
export const MAX_CONCURRENCY = 1_000;

/** Maximum number of workers in one `attendance`. */
export const MAX_ATTENDANCE = 100;

/** Default number of dead letters at which a group stops starting jobs. The jobs without a group count as one group. */
export const MAX_DEAD_LETTERS = 1_000;

/** Maximum length of a reason in UTF-16 code units. The client cuts longer ones. */
export const MAX_REASON_LENGTH = 1_000;

/** The reason for which a cancelled workflow is undone. It is a part of the format: members store it, and workers compare it. */
export const WAS_CANCELLED = "the job was cancelled";

/** Maximum length of the stack of an error in UTF-16 code units, and number of failed attempts that a job keeps. */
export const MAX_STACK_LENGTH = 2_000;
export const MAX_FAILURES = 5;

/** Maximum number of finished jobs that a queue keeps, and their maximum size in bytes. */
export const MAX_KEPT_JOBS = 10_000;
export const MAX_KEPT_BYTES: number = 32 * 2 ** 20;

/** Maximum length of the progress that a handler reports, as JSON text in UTF-16 code units. */
export const MAX_REPORT_LENGTH = 1_000;

/** The states of a job that never runs again. */
export type FinishedState = "done" | "undone" | "cancelled";

export const rateRules = { max: integer(1), perMs: integer(1, MAX_DELAY_MS) };

/** The rules of the settings of a queue. */
export const settingsRules = {
  /** Number of failed attempts after which a job becomes a dead letter. */
  maxAttempts: integer(1, 1_000),
  /** The back-off in milliseconds after the first failed attempt. It doubles with each further one, up to `maxMs`. */
  baseMs: integer(1, MAX_DELAY_MS),
  maxMs: integer(1, MAX_DELAY_MS),
  /** Maximum number of jobs that run at the same time. */
  maxRunning: integer(1, 10_000),
  /** At most `max` jobs start within any `perMs` milliseconds. By default, there is no limit. */
  rateLimit: optional(fields(rateRules)),
  /** Time in milliseconds after which the worker ends an attempt. By default, there is no limit. */
  timeoutMs: optional(integer(1, MAX_DELAY_MS)),
  /** Limits for the finished jobs that are kept: their number, their total size in bytes with their histories, and their age in milliseconds. */
  keepJobs: integer(0, MAX_KEPT_JOBS),
  keepBytes: integer(0, MAX_KEPT_BYTES),
  keepMs: integer(1, MAX_DELAY_MS),
};

/** The settings of a queue. */
export type QueueSettings = Fields<typeof settingsRules>;

/** The settings of a queue that was never configured. */
export const DEFAULT_SETTINGS: QueueSettings = Object.freeze({
  maxAttempts: 5,
  baseMs: 1_000,
  maxMs: 3_600_000,
  maxRunning: 100,
  rateLimit: undefined,
  timeoutMs: undefined,
  keepJobs: MAX_KEPT_JOBS,
  keepBytes: MAX_KEPT_BYTES,
  keepMs: 86_400_000,
});

/**
 * The retries of a step, unless the step, its job or its queue sets others. They last for 12 to 24 minutes, so that a workflow outlasts an
 * ordinary outage of another service.
 */
export const STEP_RETRIES = Object.freeze({ maxAttempts: 30, baseMs: 1_000, maxMs: 60_000 });

/** The limits for the jobs that a queue stores. */
export interface QueueCapacity {
  /** Number of waiting and delayed jobs at which the queue refuses new jobs. */
  readonly maxWaiting: number;
  /** Number of dead letters of one group at which this group starts no more jobs. The jobs without a group count as one group. */
  readonly maxDeadLetters: number;
  /** Number of dead letters of all groups at which the queue starts no more jobs. */
  readonly maxTotalDeadLetters: number;
}

/** Returns the rule for the change of a setting: `undefined` keeps its value, and `null` selects its default. */
export function changeOf<Value>(rule: Rule<Value>): Rule<Value | null | undefined> {
  const check: Rule = (name, value) => (value === null ? NO_PROBLEMS : rule(name, value));
  return optional(
    Object.assign(check, rule, {
      pack: (value: unknown) => (value === null ? null : pack(rule, value)),
      unpack: (packed: unknown) => (packed === null ? null : unpack(rule, packed)),
    }) as Rule<Value | null>,
  );
}

const changeRules = Object.fromEntries(
  Object.entries<Rule>(settingsRules).map(([name, rule]) => [name, changeOf(rule)]),
) as { readonly [Name in keyof QueueSettings]-?: Rule<QueueSettings[Name] | null | undefined> };

/** Changes of the settings of a queue. */
export type SettingsChanges = Fields<typeof changeRules>;

/** The rules for changes of a `QueueCapacity`. */
export const capacityRules = {
  maxWaiting: changeOf(integer(1, 10_000_000)),
  maxDeadLetters: changeOf(integer(1, 100_000)),
  maxTotalDeadLetters: changeOf(integer(1, 1_000_000)),
};

/** The number of a claim (the assignment of a job to a worker). Ending a claim that the worker has lost has no effect. */
const claim = integer(1);
const reason = textUpTo(MAX_REASON_LENGTH);

/** Replaces the trace context of a job that goes on. */
const trace = traceRule;

const endTypes = {
  /** The handler has returned. The operations take effect as the job ends. If an operation is refused, the attempt fails. */
  done: {
    claim,
    operations: operationList,
    /** The JSON text of the value that the handler has returned, or else the reason why this value cannot be stored. */
    result: optional(dataRule),
    resultProblem: optional(reason),
    /** The last entry of a workflow. It is appended even to a full journal, because no other entry follows. */
    entry: optional(entryRule),
  },
  /** The attempt has failed. The job runs again, unless it has had too many attempts. */
  failed: { claim, reason, trace },
  /** The job becomes a dead letter. Any recorded progress is undone first, unless `isFinal` is set. */
  dead: { claim, reason, isFinal: trueOrFalse, trace },
  /** The progress of the job was undone. The job has ended. */
  undone: { claim, cause: optional(reason) },
  /** The job runs again, and the attempt does not count. */
  returned: { claim },
  /** The job runs again after a time in milliseconds, and keeps its key. The attempt does not count. */
  postponed: { claim, delayMs: integer(0, MAX_DELAY_MS), trace },
  /**
   * Like "postponed", for a workflow that waits for a signal, until a cluster time, or until the moment `at`, which takes precedence. The
   * job is due at once if its journal has more than `seen` entries. `reason` is that of a step that has failed. `waits` is for lists.
   */
  suspended: {
    claim,
    seen: integer(0),
    until: optional(integer(0)),
    at: timeRules.at,
    reason: optional(reason),
    waits: optional(waitsRule),
    trace,
  },
  /**
   * The workflow begins its next round with this data and a new journal. That journal gets the signals at the positions `unread`, and those
   * after the first `seen` entries.
   */
  restarted: { claim, data: dataRule, seen: integer(0), unread: arrayOf(integer(0), 2_000), trace },
  /**
   * Ends only steps, and keeps the claim: appends entries to the journal and executes the operations, or does neither. The status is "lost"
   * unless the job has recorded `after` entries so far, so a repeated command has no effect.
   */
  record: {
    claim,
    after: integer(0),
    entries: arrayOf(entryRule, MAX_ENTRIES),
    /** Whether the workflow is past all steps that may have ended its earlier attempts. Then the count of attempts begins again. */
    isProgress: trueOrFalse,
    operations: operationList,
    trace,
  },
  /**
   * The job needs other code, and the attempt does not count. `isMismatch` says that nothing has run, because the code does not match the
   * journal or the data. `isInvalidRow` says that a schema or a migration has refused a stored row. With `isSpent`, only `redrive` wakes the job.
   */
  parked: {
    claim,
    reason,
    isMismatch: trueOrFalse,
    isInvalidRow: optional(trueOrFalse),
    isSpent: optional(trueOrFalse),
  },
};

const endList = arrayOf(variants(endTypes), MAX_CONCURRENCY);

/** The rule for `end` in a `finish-call`. The job or the step is done unless the module's command throws. @internal */
export const doneRule = variants({ done: endTypes.done, record: endTypes.record });

/** The rule for `end` after the module's command has run. If it has thrown, a job has "failed", and a record is "refused". @internal */
export const endAfterCommandRule = variants({
  done: endTypes.done,
  failed: endTypes.failed,
  record: endTypes.record,
  refused: { reason },
  /** The command has thrown an error for which jobs are parked. */
  "must-park": { reason },
});

/** A worker's report of how its attempt at a claimed job, or a step of it, ended. */
export type JobEnd<Type extends keyof typeof endTypes = keyof typeof endTypes> = Variant<
  typeof endTypes,
  Type
>;

const reportRules = { claim, report: textUpTo(MAX_REPORT_LENGTH) };

/** The progress that the handler of a claimed job has reported, as JSON text. */
export type JobReport = Fields<typeof reportRules>;

/** Common parts of the commands that change one job or queue, if it exists. */
const IF_FOUND = {
  ...OTHER_DATA,
  result: resultOf<Bare<"ok" | "not-found">>(),
  whenDiskIsFull: "accept",
} as const;

/** @internal */
export const jobCommands = {
  /** Changes the given settings of a queue, and keeps the other settings. */
  "configure-queue": command({
    fields: { queue: queueRule, ...changeRules, ...capacityRules },
    ...SETTING,
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "use-reserve",
  }),
  /** Stops a queue from starting jobs, or lets it continue. */
  "pause-queue": command({
    fields: { queue: queueRule, isPaused: trueOrFalse },
    ...SETTING,
    result: resultOf<Bare<"ok" | "not-found">>(),
    whenDiskIsFull: "accept",
  }),
  /** Stops all queues and schedules of a restored cluster, or lets them continue. The pauses of single queues stay as they are. */
  "pause-jobs": command({
    fields: { isPaused: trueOrFalse },
    ...SETTING,
    role: { operatorTo: "pause or resume all jobs" },
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
  /**
   * Registers a worker, which gets up to `concurrency` jobs of the queue at a time. If the worker exists, only `concurrency` and `migrations` change;
   * with 0, it gets no more jobs. The status is "lost" if the lease has ended. It is "refused" if the request number was used before, even
   * for another queue. It is "overloaded" if the lease has too many keys, lock requests and workers. `release` is the id of
   * the release of its instance, and `migrations` is the `migrationMarkOf` its code.
   */
  work: command({
    fields: {
      ...leaseRequest,
      queue: queueRule,
      concurrency: integer(0, MAX_CONCURRENCY),
      release: optional(textUpTo(16)),
      migrations: optional(textUpTo(128 * 1024)),
    },
    ...OF_HOLDER,
    priority: "internal",
    result: resultOf<Bare<"ok" | "lost" | "refused" | "overloaded">>(),
    whenDiskIsFull: "accept",
  }),
  /**
   * Saves what handlers have reported about their progress. Reports are for display only. Reports for claims that have ended are ignored.
   */
  report: command({
    fields: { ...leaseRequest, reports: arrayOf(fields(reportRules), MAX_CONCURRENCY) },
    ...OF_HOLDER,
    priority: "vital",
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "refuse",
  }),
  /** Saves the stack traces of attempts that are about to be reported as failed. The stacks are for display only. */
  "report-stacks": command({
    fields: {
      ...leaseRequest,
      reports: arrayOf(fields({ claim, report: textUpTo(MAX_STACK_LENGTH) }), MAX_CONCURRENCY),
    },
    ...OF_HOLDER,
    priority: "vital",
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "refuse",
  }),
  /**
   * Ends jobs of a worker in the given order. The ends can have at most 1,024 operations in total. The result has a status for each end.
   */
  finish: command({
    fields: { ...leaseRequest, ends: endList },
    problem: ({ ends }) => excessOf(writesOf(ends).length),
    role: "holder",
    isData: true,
    writes: ({ ends }) => writesOf(ends),
    priority: "internal",
    result: resultOf<{ readonly status: "finished"; readonly ends: readonly EndResult[] }>(),
    // Work that has begun goes on, so that queues can become empty.
    whenDiskIsFull: ({ ends }) =>
      adviceForAll(writesOf(ends)) === "accept" && ends.every(({ type }) => type !== "record")
        ? "accept"
        : "use-reserve",
  }),
  /** Removes a worker. Its jobs run elsewhere, and the attempt does not count. A `work` that arrives later is refused. */
  leave: command({
    fields: leaseRequest,
    ...OF_HOLDER,
    role: "owner",
    priority: "internal",
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
  /**
   * Marks workers as away because they have stopped asking for their jobs. Such a worker gets no more jobs. Its claims after `awayAfter`
   * return to the queue, and those attempts do not count. An item without `awayAfter` marks the worker as back. Only the leader sends this
   * command.
   */
  attendance: command({
    fields: {
      workers: arrayOf(
        fields({ ...leaseRequest, awayAfter: optional(integer(0)) }),
        MAX_ATTENDANCE,
      ),
    },
    ...OF_LEADER,
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
  /** Runs dead letters and parked jobs again: all of them, or only the one with `id`. Works in batches, like `delete-dead-letters`. */
  redrive: command({
    fields: {
      queue: queueRule,
      id: optional(jobIdRule),
      after: optional(integer(0)),
      until: optional(integer(0)),
    },
    ...OTHER_DATA,
    result: resultOf<Redriven>(),
    whenDiskIsFull: "accept",
  }),
  /** Changes when the job with this id becomes due. Does not affect a running job. */
  reschedule: command({
    fields: { queue: queueRule, id: jobIdRule, ...timeRules },
    problem: problemOfTime,
    ...IF_FOUND,
  }),
  /** Cancels a job. A running job keeps its claim until its worker ends it. Recorded progress is undone. */
  "cancel-job": command({ fields: { queue: queueRule, id: jobIdRule }, ...IF_FOUND }),
  /** Deletes a job in any state. A running job keeps its claim until its worker ends it. */
  "delete-job": command({ fields: { queue: queueRule, id: jobIdRule }, ...IF_FOUND }),
  /**
   * Deletes the oldest dead letters after a position. Each command handles at most 1,000, or about 1 MiB. The result says how to continue.
   */
  "delete-dead-letters": command({
    fields: {
      queue: queueRule,
      /** Whether to also delete dead letters that have recorded progress. Their progress is not undone. */
      withProgress: trueOrFalse,
      /** The value of `after` in the result of the previous command, or 0. */
      after: integer(0),
      /** The value of `until` in the result of the previous command. Default: the position of the latest dead letter. */
      until: optional(integer(0)),
    },
    ...OTHER_DATA,
    result: resultOf<Deletion>(),
    whenDiskIsFull: "accept",
  }),
  /** Deletes waiting and delayed jobs in order of their ids. Each command reads at most 1,000, or about 1 MiB. */
  "empty-queue": command({
    fields: {
      queue: queueRule,
      /** Whether to also delete jobs that are running or have recorded progress. Their progress is not undone. */
      withBegun: trueOrFalse,
      /** `after` and `until` come from `next` in the result of the previous command. Default: all ids that the queue has now. */
      after: optional(jobIdRule),
      until: optional(jobIdRule),
    },
    ...OTHER_DATA,
    result: resultOf<{
      readonly status: "emptied";
      readonly count: number;
      readonly kept: number;
      readonly next: Readonly<Record<"after" | "until", string>> | undefined;
    }>(),
    whenDiskIsFull: "accept",
  }),
  /**
   * Deletes the settings, counters and finished jobs of a queue. Also deletes the queue itself if it has no workers, jobs or dead letters.
   */
  "remove-queue": command({ fields: { queue: queueRule }, ...IF_FOUND }),
  /** Subscribes a queue to a topic, or ends the subscription. The status is "full" if 100 queues are subscribed. */
  subscribe: command({
    fields: { topic: queueRule, queue: queueRule, isSubscribed: trueOrFalse },
    ...SETTING,
    result: resultOf<Bare<"ok" | "full">>(),
    whenDiskIsFull: ({ isSubscribed }) => (isSubscribed ? "use-reserve" : "accept"),
  }),
};

/** @internal */
export type JobCommand = CommandIn<typeof jobCommands>;

/** Identifies a worker. */
export type WorkerId = Fields<typeof leaseRequest>;

/** The result of one end in a `finish`. */
export type EndResult =
  /** "lost": the worker did not have this claim any more, or the job was cancelled or deleted. So its result has no effect. A record that is "ok" has a `mark`. */
  | { readonly status: "ok" | "lost"; readonly mark?: JournalMark }
  /** The job was done, but one of its operations was refused. Only the failed attempt has taken effect. A refused record has no effect. */
  | { readonly status: "refused"; readonly reason: string }
  | ParkingRefusal;

/** The writes or the command of a job need another release or an index. Nothing has changed, and the worker parks the job next. */
export interface ParkingRefusal {
  readonly status: "refused";
  readonly reason: string;
  readonly mustPark: true;
  /** Whether the writes only wait for an index or an old row, so that a repeat may soon succeed. */
  readonly isBrief: boolean;
}

export function parkingRefusal(text: string, isBrief: boolean = false): ParkingRefusal {
  return { status: "refused", reason: text, mustPark: true, isBrief };
}

/** The result of a deletion of dead letters. If `after` is lower than `until`, there may be more of them. */
export interface Deletion {
  readonly status: "deleted";
  readonly count: number;
  /** Number of dead letters that remain because they have progress. */
  readonly kept: number;
  readonly after: number;
  readonly until: number;
}

/** `replaced` are the ids of the dead letters that were skipped. */
export interface Redriven extends Omit<Deletion, "status" | "kept"> {
  readonly status: "redriven";
  readonly replaced: readonly string[];
}

/** Returns the operations of all jobs and steps that are done, or of all parts of effects. */
export function writesOf(
  ends: readonly (JobEnd | Pick<JobEnd<"done">, "operations">)[],
): readonly TransactionOperation[] {
  // This runs several times for each command, and `flatMap` is slow.
  const writes: TransactionOperation[] = [];
  for (const end of ends)
    if ("operations" in end) for (const each of end.operations) writes.push(each);
  return writes;
}

/** Maximum number of items in the answer. */
const limit = integer(1, 1_000);

export const jobQueries = {
  /**
   * Asks for a worker's new jobs. `after` is the highest claim number that the worker knows, or 0. If there are no new jobs, the answer
   * waits until the worker gets a job or must abort a job. `aborts` is the value of `aborts` in the previous answer.
   */
  worker: { ...leaseRequest, after: integer(0), aborts: optional(integer(0)) },
  /** Asks for the dead letters of a queue, beginning after a position. */
  "dead-letters": {
    queue: queueRule,
    /** The `position` of the previous answer, or 0. */
    after: integer(0),
    /** Whether the answer waits for the next dead letter if there are none. */
    wait: trueOrFalse,
  },
  /** Asks for a page of queues, sorted by name. The page starts after the name `after`. With `queue`, asks only for that queue. */
  queues: { after: optional(queueRule), limit, queue: optional(queueRule) },
  /**
   * Asks for a page of the jobs of a queue that are in `state`. Without `state`, asks for the waiting, delayed, running and parked jobs.
   * `after` is the `next` field of the previous answer. See `ListJobsOptions` for the other fields.
   */
  jobs: {
    queue: queueRule,
    after: optional(jobIdRule),
    limit,
    state: optional(oneOf(...JOB_STATES)),
    waitingFor: optional(stepNameRule),
    minWaitMs: optional(integer(0)),
    group: optional(jobIdRule),
  },
  /**
   * Asks for the job with an id. If `since` is set to the value from an earlier answer, waits until that job, or a later job with the same
   * id, has ended.
   */
  job: { queue: queueRule, id: jobIdRule, since: optional(integer(0)) },
  /** Asks for a page of a journal, after its first `after` entries. With `wait`, an empty answer waits for the next signal. */
  journal: {
    id: integer(1),
    after: integer(0),
    wait: trueOrFalse,
    /** Asks for the entries as people see them: with dates, and with the reasons of children that are dead letters. */
    withDates: optional(trueOrFalse),
  },
  /** Asks for a page of schedules, sorted by name. The page starts after the name `after`. With `name`, asks only for that schedule. */
  schedules: { after: optional(queueRule), limit, name: optional(queueRule) },
  /** Asks for a page of subscriptions, sorted by topic. The page starts after the topic `after`. An empty answer marks the end. */
  subscriptions: { after: optional(queueRule) },
};

export type QueryForJobs<Type extends keyof typeof jobQueries = keyof typeof jobQueries> = Variant<
  typeof jobQueries,
  Type
>;

/** A job that a worker has claimed. */
export interface ClaimedJob {
  /** The number of the claim. It increases with each job that the worker claims. */
  readonly claim: number;
  readonly id: string;
  /** JSON text. */
  readonly data: string;
  readonly key: string | undefined;
  /** Number of the present attempt, beginning with 1. */
  readonly attempt: number;
  /** The highest attempt number allowed. It includes the attempts that do not count because they were lost together with other jobs. */
  readonly maxAttempts: number;
  /** The defaults for the steps of the job. */
  readonly retries: readonly [maxAttempts: number, baseMs: number, maxMs: number];
  readonly journal: JournalMark | undefined;
  /** Set if the job has started as a workflow. */
  readonly hasStarted?: boolean;
  /** Number of times that the job has run and was parked, if any. */
  readonly parkings?: number;
  /** Whether the steps must be undone, and why. */
  readonly isUndoing: boolean;
  readonly cause: string | undefined;
  /** Time in milliseconds after which the worker must end the attempt. */
  readonly timeoutMs: number | undefined;
  /** An identifier that no other job has, in any queue or at any time. Each round of a workflow has its own. */
  readonly identity: string;
  readonly trace?: string | undefined;
}

/** A claim whose other fields are those of the claim before it. */
export type SimilarClaim = readonly [claim: number, id: string, data: string, identity: string];

/** The answer to the `worker` query: the jobs that the worker must start or abort. */
export interface WorkerNews {
  /** The newly claimed jobs, or `undefined` if the worker does not exist. */
  readonly jobs: readonly ClaimedJob[] | undefined;
  /** Takes the place of `jobs` between a member and its client; see `packNews`. */
  readonly packed?: readonly (ClaimedJob | SimilarClaim)[] | undefined;
  /** The claims of the worker whose jobs were cancelled or deleted. */
  readonly aborted?: readonly number[];
  /** Total number of aborted claims since the worker was registered. */
  readonly aborts?: number;
}

/** An attempt that has failed. `time` is a cluster time in the state, and milliseconds since 1970 in answers. */
export interface JobFailure {
  readonly time: number;
  readonly reason: string;
  readonly stack?: string;
}

/** The data and the options of a job, except for its time. */
export interface JobContent {
  /** JSON text. */
  readonly data: string;
  readonly key: string | undefined;
  readonly priority: JobPriority;
  readonly group: string | undefined;
  readonly nonce: string | undefined;
  readonly limits: JobLimits | undefined;
  /** The topic whose message has added the job. */
  readonly topic: string | undefined;
  readonly parent?: ParentLink | undefined;
  readonly replace?: boolean | undefined;
  /** See `traceRule`. A job without a context lacks the field, so that its record is no larger. */
  trace?: string | undefined;
}

/** A job that has failed for the last time. */
export interface StoredDeadLetter extends Readonly<JobContent> {
  readonly id: string;
  readonly reason: string;
  /** Number of attempts. */
  readonly attempt: number;
  readonly journal: JournalHead | undefined;
  /** Whether the progress was being undone. */
  readonly isUndoing: boolean;
  /** The moment in milliseconds since 1970 at which the job became a dead letter. */
  readonly diedAt: number;
  /** The last progress that its handler has reported. */
  readonly report?: string | undefined;
  readonly failures?: readonly JobFailure[] | undefined;
}

/** A part of the dead letters of a queue, the oldest first. */
export interface DeadLetterList {
  /** Pass it as `after` to continue. */
  readonly position: number;
  readonly letters: readonly StoredDeadLetter[];
}

/** The state of a queue. */
export interface QueueStatus {
  /** Number of jobs that could run now, or that wait for another job with the same key. */
  readonly waiting: number;
  /** Number of jobs that are not due yet, or wait for their next attempt. */
  readonly delayed: number;
  readonly running: number;
  /** Number of jobs that wait for other code. See `JobInfo.state`. */
  readonly parked: number;
  /** Number of dead letters. Too many of them stop their group or the queue; see `QueueOptions.maxDeadLetters`. */
  readonly dead: number;
  /** Number of jobs that have finished since the queue was created. */
  readonly finished: number;
  /** Number of workflows that were undone since the queue was created. */
  readonly undone: number;
  /** Whether the queue is paused. Even if it is not paused, a queue starts no jobs while it has `maxTotalDeadLetters` dead letters. */
  readonly isPaused: boolean;
}

/** A queue with its settings and the numbers of its jobs. */
export interface QueueReport extends QueueStatus, QueueSettings, QueueCapacity {
  readonly name: string;
  /** Number of groups that start no jobs, because they have `maxDeadLetters` dead letters. */
  readonly stoppedGroups: number;
  /** Number of workers that can run further jobs. */
  readonly freeWorkers: number;
  /** Number of all workers. */
  readonly workers: number;
}

/** A job in any state. `data`, `report` and `result` are JSON texts. `time`, `addedAt` and `startedAt` are cluster times in the state, and milliseconds since 1970 in answers. */
export interface JobStatus {
  readonly id: string;
  readonly state: JobState;
  readonly data: string;
  /** When the job entered its state or, for a delayed job, when it becomes due. A job that is due at a fixed date has `at` instead. */
  readonly time: number;
  /** The moment in milliseconds since 1970 at which an appointment becomes due. */
  readonly at?: number | undefined;
  readonly addedAt?: number | undefined;
  /** The start of the last attempt of a job that has finished. */
  readonly startedAt?: number | undefined;
  readonly key: string | undefined;
  readonly priority: JobPriority;
  /** Number of attempts that were counted so far. */
  readonly attempt: number;
  /** The host and the process that run the job, or have finished it. */
  readonly host?: string | undefined;
  readonly process?: number | undefined;
  readonly report: string | undefined;
  readonly result?: string | undefined;
  readonly resultProblem?: string | undefined;
  /** The reason of the last failure. */
  readonly error?: string | undefined;
  readonly failures?: readonly JobFailure[] | undefined;
  /** The `length` is 0 if the queue has dropped the history of a finished workflow. */
  readonly journal?: (Pick<JournalHead, "id" | "length"> & Partial<JournalHead>) | undefined;
  readonly waits?: JobWaits | undefined;
  readonly parent?: ParentLink | undefined;
  /** The last round of a finished workflow that has restarted. */
  readonly round?: number | undefined;
  readonly group: string | undefined;
}

/** A page of the jobs of a queue. A page can be short or even empty although more jobs follow. */
interface JobList {
  readonly jobs: readonly JobStatus[];
  /** Pass it as `after` to continue. `undefined` at the end of the list. */
  readonly next: string | undefined;
}

/** The job with an id. */
interface FoundJob {
  readonly job: JobStatus | undefined;
  /** Set if the job has not ended. Pass it in the next query to wait for its end. */
  readonly since: number | undefined;
}

/** A queue that gets the messages of a topic. */
export interface SubscriptionInfo {
  readonly topic: string;
  readonly queue: string;
}

export type AnswerOfJobs =
  | ({ readonly type: "worker" } & WorkerNews)
  | ({ readonly type: "dead-letters" } & DeadLetterList)
  | {
      readonly type: "queues";
      readonly queues: readonly QueueReport[];
      readonly areAllPaused: boolean;
    }
  | ({ readonly type: "jobs" } & JobList)
  | ({ readonly type: "job" } & FoundJob)
  | {
      readonly type: "journal";
      readonly entries: readonly JournalEntry[];
      /** The present wall time minus the cluster time. */
      readonly origin: number;
      /** If the query has `withDates`: when each entry was appended, in milliseconds since 1970. */
      readonly dates?: readonly number[] | undefined;
    }
  | { readonly type: "subscriptions"; readonly subscriptions: readonly SubscriptionInfo[] }
  | {
      readonly type: "schedules";
      readonly schedules: readonly ScheduleStatus[];
      /** The data of the jobs as JSON text, if the query has a `name` and this schedule exists. */
      readonly data?: string;
    };
