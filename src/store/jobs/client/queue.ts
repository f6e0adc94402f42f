/** The queues and topics of a client. */

import {
  abortSignal,
  anyFunction,
  anything,
  callRules,
  checkOptions,
  group,
  integer,
  throwIfInvalid,
  trueOrFalse,
  type Rules,
  spreadable,
  withOptions,
} from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import type { CallOptions, ReadOptions } from "../../../raft/client/options.ts";
import { isRaftError, rejection } from "../../../raft/errors.ts";
import { MAX_DELAY_MS, queueRule } from "../protocol/job-operations.ts";
import {
  capacityRules,
  changeOf,
  MAX_CONCURRENCY,
  rateRules,
  settingsRules,
  type QueueStatus,
} from "../protocol/jobs.ts";
import type { StoredDeadLetter, DeadLetterList, SettingsChanges } from "../protocol/jobs.ts";
import { dataIn } from "../../protocol/plain-data.ts";
import { hasSucceeded } from "../../protocol/results.ts";
import { loopOf } from "../../client/event-loop.ts";
import { Events } from "../../watch/client/events.ts";
import { refusedJobError, partialFailure, type StoreCalls } from "../../client/calls.ts";
import type { ClientLeases } from "../../leases/client/leases.ts";
import type { JobHandler } from "./attempt.ts";
import {
  jobOperation,
  jobRules,
  messageRules,
  nameOf,
  sendOperation,
  timeOf,
  type JobIds,
  type JobOptions,
  type MessageOptions,
  type SendOptions,
} from "../protocol/job-arguments.ts";
import type { AnySignals, Named, QueueFor } from "../protocol/define-queue.ts";
import { enqueuedOf, enqueueMany, type EnqueueResult, type NewJob } from "./enqueue-many.ts";
import { JobLookups, type JobInfo, type JobPage, type ListJobsOptions } from "./lookups.ts";
import { Worker } from "./worker.ts";
import type { ResultOf } from "../../protocol/commands.ts";
import { listSchedules, listSubscriptions } from "../../client/lists.ts";

/** The settings of a queue. An omitted setting keeps its value. `null` resets a setting to its default, which may be no limit. */
export interface QueueOptions {
  /** Number of failed attempts after which a job becomes a dead letter, from 1 to 1,000. Default 5. */
  readonly maxAttempts?: number | null | undefined;
  /** The delay before a failed job runs again. Jitter shortens each delay by up to half. */
  readonly backoff?:
    | {
        /** Delay in milliseconds after the first failed attempt. The delay doubles with each further failure. Default 1,000. */
        readonly baseMs?: number | null | undefined;
        /** Maximum delay in milliseconds. Default 3,600,000 (an hour). Setting only `baseMs` to a higher value also raises this maximum. */
        readonly maxMs?: number | null | undefined;
      }
    | null
    | undefined;
  /** Maximum number of jobs that run at the same time, on all workers together, from 1 to 10,000. Default 100. */
  readonly maxRunning?: number | null | undefined;
  /** Number of waiting and delayed jobs at which the queue refuses new jobs, from 1 to 10,000,000. Default 100,000. */
  readonly maxWaiting?: number | null | undefined;
  /**
   * Number of dead letters at which a group (see `JobOptions.group`) stops starting jobs, from 1 to 100,000. All jobs without a group count
   * as one group. Default 1,000.
   */
  readonly maxDeadLetters?: number | null | undefined;
  /** Total number of dead letters at which the whole queue stops starting jobs, from 1 to 1,000,000. Default: 10 x `maxDeadLetters`. */
  readonly maxTotalDeadLetters?: number | null | undefined;
  /**
   * At most `max` attempts start within any `perMs` milliseconds (up to 100 years), on all workers together. Attempts that started before
   * the limit was set do not count. Default: no limit.
   */
  readonly rateLimit?: { readonly max: number; readonly perMs: number } | null | undefined;
  /** Maximum duration of an attempt in milliseconds, from 1 up to 100 years. An attempt that takes longer has failed. Default: no limit. */
  readonly attemptTimeoutMs?: number | null | undefined;
  /**
   * Limits on the finished jobs that the queue keeps for `get`, `list` and `result`. The queue exceeds these limits to keep each job for at
   * least 10 seconds, but only up to about 10,000 finished jobs or 32 MiB.
   */
  readonly keep?:
    | {
        /** Maximum number of finished jobs, from 0 to 10,000. Default 10,000. */
        readonly jobs?: number | null | undefined;
        /** Maximum total size of the data, results and errors of finished jobs, from 0 to 32 MiB. Default 32 MiB. */
        readonly bytes?: number | null | undefined;
        /**
         * Time in milliseconds for which a finished job is kept. An id that a caller has given stays in use for all of it, whatever the other
         * limits are. Deletion can be up to 10 % late. Default 86,400,000 (a day).
         */
        readonly ageMs?: number | null | undefined;
      }
    | null
    | undefined;
}

