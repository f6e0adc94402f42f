/** Finds and lists jobs in all states: those that have not ended, dead letters, and those that have finished recently. */

import type { Notifier, Wait } from "../../../raft/interfaces/waiting.ts";
import type { AnswerOfJobs, StoredDeadLetter, JobStatus, QueryForJobs } from "../protocol/jobs.ts";
import type { Leases } from "../../leases/state/leases.ts";
import type { DeadLetters } from "../state/dead-letters.ts";
import type { FinishedJobs } from "../state/finished.ts";
import { keyOfJob, stateOf, type Job, type JobRecords } from "../state/records.ts";
import { lengthOfFailures } from "../state/failures.ts";
import type { JobDates } from "./dates.ts";
import type { Journals } from "../state/journals.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

/** The replicated state that job queries read. */
export interface JobsState {
  readonly records: JobRecords;
  readonly deadLetters: DeadLetters;
  readonly finished: FinishedJobs;
  readonly journals: Journals;
}

type Found<Type> = Omit<Extract<AnswerOfJobs, { readonly type: Type }>, "type">;

/** A job, and the cursor to pass as `after` to get the jobs that follow it. */
type Listed = readonly [job: JobStatus, cursor: string];

export class JobLookups {
  readonly #state: JobsState;
  readonly #leases: Leases;
  readonly #notifier: Notifier;
  readonly #dates: JobDates;

  /** `notifier` must be notified with the key of each job that ends. */
  constructor(state: JobsState, leases: Leases, notifier: Notifier, dates: JobDates) {
    this.#dates = dates;
    this.#state = state;
    this.#leases = leases;
    this.#notifier = notifier;
  }

  find({ queue, id, since }: QueryForJobs<"job">): Wait | Found<"job"> {
    const jobKey = keyOfJob(queue, id);
    const live = this.#state.records.jobs.get(jobKey);
    if (live !== undefined && since === undefined)
      return { job: this.#statusOf(live), since: live.index };
    const finished = this.#state.finished.latest(queue, id);
    // The job that the caller waits for can have been cancelled, and a new job can have its id by now.
    if (finished !== undefined && (live === undefined || finished.index >= (since ?? 0)))
      return { job: this.#dates.ofJob(finished), since: undefined };
    if (live !== undefined) return this.#notifier.wait(jobKey);
    const [, letter] = this.#state.deadLetters.find(queue, id) ?? [];
    return { job: letter && statusOfLetter(this.#dates.ofLetter(letter)), since: undefined };
  }

  async list(query: QueryForJobs<"jobs">): Promise<Found<"jobs">> {
    const { listedJobs, listedLength } = this.#state.records.bounds;
    const jobs: JobStatus[] = [];
    let [read, length] = [0, 0];
    let next: string | undefined;
    for await (const [job, cursor] of this.#candidates(query)) {
      const isFull = jobs.length === query.limit || atLimit("listedJobs", read === listedJobs);
      if (isFull || atLimit("listedLength", length > listedLength)) return { jobs, next };
      if (this.#selects(query, job)) jobs.push(job);
      read += 1;
      length += lengthOfStatus(job);
      next = cursor;
    }
    return { jobs, next: undefined };
  }

  #selects({ state, group, waitingFor, minWaitMs }: QueryForJobs<"jobs">, job: JobStatus): boolean {
    if (state !== undefined && job.state !== state) return false;
    if (group !== undefined && job.group !== group) return false;
    if (waitingFor === undefined && minWaitMs === undefined) return true;
    const latest = minWaitMs ? this.#dates.now - minWaitMs : Infinity;
    const { waits = [] } = job;
    return waits.some(({ name, since }) => name === (waitingFor ?? name) && since <= latest);
  }

  #candidates(query: QueryForJobs<"jobs">): AsyncIterable<Listed> | Iterable<Listed> {
    const { queue, state, after } = query;
    if (state === "dead") return this.#letters(queue, positionIn(after) ?? 0);
    if (state === "done" || state === "undone" || state === "cancelled")
      return this.#finished(queue, positionIn(after));
    const isEmpty = state !== undefined && this.#state.records.queues.get(queue)?.[state] === 0;
    return isEmpty ? [] : this.#live(queue, after);
  }

  async *#live(queue: string, after: string | undefined): AsyncGenerator<Listed> {
    const start = after === undefined ? `${queue}\0` : `${keyOfJob(queue, after)}\0`;
    for await (const [, job] of this.#state.records.jobs.range({ start, end: `${queue}\x01` }))
      yield [this.#statusOf(job), job.id];
  }

  async *#letters(queue: string, after: number): AsyncGenerator<Listed> {
    for await (const [position, letter] of this.#state.deadLetters.after(queue, after))
      yield [statusOfLetter(this.#dates.ofLetter(letter)), String(position)];
  }

  /** Lists finished jobs, newest first. Reads them all at once, because the pages that store them change with each command. */
  #finished(queue: string, before: number | undefined): readonly Listed[] {
    const { listedJobs, listedLength } = this.#state.records.bounds;
    const found: Listed[] = [];
    let length = 0;
    for (const job of this.#state.finished.newest(queue, before)) {
      // `list` needs one more than it reads, to know that the list continues.
      const count = found.push([this.#dates.ofJob(job), String(job.position)]);
      if (count > listedJobs || length > listedLength) break;
      length += lengthOfStatus(job);
    }
    return found;
  }

  #statusOf(job: Readonly<Job>): JobStatus {
    const { id, data, time, at, key, group, priority, attempt, worker, report, error } = job;
    const lease = worker === undefined ? undefined : this.#leases.get(Number.parseInt(worker, 10));
    const { host, process } = lease ?? {};
    const times = { time, at, addedAt: job.addedAt, failures: job.failures };
    const rest = {
      key,
      group,
      priority,
      attempt,
      report,
      error,
      host,
      process,
      journal: job.journal,
      parent: job.parent,
      waits: job.state === "delayed" ? job.waits : undefined,
    };
    return this.#dates.ofJob({ id, state: stateOf(job), data, ...times, ...rest });
  }
}

function statusOfLetter(letter: StoredDeadLetter): JobStatus {
  const { id, data, key, group, priority, attempt, report, reason: error, diedAt } = letter;
  return {
    id,
    state: "dead",
    data,
    key,
    group,
    priority,
    attempt,
    report,
    error,
    failures: letter.failures,
    journal: letter.journal,
    parent: letter.parent,
    time: diedAt,
  };
}

function lengthOfStatus(job: JobStatus): number {
  const { id, data, key, group, report, result, resultProblem, error, parent } = job;
  const texts = [id, data, key, group, report, result, resultProblem, error, parent?.id];
  for (const { name } of job.waits ?? []) texts.push(name);
  return texts.reduce((sum, text = "") => sum + text.length, lengthOfFailures(job));
}

function positionIn(cursor: string | undefined): number | undefined {
  const position = Number.parseInt(cursor ?? "", 10);
  return Number.isSafeInteger(position) && position >= 0 ? position : undefined;
}
