/** Reads the jobs of a queue: one by its id, a page of a list, or the result of a job when it has ended. */

import {
  anything,
  callRules,
  checkOptions,
  integer,
  oneOf,
  readRules,
  spreadable,
} from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import type { CallOptions, ReadOptions } from "../../../raft/client/options.ts";
import { RaftError } from "../../../raft/errors.ts";
import { jobIdRule, MAX_DELAY_MS, stepNameRule } from "../protocol/job-operations.ts";
import type { JobPriority } from "../protocol/job-operations.ts";
import { JOB_STATES, type JobState } from "../../protocol/results.ts";
import type { JobStatus, QueryForJobs } from "../protocol/jobs.ts";
import { dataIn } from "../../protocol/plain-data.ts";
import type { ClientLeases } from "../../leases/client/leases.ts";
import { StepList, type StepInfo } from "./history.ts";

/** A job as `get` and `list` return it. */
export interface JobInfo<Data = unknown, Result = unknown> {
  readonly id: string;
  /**
   * The state of the job. `"delayed"`: the job is not due yet, waits for its next attempt, or is a workflow that waits.
   * `"parked"`: the job waits for other code, and `error` says why. It keeps its attempts, its signals and its `key`.
   * `"dead"`: the job is a dead letter.
   * `"undone"`: the job is a workflow whose steps were undone.
   */
  readonly state: JobState;
  /** The data of the job or, after `flow.restart`, of its present round. */
  readonly data: Data;
  /** Starts at 1, and rises with each `flow.restart`. */
  readonly round: number;
  /** The workflow that has added the job with `flow.child`. It may have ended. */
  readonly parent: { readonly queue: string; readonly id: string } | undefined;
  readonly key: string | undefined;
  readonly group: string | undefined;
  readonly priority: JobPriority;
  /** Number of attempts so far, including one that is running. */
  readonly attempts: number;
  /** The last value of `job.progress`, which can be from an earlier attempt. */
  readonly progress: unknown;
  /** The value that the handler has returned, if the job is done. */
  readonly result: Result | undefined;
  /** The reason why `result` is missing: the handler's return value was too large or was not plain data. */
  readonly resultProblem: string | undefined;
  /** The reason of the last failure, even if a later attempt has succeeded. For a workflow that was undone: at which step it stopped, and why. */
  readonly error: string | undefined;
  /** The stack trace from the last failed attempt, if the handler threw an error. It has at most 2,000 characters. */
  readonly stack: string | undefined;
  /** The last five failed attempts since the job was added or redriven, the oldest first. */
  readonly failures: readonly { readonly at: Date; readonly error: string }[];
  /** When the job was added or redriven, or `undefined` for a dead letter. All dates use the time that a majority of members agrees on. */
  readonly addedAt: Date | undefined;
  /** When a delayed job becomes due, or since when a job has been waiting or parked. `undefined` if a workflow waits only for a signal. */
  readonly dueAt: Date | undefined;
  /** When the current attempt started. For a finished job, this is the start of its last attempt. */
  readonly startedAt: Date | undefined;
  /** When the job has finished or become a dead letter. */
  readonly endedAt: Date | undefined;
  /** Host name of the worker that is running the job or has finished it. */
  readonly host: string | undefined;
  /** Process id of the worker that is running the job or has finished it. */
  readonly process: number | undefined;
  /**
   * The signals, sleeps, children and steps for which a delayed workflow waits: at most 100, the longest wait first. Each name appears once, without the
   * number of a repeat. A step waits between its attempts. The list is empty for all other jobs.
   */
  readonly waitingFor: readonly {
    readonly kind: StepInfo["kind"];
    readonly name: string;
    readonly since: Date;
  }[];
  /**
   * The recorded steps and waits of a workflow, the oldest first. Only `get` returns them. A step without an `undo` appears when its first
   * attempt has ended. The list of a finished workflow is empty if its queue has dropped the steps to stay within `keep.bytes`.
   */
  readonly steps?: readonly StepInfo[];
}

