/** The jobs of all queues that do not run: they are delayed or parked, wait for another job with the same key, or can start. */

import type { StateTable, Tables } from "../../../raft/interfaces/tables.ts";
import type { JobContent } from "../protocol/jobs.ts";
import type { Budget } from "../../state/budget.ts";
import { appendTo, removeFrom, type Relink } from "../../state/linked-records.ts";
import { plainCodec } from "../../state/record-codecs.ts";
import type { DelayedJobs } from "./delayed.ts";
import { ReadyJobs } from "./ready.ts";
import { keyOfJob } from "./records.ts";
import type { DueTime, Job, JobRecords, Queue } from "./records.ts";
import type { JobPriority } from "../protocol/job-operations.ts";
import { hasStarted } from "../protocol/journals.ts";

/** The parts of `Jobs` that the backlog uses. */
interface Context {
  readonly delayed: DelayedJobs;
  readonly records: JobRecords;
}

export class Backlog {
  readonly #records: JobRecords;
  readonly #ready: ReadyJobs;
  readonly #delayed: DelayedJobs;
  readonly #budget: Budget;
  /** For each job key, the number of delayed jobs that have not joined its line yet. They all wait in one `lane`, so that they wake in order. */
  readonly #expected: StateTable<readonly [count: number, lane: JobPriority]>;

  constructor(tables: Tables, { records, delayed }: Context, budget: Budget) {
    this.#budget = budget;
    this.#expected = tables.table("delayed-keys", plainCodec());
    this.#records = records;
    this.#ready = new ReadyJobs(records);
    this.#delayed = delayed;
  }

  /** Makes a job wait until a cluster time, or until its appointment. A job that holds its key keeps it. */
  delay(queue: Queue, job: Job, until: number): void {
    job.state = "delayed";
    job.worker = undefined;
    job.time = until;
    job.order = queue.order += 1;
    this.#budget.added += 1;
    this.#delayed.add(job, this.#countDelayed(queue, job, 1));
  }