/** Options for `enqueue`. `timeoutMs` limits the call, and `attemptTimeoutMs` limits each attempt of the job. */
export interface EnqueueOptions extends JobOptions, CallOptions {}

/**
 * Options for `reschedule`. Set the job's new due time with either `delayMs` (milliseconds from now) or `at` (a date on the leader's
 * clock).
 */
export type RescheduleOptions = CallOptions &
  ({ readonly delayMs: number } | { readonly at: Date });

/** Options for `work`. */
export interface WorkOptions {
  /** Maximum number of jobs that this worker runs at the same time, from 1 to 1,000. Default 10. */
  readonly concurrency?: number | undefined;
  /**
   * Time in milliseconds for which running handlers can continue after `signal` has aborted. Default 10,000. The handler of a job that
   * timed out or was cancelled gets the same time to end, but at least a second.
   */
  readonly graceMs?: number | undefined;
  /**
   * Set this if the handler is no `workflow` itself, but calls one, as in `(job, tx) => traced(() => order(job, tx))`. Default false: such a
   * call then throws `RAFT_INVALID_OPTION` and parks its job. The worker also parks the jobs that have started as workflows, instead of repeating their work.
   *
   * The call also resolves, with `undefined`, each time that the workflow stops before its end, as in a `sleep`. Put further work into a step.
   */
  readonly wrapsWorkflow?: boolean | undefined;
  /** Stops the worker. */
  readonly signal?: AbortSignal | undefined;
}

/** A job that has failed and is no longer retried. Use `Queue.redrive` to run it again. */
export interface DeadLetter<Data = unknown> {
  readonly id: string;
  readonly data: Data;
  /** The message of the last error, or the argument of `deadLetter`. */
  readonly error: string;
  /** The stack of the last error, if the handler has thrown one. `get` also returns the earlier failures. */
  readonly stack: string | undefined;
  /** Number of attempts. */
  readonly attempts: number;
  /** When the last attempt failed. */
  readonly endedAt: Date;
}

/** The result of `redrive`. */
export interface RedriveResult {
  /** Number of dead letters and parked jobs that run again. */
  readonly redriven: number;
  /** The ids of the dead letters that remain, because they have `replace`, and a later job with their `key` and `replace` was added. */
  readonly replaced: readonly string[];
}

/** The result of `deleteDeadLetters`. */
export interface DeleteDeadLettersResult {
  /** Number of dead letters that were deleted. */
  readonly deleted: number;
  /** Number of dead letters that remain, because they are workflows with steps that were not undone. */
  readonly kept: number;
}

/** The status of a queue that does not exist. */
const NO_JOBS: QueueStatus = {
  waiting: 0,
  delayed: 0,
  running: 0,
  parked: 0,
  dead: 0,
  finished: 0,
  undone: 0,
  isPaused: false,
};

const backoffRules = {
  baseMs: changeOf(settingsRules.baseMs),
  maxMs: changeOf(settingsRules.maxMs),
};
const keepRules = {
  jobs: changeOf(settingsRules.keepJobs),
  bytes: changeOf(settingsRules.keepBytes),
  ageMs: changeOf(settingsRules.keepMs),
};
export const queueRules: Rules<keyof QueueOptions> = {
  maxAttempts: changeOf(settingsRules.maxAttempts),
  backoff: changeOf(group(backoffRules)),
  maxRunning: changeOf(settingsRules.maxRunning),
  rateLimit: changeOf(group(rateRules, ["max", "perMs"])),
  attemptTimeoutMs: changeOf(settingsRules.timeoutMs),
  keep: changeOf(group(keepRules)),
  ...capacityRules,
};
const enqueueRules = { ...callRules, ...jobRules };
export const workRules: Rules<keyof WorkOptions> = {
  concurrency: integer(1, MAX_CONCURRENCY),
  graceMs: integer(0, MAX_DELAY_MS),
  wrapsWorkflow: trueOrFalse,
  signal: abortSignal,
};