/** Options for `Queue.list`. `timeoutMs` limits each of its reads. */
export interface ListJobsOptions extends ReadOptions {
  /** Lists only the jobs in this state. Default: all jobs that are waiting, delayed, running or parked, and with `group` those in all states. */
  readonly state?: JobState | undefined;
  /** Lists only the jobs of this group. The children of a workflow have its group, unless they name another one. */
  readonly group?: string | undefined;
  /** Lists only the delayed workflows that wait for a signal, a sleep, a child or a step with this name. See `JobInfo.waitingFor`. */
  readonly waitingFor?: string | undefined;
  /** Lists only the delayed workflows with a wait that began at least this many milliseconds ago. With `waitingFor`, only that wait counts. */
  readonly minWaitMs?: number | undefined;
  /** The value of `next` in the previous page of the same list. */
  readonly after?: string | undefined;
  /** Maximum number of jobs, from 1 to 1,000. Default 100. */
  readonly limit?: number | undefined;
}

/** A page of a list of jobs. */
export interface JobPage<Data = unknown, Result = unknown> {
  readonly jobs: readonly JobInfo<Data, Result>[];
  /** Cursor to pass as `after` to get the next page, which can be empty. `undefined` at the end of the list. */
  readonly next: string | undefined;
}

/** The latest time that a `Date` can represent. Members also accept later times. */
const MAX_DATE_MS = 8.64e15;

/** The lists that together have all jobs of a queue, in the order in which a job passes them. `undefined` has those that have not ended. */
const ALL_LISTS = [undefined, "dead", "done", "cancelled", "undone"] as const;

type Selection = Omit<QueryForJobs<"jobs">, "type" | "queue">;

const listRules = {
  ...readRules,
  state: oneOf(...JOB_STATES),
  group: jobIdRule,
  waitingFor: stepNameRule,
  minWaitMs: integer(0),
  after: anything,
  limit: integer(1, 1_000),
};

export class JobLookups {
  readonly #leases: ClientLeases;
  readonly #queue: string;

  constructor(leases: ClientLeases, queue: string) {
    this.#leases = leases;
    this.#queue = queue;
  }