  /** Adds a job at the end of the parked ones. It keeps its key. */
  park(queue: Queue, jobKey: string, job: Job, time: number): void {
    const { parked } = this.#records;
    const empty = { first: undefined, last: undefined, moves: 0, restsUntil: 0, redriven: 0 };
    if ((queue.parked += 1) === 1) parked.add(queue.name, { ...empty, cursors: {} });
    Object.assign(job, { state: "parked", worker: undefined, time, order: (queue.order += 1) });
    Object.assign(job, appendTo(parked.linked(queue.name), jobKey, this.#relink));
  }

  #unpark(queue: Queue, jobKey: string, job: Job): void {
    job.error = undefined;
    if ((queue.parked -= 1) === 0) return this.#records.parked.delete(queue.name);
    const list = this.#records.parked.linked(queue.name);
    for (const [cursor, at] of Object.entries(list.cursors)) {
      if (at !== jobKey) continue;
      if (at === list.first) delete list.cursors[cursor];
      else list.cursors[cursor] = job.previous as string;
    }
    removeFrom(list, jobKey, job, this.#relink);
  }

  /** Adds a job that `DelayedJobs` has found due. Returns its queue. */
  addDue(jobKey: string, time: number): Queue {
    const job = this.#records.jobs.linked(jobKey);
    const queue = this.#records.queues.linked(job.queue);
    this.#countDelayed(queue, job, -1);
    this.#admit(queue, jobKey, job, time);
    return queue;
  }

  /** Adds a job that is due. It can start, unless another job holds its key. */
  add(queue: Queue, jobKey: string, job: Job, time: number): void {
    const line = this.#budget.isBehind("jobs") ? awaitedLineOf(job) : undefined;
    // An overdue job with the same key must get its place first.
    if (line !== undefined && this.#expected.get(line) !== undefined) this.delay(queue, job, time);
    else this.#admit(queue, jobKey, job, time);
  }

  #admit(queue: Queue, jobKey: string, job: Job, time: number): void {
    queue.waiting += 1;
    job.time = time;
    job.worker = undefined;
    job.at = undefined;
    if (job.key !== undefined && !job.holdsKey) {
      job.holdsKey = this.#lineUp(keyOfJob(job.queue, job.key), jobKey, job);
      job.state = "blocked";
      if (!job.holdsKey) return;
    }
    this.#ready.add(queue, jobKey, job);
  }

  /** Removes the job that starts next, and returns its key. Returns `undefined` if no job can start. */
  take(queue: Queue): string | undefined {
    const jobKey = this.#ready.take(queue);
    if (jobKey !== undefined) queue.waiting -= 1;
    return jobKey;
  }

  /** Removes a job that does not run. It keeps its key. */
  remove(queue: Queue, jobKey: string, job: Job): void {
    if (job.state === "parked") return this.#unpark(queue, jobKey, job);
    if (job.state === "delayed")
      return this.#delayed.delete(job, this.#countDelayed(queue, job, -1));
    if (job.state === "blocked") {
      const blocked = this.#records.keys.linked(keyOfJob(job.queue, job.key ?? ""));
      removeFrom(blocked, jobKey, job, this.#relink);
    } else this.#ready.remove(queue, jobKey, job);
    queue.waiting -= 1;
  }

  /**
   * Changes the content and the due time of a job that is not running, but not its `key`. The job keeps its place if it remains due and in the same list. A
   * postponed job gives up its key, unless the job is a workflow that has started.
   */
  change(
    queue: Queue,
    jobKey: string,
    { dueAt, at, ...content }: JobContent & DueTime,
    time: number,
  ): void {
    const job = this.#records.jobs.linked(jobKey);
    const isDue = at === undefined && dueAt <= time;
    const keepsKey = isDue || hasStarted(job);
    const isInSameLane = content.priority === job.priority && content.group === job.group;
    const isInSameList = job.state === "blocked" || (job.state === "ready" && isInSameLane);
    if (isDue && isInSameList) return void Object.assign(job, content);
    this.remove(queue, jobKey, job);
    if (!keepsKey) this.releaseKey(queue, job);
    Object.assign(job, content, { at, holdsKey: keepsKey && job.holdsKey });
    if (isDue) this.add(queue, jobKey, job, time);
    else this.delay(queue, job, dueAt);
  }

  /** Returns whether another job waits behind this one for its key. A delayed job has no place in the line, unless it holds the key. */
  isFollowed({ queue, key = "", holdsKey, state, next }: Readonly<Job>): boolean {
    const mayBeOverdue =
      this.#budget.isBehind("jobs") && this.#expected.get(keyOfJob(queue, key)) !== undefined;
    if (mayBeOverdue && (holdsKey || state === "blocked")) return true;
    if (holdsKey) return this.#records.keys.read(keyOfJob(queue, key)).first !== undefined;
    return state === "blocked" && next !== undefined;
  }

  /** Passes the key of a job that has ended to the next job that waits for this key. */
  releaseKey(queue: Queue, { holdsKey, key: name = "" }: Pick<Job, "holdsKey" | "key">): void {
    if (!holdsKey) return;
    const key = keyOfJob(queue.name, name);
    const blocked = this.#records.keys.linked(key);
    const next = blocked.first;
    if (next === undefined) return this.#records.keys.delete(key);
    const entry = this.#records.jobs.linked(next);
    removeFrom(blocked, next, { previous: undefined, next: entry.next }, this.#relink);
    entry.holdsKey = true;
    this.#ready.add(queue, next, entry);
  }

  /** If the key is free, takes it and returns true. Otherwise appends the job to the key's waiting line and returns false. */
  #lineUp(key: string, jobKey: string, job: Job): boolean {
    const blocked = this.#records.keys.open(key);
    if (blocked === undefined) this.#records.keys.add(key, { first: undefined, last: undefined });
    else Object.assign(job, appendTo(blocked, jobKey, this.#relink));
    return blocked === undefined;
  }

  /** Counts a delayed job, and returns the priority in whose lane it waits. */
  #countDelayed(queue: Queue, job: Job, by: number): JobPriority {
    queue.delayed += by;
    const line = awaitedLineOf(job);
    if (line === undefined) return job.priority;
    const [count, lane] = this.#expected.get(line) ?? [0, job.priority];
    if (count + by === 0) this.#expected.delete(line);
    else this.#expected.set(line, [count + by, lane]);
    return lane;
  }

  readonly #relink: Relink = (name, link, neighbour) => {
    this.#records.jobs.linked(name)[link] = neighbour;
  };
}

/** Returns the key of the line that a job must join before it can start, if any. */
function awaitedLineOf({ queue, key, holdsKey }: Job): string | undefined {
  return key === undefined || holdsKey ? undefined : keyOfJob(queue, key);
}