/**
 * A queue that all clients share. You do not need to create it first. All calls reject with the same errors as a write. `Output` is the
 * type of the data that handlers receive.
 */
export class Queue<Data = unknown, Result = unknown, Output = Data, Signals = AnySignals> {
  readonly name: string;
  readonly #queue: Named;
  readonly #calls: StoreCalls;
  readonly #leases: ClientLeases;
  readonly #lookups: JobLookups;
  readonly #ids: JobIds;

  /**
   * Use `Client.queue` instead. Throws `RAFT_INVALID_OPTION`.
   *
   * @hidden
   */
  constructor(leases: ClientLeases, ids: JobIds, queue: Named, calls = leases.calls) {
    const name = nameOf(queue);
    throwIfInvalid(queueRule("the name of a queue", name));
    this.name = name;
    this.#queue = queue;
    this.#calls = calls;
    this.#leases = leases;
    this.#lookups = new JobLookups(leases, name);
    this.#ids = ids;
  }

  /**
   * Changes the settings that are given, for all processes. The others keep their values. `null` selects the default of a setting. Rejects
   * like a write, and with `RAFT_INVALID_OPTION`.
   */
  async configure(settings: QueueOptions, options?: CallOptions): Promise<void> {
    checkOptions(settings, queueRules);
    const {
      backoff,
      keep,
      attemptTimeoutMs: timeoutMs,
      ...others
    } = spreadable(settings, queueRules);
    const changes = { ...others, ...(backoff === null ? { baseMs: null, maxMs: null } : backoff) };
    await this.#calls.call(
      { type: "configure-queue", queue: this.name, timeoutMs, ...changes, ...keepOf(keep) },
      options,
    );
  }

  /**
   * Adds a job. When the call has resolved, the job is replicated, and runs until it is done or a dead letter. If the queue already has a job
   * with this `id` and the same data, the call adds nothing, even if the queue is full. With other data, it rejects with `RAFT_ID_IN_USE`.
   *
   * `data` is plain data of at most 16 KiB. Rejects with `RAFT_INVALID_COMMAND` if it contains other values, such as a `Map`, or does
   * not fit the schema, with `RAFT_TOO_LARGE` if it is too large, and with `RAFT_LIMIT_REACHED` if `maxWaiting` jobs of the queue are waiting or delayed.
   */
  async enqueue(data: Data, options?: EnqueueOptions): Promise<EnqueueResult> {
    if (options !== undefined) checkOptions(options, enqueueRules);
    const operation = {
      type: "enqueue",
      queue: this.#queue,
      data,
      ...(options && spreadable(options, jobRules)),
    } as const;
    const limits = options && { signal: options.signal, timeoutMs: options.timeoutMs };
    const command = jobOperation(operation, this.#ids);
    const { index, result } = await this.#calls.call(command, limits);
    if (!hasSucceeded(result)) throw refusedJobError(command, result);
    return enqueuedOf(command.id, index, result);
  }

  /**
   * Adds jobs in the given order, and returns a result for each job. If any job is invalid, no job is added. Rejects like `enqueue`.
   *
   * Up to 1,000 jobs with a total size of 1 MiB are added atomically. Longer lists are added in batches of this size, each with its own
   * time limit. If a later batch fails, the earlier batches remain. The error then says how many jobs were added, and its `outcome` is
   * `"unknown"`.
   */
  enqueueMany(
    jobs: readonly NewJob<Data>[],
    options: CallOptions = {},
  ): Promise<readonly EnqueueResult[]> {
    return enqueueMany({ calls: this.#calls, ids: this.#ids, queue: this.#queue }, jobs, options);
  }

  /**
   * Sends a signal to the workflow with this id. `flow.receive` gets it once, even if it is called later. Returns false if the job does not
   * exist, has ended, or is being cancelled or undone. A dead letter that `redrive` would continue keeps the signal. Signals that are unread
   * when the job ends are dropped.
   *
   * `name` has 1 to 64 characters without `#`, and `data` is plain data of at most 16 KiB. Rejects like `enqueue`, and with
   * `RAFT_LIMIT_REACHED` if the job has 1,000 unread signals.
   */
  async send<Name extends keyof Signals & string>(
    job: string,
    name: Name,
    data: Signals[Name],
    options: CallOptions & Pick<SendOptions, "id"> = {},
  ): Promise<boolean> {
    checkOptions(options, { ...callRules, id: anything });
    const { id, ...rest } = spreadable(options);
    const command = sendOperation(this.name, job, name, data, { id });
    const { result } = await this.#calls.call(command, rest);
    if (result.status === "full") throw refusedJobError(command, result);
    return result.status === "ok";
  }

  /**
   * Changes the due time of a waiting or delayed job, including a job that waits for a retry. `{ delayMs: 0 }` makes the job due now.
   * Returns false if there is no such job, for example because it is running or has ended.
   */
  async reschedule(id: string, options: RescheduleOptions): Promise<boolean> {
    checkOptions(options, { ...callRules, delayMs: anything, at: anything });
    const { delayMs, at, ...rest }: CallOptions & Pick<JobOptions, "delayMs" | "at"> =
      spreadable(options);
    if ((delayMs ?? at) === undefined) throwIfInvalid(["reschedule needs either delayMs or at"]);
    const command = { type: "reschedule", queue: this.name, id, delayMs, at: timeOf(at) } as const;
    return (await this.#calls.call(command, rest)).result.status === "ok";
  }

  /**
   * Returns how many jobs the queue has, for example for an autoscaler. If the queue does not exist yet, all numbers are 0. Rejects like a
   * read.
   */
  async status(options?: ReadOptions): Promise<QueueStatus> {
    const query = { type: "queues", after: undefined, limit: 1, queue: this.name } as const;
    const [found = NO_JOBS] = (await this.#calls.ask(query, options)).answer.queues;
    const { waiting, delayed, running, parked, dead, finished, undone, isPaused } = found;
    return { waiting, delayed, running, parked, dead, finished, undone, isPaused };
  }

  /**
   * Returns the job with this id, or `undefined` if it was never added, was deleted, or has finished and is not kept any more.
   * Rejects like a read.
   */
  get(id: string, options?: ReadOptions): Promise<JobInfo<Data, Result> | undefined> {
    return this.#lookups.get(id, options) as Promise<JobInfo<Data, Result> | undefined>;
  }

  /**
   * Returns a page of the jobs in a state. Jobs that are waiting, delayed, running or parked are in order of their ids. Dead letters are listed
   * oldest first, and finished jobs newest first. A page can be read in parts, at different moments. Rejects like a read.
   */
  list(options: ListJobsOptions = {}): Promise<JobPage<Data, Result>> {
    return this.#lookups.list(options) as Promise<JobPage<Data, Result>>;
  }

  /**
   * Waits until a job is done, and resolves with the handler's return value. By default, there is no time limit.
   *
   * Rejects with `RAFT_JOB_FAILED` if the job is a dead letter, was cancelled or was undone. Rejects with `RAFT_UNKNOWN_JOB` if `get` would
   * not find the job, and with `RAFT_NO_RESULT` if the handler's value was not plain data of at most 16 KiB. Also rejects like a read, and
   * with `RAFT_OWNERSHIP_LOST` if the cluster is replaced. The job continues if the call is aborted or times out.
   */
  result(id: string, options: CallOptions = {}): Promise<Result> {
    return this.#lookups.result(id, options) as Promise<Result>;
  }

  /**
   * Runs the jobs of this queue. A job is done when `handler` has returned, and its writes to `tx` take effect at the same moment. If the
   * handler throws an error, nothing is written and the job runs again later.
   *
   * ```ts
   * await db.queue("mail").work(async (job, tx) => {
   *   await send(job.data, { idempotencyKey: job.idempotencyKey, signal: job.signal });
   *   tx.increment("mails");
   * }, { signal: shutdown });
   * ```
   *
   * A job can run more than once, for example if its process has died before the end was replicated. So `handler` must be safe to repeat.
   *
   * When `signal` aborts, the worker starts no more jobs and gives running handlers `graceMs` to finish. Then it aborts their signals and
   * returns their jobs to the queue. The call resolves when all handlers have ended, but does not wait for handlers that ignore their
   * signal. The call also resolves when the client is closed. The worker waits while the cluster is unavailable or not bootstrapped yet, and
   * logs a warning to the client's `logger` if no member has ever answered. Rejects like a read if all members refuse the client, and with
   * `RAFT_STOPPED` if the client is already closed.
   */
  async work(
    handler: JobHandler<Output, Result, Signals, Data>,
    options: WorkOptions = {},
  ): Promise<void> {
    throwIfInvalid(anyFunction("the first argument", handler));
    checkOptions(options, workRules);
    this.#leases.closing.throwIfAborted();
    const { concurrency = 10, graceMs = 10_000, wrapsWorkflow = false, signal } = options;
    const settings = { queue: this.name, concurrency, graceMs, wrapsWorkflow, ids: this.#ids };
    const worker = new Worker(this.#leases, {
      ...settings,
      handler: handler as JobHandler,
      parse: typeof this.#queue === "string" ? undefined : this.#queue.parse,
    });
    await worker.run(signal);
  }

  /**
   * Delivers all dead letters of the queue, and then each new one. Ends without an error when `signal` aborts or the client is closed. Throws
   * the same errors as `work`. For the current ones only, use `list({ state: "dead" })`.
   */
  deadLetters(
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): AsyncIterableIterator<DeadLetter<Data>> {
    checkOptions(options, { signal: abortSignal });
    this.#leases.closing.throwIfAborted();
    return new Events(this.#leases.closing, options.signal, (ending) => this.#deadLetters(ending));
  }

  /**
   * Runs all dead letters again with a fresh attempt count, or only the dead letter with this `id`. Skips those that were replaced. Jobs that
   * become dead letters during the call stay dead letters, even if this call has just redriven them.
   *
   * Parked jobs run again, too, and count as redriven.
   *
   * The time limit applies to each batch of 1,000 dead letters or 1 MiB. If a later batch fails, the `outcome` is `"unknown"`.
   */
  async redrive(
    options: CallOptions & { readonly id?: string | undefined } = {},
  ): Promise<RedriveResult> {
    checkOptions(options, { ...callRules, id: anything });
    const { id, ...rest } = spreadable(options);
    const command = { type: "redrive", queue: this.name, id } as const;
    const replaced: string[] = [];
    let [count, after] = [0, 0];
    try {
      for (let until: number | undefined; until === undefined || after < until;) {
        const { result } = await this.#calls.call({ ...command, after, until }, rest);
        count += result.count;
        replaced.push(...result.replaced);
        ({ after, until } = result);
      }
      return { redriven: count, replaced };
    } catch (cause) {
      throw count === 0 ? cause : partialFailure(`${count} dead letters were redriven`, cause);
    }
  }

  /**
   * Deletes the queue's current dead letters. Workflows are kept by default, because they may have steps that were not undone. With `workflows:
   * true`, workflows are deleted too, and their steps are never undone. The ids of deleted jobs are free again.
   *
   * The time limit applies to each batch of 1,000 dead letters or 1 MiB. If a later batch fails, the `outcome` is `"unknown"`.
   */
  async deleteDeadLetters(
    options: CallOptions & { readonly workflows?: boolean | undefined } = {},
  ): Promise<DeleteDeadLettersResult> {
    checkOptions(options, { ...callRules, workflows: trueOrFalse });
    const { workflows: withProgress = false, ...rest } = spreadable(options);
    const deletion = { type: "delete-dead-letters", queue: this.name, withProgress } as const;
    let [deleted, kept, after] = [0, 0, 0];
    try {
      for (let until: number | undefined; until === undefined || after < until;) {
        const { result } = await this.#calls.call({ ...deletion, after, until }, rest);
        deleted += result.count;
        kept += result.kept;
        ({ after, until } = result);
      }
      return { deleted, kept };
    } catch (cause) {
      throw deleted === 0 ? cause : partialFailure(`${deleted} dead letters were deleted`, cause);
    }
  }

  /**
   * Pauses the queue: no worker starts a job until `resume` is called. Jobs that are running continue. Rejects with `RAFT_INVALID_COMMAND`
   * if the queue does not exist, because its name may be misspelled. A queue is created by its first job, worker or call of `configure`.
   */
  pause(options?: CallOptions): Promise<void> {
    return this.#pause(true, options);
  }

  /** Resumes a paused queue. Rejects like `pause`. */
  resume(options?: CallOptions): Promise<void> {
    return this.#pause(false, options);
  }

  /**
   * Cancels the job with this id. The steps of a workflow are undone, also if it is a dead letter. Returns false if the job does not exist,
   * has finished, or is a dead letter without steps.
   *
   * If the job is running, its signal aborts, and its result has no effect. The call does not wait for the handler. Jobs with the same key
   * wait until the handler ends, for up to the worker's `graceMs`. Until then, the job counts as running. Its id is free when it has ended.
   */
  async cancel(id: string, options?: CallOptions): Promise<boolean> {
    const command = { type: "cancel-job", queue: this.name, id } as const;
    return (await this.#calls.call(command, options)).result.status === "ok";
  }

  /** Like `cancel`, but also deletes a dead letter or a finished job, and does not undo the steps of a workflow. */
  async delete(id: string, options?: CallOptions): Promise<boolean> {
    const { result } = await this.#calls.call(
      { type: "delete-job", queue: this.name, id },
      options,
    );
    return result.status !== "not-found";
  }

  /**
   * Deletes all jobs that are waiting, delayed or parked. Running jobs, dead letters and workflows that have started remain. Jobs that are added
   * during the call can remain, too. Workers go on meanwhile, unless the queue is paused.
   *
   * The time limit applies to each batch of 1,000 jobs or 1 MiB. If a later batch fails, the `outcome` is `"unknown"`.
   */
  empty(options?: CallOptions): Promise<EmptyResult> {
    return emptyQueue(this.#calls, this.name, false, options);
  }

  /**
   * Deletes the queue with all its jobs, dead letters, finished jobs, settings, subscriptions and schedules. The signals of running jobs
   * abort, and workflows are not undone. Returns false if there was nothing to delete.
   *
   * Workers do not stop. If the queue has a worker or gets a new job, it exists again with the default settings. The call takes several
   * steps, and the time limit applies to each step. If the call rejects, the queue can be paused and partly deleted: call it again.
   */
  async destroy(options?: CallOptions): Promise<boolean> {
    const queue = this.name;
    // Otherwise, waiting jobs would start in the places of those that are deleted.
    await this.#calls.call({ type: "pause-queue", queue, isPaused: true }, options);
    try {
      const hadSources = await endSources(this.#calls, queue, options);
      await emptyQueue(this.#calls, queue, true, options);
      await this.deleteDeadLetters(withOptions(options, { workflows: true }));
      const { result } = await this.#calls.call({ type: "remove-queue", queue }, options);
      return hadSources || result.status === "ok";
    } catch (cause) {
      throw partialFailure("the queue was paused for its removal", cause);
    }
  }

  async #pause(isPaused: boolean, options: CallOptions | undefined): Promise<void> {
    const command = { type: "pause-queue", queue: this.name, isPaused } as const;
    const { result } = await this.#calls.call(command, options);
    if (result.status !== "not-found") return;
    const text = `there is no queue ${format(this.name)}`;
    const advice = "check the name, or create the queue with `configure`, a worker or a job";
    throw rejection("RAFT_INVALID_COMMAND", `${text}: ${advice}`);
  }

  async *#deadLetters(signal: AbortSignal): AsyncGenerator<DeadLetter<Data>, undefined> {
    let timeline: string | undefined;
    for (let after = 0; ;) {
      const query = { type: "dead-letters", queue: this.name, after, wait: true } as const;
      let list: DeadLetterList;
      try {
        ({ answer: list, timeline } = await this.#calls.wait(query, { signal }, timeline));
      } catch (error) {
        if (!isRaftError(error, "RAFT_OWNERSHIP_LOST")) throw error;
        // The positions of another timeline are different.
        [after, timeline] = [0, undefined];
        continue;
      }
      after = list.position;
      for (const letter of list.letters) {
        await loopOf(this.#leases.settings.clock).admit(undefined);
        if (signal.aborted) return undefined;
        yield deadLetterFrom(letter) as DeadLetter<Data>;
      }
    }
  }
}

function keepOf(keep: QueueOptions["keep"] = {}): SettingsChanges {
  const { jobs, bytes, ageMs } = keep ?? { jobs: null, bytes: null, ageMs: null };
  return { keepJobs: jobs, keepBytes: bytes, keepMs: ageMs };
}

function deadLetterFrom(letter: StoredDeadLetter): DeadLetter {
  const { id, data, reason, attempt, diedAt } = letter;
  return {
    id,
    data: dataIn(data),
    error: reason,
    stack: letter.failures?.at(-1)?.stack,
    attempts: attempt,
    endedAt: new Date(diedAt),
  };
}

/** Options for `publish`. */
export interface PublishOptions extends MessageOptions, CallOptions {}

/** A topic that all clients share. You do not need to create it first. All calls reject with the same errors as a write. */
export class Topic<Data = unknown> {
  readonly name: string;
  readonly #calls: StoreCalls;
  readonly #ids: JobIds;

  /**
   * Use `Client.topic` instead. Throws `RAFT_INVALID_OPTION`.
   *
   * @hidden
   */
  constructor(calls: StoreCalls, ids: JobIds, name: string) {
    throwIfInvalid(queueRule("the name of a topic", name));
    this.name = name;
    this.#calls = calls;
    this.#ids = ids;
  }

  /**
   * Subscribes a queue, so that each later message becomes a job in that queue. Every process can call this. Rejects with
   * `RAFT_LIMIT_REACHED` if the topic would have more than 100 queues.
   */
  subscribe(queue: QueueFor<Data> | string, options?: CallOptions): Promise<void> {
    return this.#subscribe(nameOf(queue), true, options);
  }

  /** Ends the subscription of a queue. The jobs that it already has remain. */
  unsubscribe(queue: Named, options?: CallOptions): Promise<void> {
    return this.#subscribe(nameOf(queue), false, options);
  }

  /**
   * Adds a job with this data to each queue that is subscribed. The jobs have the same id. A queue that already has the message gets
   * no second job, and the status is `"exists"` if all have it. Rejects like `Queue.enqueue`. If one queue refuses the job, no queue gets it.
   */
  async publish(
    data: Data,
    options: PublishOptions = {},
  ): Promise<Pick<EnqueueResult, "id" | "index"> & { readonly status: "added" | "exists" }> {
    checkOptions(options, { ...callRules, ...messageRules });
    const { id, ...rest } = spreadable(options);
    const command = jobOperation({ type: "publish", topic: this.name, data, id }, this.#ids);
    const { index, result } = await this.#calls.call(command, rest);
    if (!hasSucceeded(result)) throw refusedJobError(command, result);
    return { id: command.id, index, status: result.status === "exists" ? "exists" : "added" };
  }

  async #subscribe(queue: string, isSubscribed: boolean, options?: CallOptions): Promise<void> {
    throwIfInvalid(queueRule("the name of a queue", queue));
    const command = { type: "subscribe", topic: this.name, queue, isSubscribed } as const;
    const { result } = await this.#calls.call(command, options);
    if (result.status !== "full") return;
    const text = `the topic ${format(this.name)} already has 100 queues`;
    throw rejection(
      "RAFT_LIMIT_REACHED",
      `${text}: unsubscribe one to make room for ${format(queue)}`,
    );
  }
}

/** The result of `empty`. */
export interface EmptyResult {
  /** Number of waiting and delayed jobs that were deleted. */
  readonly deleted: number;
  /** Number of waiting and delayed jobs that remain, because they are workflows that have started. */
  readonly kept: number;
}

async function emptyQueue(
  calls: StoreCalls,
  queue: string,
  withBegun: boolean,
  options: CallOptions | undefined,
): Promise<EmptyResult> {
  let [deleted, kept] = [0, 0];
  let next: ResultOf<"empty-queue">["next"];
  try {
    do {
      const { result } = await calls.call(
        { type: "empty-queue", queue, withBegun, ...next },
        options,
      );
      deleted += result.count;
      kept += result.kept;
      ({ next } = result);
    } while (next !== undefined);
    return { deleted, kept };
  } catch (cause) {
    throw deleted === 0 ? cause : partialFailure(`${deleted} jobs were deleted`, cause);
  }
}

/** Deletes the subscriptions and the schedules of a queue. Returns whether it had any. */
async function endSources(
  calls: StoreCalls,
  queue: string,
  options: CallOptions | undefined,
): Promise<boolean> {
  const isOwn = (source: { readonly queue: string }): boolean => source.queue === queue;
  const subscriptions = (await listSubscriptions(calls, options ?? {})).filter(isOwn);
  for (const { topic } of subscriptions)
    await calls.call({ type: "subscribe", topic, queue, isSubscribed: false }, options);
  const schedules = (await listSchedules(calls, options ?? {})).filter(isOwn);
  for (const { name } of schedules) await calls.call({ type: "delete-schedule", name }, options);
  return subscriptions.length + schedules.length > 0;
}