  async get(id: string, options: ReadOptions | undefined): Promise<JobInfo | undefined> {
    const query = { type: "job", queue: this.#queue, id } as const;
    const { job } = (await this.#leases.calls.ask(query, options)).answer;
    if (job?.journal === undefined) return job && infoOf(job);
    const { journal, state } = job;
    const steps = new StepList();
    let origin = 0;
    while (steps.length < journal.length) {
      const page = { id: journal.id, after: steps.length, wait: false, withDates: true };
      const { answer } = await this.#leases.calls.ask({ type: "journal", ...page }, options);
      // The job has restarted meanwhile, or its journal was deleted.
      if (answer.entries.length === 0) return this.get(id, options);
      for (const [at, entry] of answer.entries.slice(0, journal.length - page.after).entries())
        steps.add(entry, answer.dates?.[at] ?? 0);
      ({ origin } = answer);
    }
    const ofLive = journal.cause === undefined ? "running" : "undoing";
    const phase = state === "done" || state === "undone" ? "finished" : ofLive;
    return { ...infoOf(job), steps: steps.describe(origin, phase) };
  }

  async list(options: ListJobsOptions): Promise<JobPage> {
    checkOptions(options, listRules);
    const {
      state,
      group,
      waitingFor,
      minWaitMs,
      after,
      limit = 100,
      ...rest
    } = spreadable(options);
    const filter = { state, group, waitingFor, minWaitMs };
    const jobs: JobInfo[] = [];
    let next = after;
    do {
      const selection = { ...filter, after: next, limit: limit - jobs.length };
      const part = await (group === undefined
        ? this.#part(selection, rest)
        : this.partOfAll(selection, rest));
      jobs.push(...part.jobs);
      ({ next } = part);
    } while (next !== undefined && jobs.length < limit);
    return { jobs, next };
  }

  /** Reads part of a list with one request. The member looks at up to 1,000 jobs, so the result can be empty although more jobs follow. */
  async #part(selection: Selection, options: ReadOptions): Promise<JobPage> {
    const query = { type: "jobs", queue: this.#queue, ...selection } as const;
    const { jobs, next } = (await this.#leases.calls.ask(query, options)).answer;
    return { jobs: jobs.map(infoOf), next };
  }

  /** Like `#part`, but the default is all states. A position is the number of a list, followed by the position in this list. */
  async partOfAll(selection: Selection, options: ReadOptions): Promise<JobPage> {
    if (selection.state !== undefined) return await this.#part(selection, options);
    const [, at = 0, after] = /^(\d)(.+)?/s.exec(selection.after ?? "") ?? [];
    const { jobs, next } = await this.#part(
      { ...selection, state: ALL_LISTS[+at], after },
      options,
    );
    if (next !== undefined) return { jobs, next: `${at}${next}` };
    return { jobs, next: +at + 1 < ALL_LISTS.length ? String(+at + 1) : undefined };
  }

  async result(id: string, options: CallOptions): Promise<unknown> {
    checkOptions(options, callRules);
    const { calls } = this.#leases;
    const name = `the job ${format(id)} of the queue ${format(this.#queue)}`;
    const query = { type: "job", queue: this.#queue, id } as const;
    using scope = this.#leases.scopeOf(options, `${name} has not ended`);
    const { signal } = scope;
    const { answer, timeline } = await scope.race(calls.wait(query, { signal }, undefined));
    const { job, since } = answer;
    if (since === undefined) return resultOf(name, job);
    const ended = calls.wait({ ...query, since }, { signal }, timeline);
    return resultOf(name, (await scope.race(ended)).answer.job);
  }
}

export function dateOf(moment: number | undefined): Date | undefined {
  return moment === undefined ? undefined : new Date(moment);
}

export function infoOf(job: JobStatus): JobInfo {
  const { id, state, key, priority, attempt, resultProblem, error, host, process, time } = job;
  const isQueued = state === "waiting" || state === "delayed" || state === "parked";
  // A wait without a limit has the longest delay. The dates are not exact, because the wall clock can be set back.
  const isEndless = job.journal !== undefined && time - (job.addedAt ?? 0) > 0.99 * MAX_DELAY_MS;
  return {
    id,
    state,
    data: dataIn(job.data),
    round: job.round ?? job.journal?.round ?? 1,
    parent: job.parent && { queue: job.parent.queue, id: job.parent.id },
    key,
    group: job.group,
    priority,
    attempts: attempt,
    progress: job.report === undefined ? undefined : dataIn(job.report),
    result: job.result === undefined ? undefined : dataIn(job.result),
    resultProblem,
    error,
    stack: job.failures?.at(-1)?.stack,
    failures: (job.failures ?? []).map((failure) => ({
      at: new Date(failure.time),
      error: failure.reason,
    })),
    addedAt: dateOf(job.addedAt),
    dueAt:
      job.at === undefined
        ? dateOf(isQueued && !isEndless ? time : undefined)
        : new Date(Math.min(job.at, MAX_DATE_MS)),
    startedAt: dateOf(state === "running" ? time : job.startedAt),
    endedAt: dateOf(isQueued || state === "running" ? undefined : time),
    host,
    process,
    waitingFor: (job.waits ?? []).map((wait) => ({ ...wait, since: new Date(wait.since) })),
  };
}

/** Returns the result of a job that has ended, or throws an error that says why there is none. */
function resultOf(name: string, job: JobStatus | undefined): unknown {
  if (job === undefined) {
    const causes = "it was never added, was deleted, or has finished and is not kept any more";
    throw new RaftError("RAFT_UNKNOWN_JOB", `${name} does not exist: ${causes}`);
  }
  const { state, result, resultProblem, error = "no reason was given" } = job;
  if (state === "cancelled") throw new RaftError("RAFT_JOB_FAILED", `${name} was cancelled`);
  if (state !== "done") {
    const fate = state === "dead" ? "is a dead letter" : "was undone";
    throw new RaftError("RAFT_JOB_FAILED", `${name} ${fate}: ${error}`);
  }
  if (resultProblem === undefined) return result === undefined ? undefined : dataIn(result);
  throw new RaftError("RAFT_NO_RESULT", `${name} is done, but has no result: ${resultProblem}`);
}
