/**
 * The jobs that have finished recently, with their results. Those of a queue form a list in the order of their ends, which has the last
 * job of each id. The oldest ones are deleted when the list exceeds the settings of the queue.
 */

import { MAX_KEPT_BYTES, MAX_KEPT_JOBS } from "../../protocol/jobs.ts";
import type { FinishedState, JobStatus } from "../../protocol/jobs.ts";
import { Deadlines } from "../deadlines.ts";
import type { LeaseHolder } from "../leases.ts";
import { appendTo, removeFrom } from "../linked-records.ts";
import type { LinkedList, Links, Relink } from "../linked-records.ts";
import type { Moment } from "../moment.ts";
import { plainCodec } from "../record-codecs.ts";
import type { Drafts, UndoableTables } from "../undoable-tables.ts";
import { keyOfJob } from "./records.ts";
import type { Job, Queue } from "./records.ts";

/**
 * Minimum time in milliseconds for which a job is kept despite the settings, as long as the list is within their maximums. So a caller
 * gets its result even if many jobs end together, or it has to find a new leader.
 */
const GRACE_MS = 10_000;

/** Jobs that are too old are deleted in this many steps per `keepMs`, because each step costs an idle cluster a log entry. */
const STEPS = 10;

/** The outcome of a job that has finished. */
export interface Ending extends Pick<JobStatus, "result" | "resultProblem" | "error"> {
  readonly state: FinishedState;
}

/** A job that has finished. Its `time` is the cluster time of its end. */
export interface FinishedJob extends JobStatus, Links, Pick<Job, "index"> {
  /** Position in the list. Positions rise, but can have gaps. */
  readonly position: number;
  readonly bytes: number;
}

/** The finished jobs of a queue. */
interface List extends LinkedList {
  count: number;
  bytes: number;
  /** The position of the last job that was added. */
  position: number;
  /** The highest id that a job of this list had. */
  highestId: string;
  /** The cluster time at which the first job is deleted, or 0 if there is none. */
  deadline: number;
}

export class FinishedJobs {
  /** The moments at which queues delete jobs. Unlike other deadlines, they do not make an idle cluster write once a minute. */
  readonly deadlines: Deadlines;
  readonly #jobs: Drafts<FinishedJob>;
  readonly #lists: Drafts<List>;

  constructor(tables: UndoableTables) {
    this.deadlines = new Deadlines(tables, "finished-deadlines");
    this.#jobs = tables.drafts("finished-jobs", plainCodec<FinishedJob>());
    this.#lists = tables.drafts("finished-lists", plainCodec<List>());
  }

  get(jobKey: string): Readonly<FinishedJob> | undefined {
    return this.#jobs.get(jobKey);
  }

  /** Returns the jobs of a queue, the newest first. `after` is the job before the first one, which need not exist any more. */
  *newest(
    queue: string,
    after?: Pick<FinishedJob, "id" | "position">,
  ): Generator<Readonly<FinishedJob>> {
    const { first, last } = this.#lists.get(queue) ?? {};
    const start = after && keyOfJob(queue, after.id);
    const isThere = start !== undefined && this.get(start)?.position === after?.position;
    for (let jobKey = isThere ? start : last; jobKey !== undefined;) {
      const job: Readonly<FinishedJob> = this.#jobs.read(jobKey);
      if (job.position < (after?.position ?? Infinity)) yield job;
      jobKey = jobKey === first ? undefined : job.previous;
    }
  }

  /** Adds a job in place of an earlier one with its id. `holder` is the process that ran it. The caller must then call `trim`. */
  add(
    jobKey: string,
    job: Readonly<Job>,
    { state, result, resultProblem, error = job.saga?.cause ?? job.error }: Ending,
    { time }: Moment,
    holder?: LeaseHolder,
  ): void {
    const { id, data, key, group, report } = job;
    const list = this.#openList(job.queue);
    // Most ids rise, so there is usually no need to search the database.
    if (id > list.highestId) list.highestId = id;
    else this.delete(job.queue, jobKey);
    let bytes = 0;
    for (const text of [id, data, key, group, report, result, resultProblem, error])
      if (text !== undefined) bytes += Buffer.byteLength(text);
    list.count += 1;
    list.bytes += bytes;
    list.position += 1;
    const { previous, next } = appendTo(list, jobKey, this.#relink);
    this.#jobs.add(jobKey, {
      id,
      state,
      data,
      key,
      group,
      priority: job.priority,
      attempt: job.attempt,
      report,
      result,
      resultProblem,
      error,
      time,
      addedAt: job.addedAt,
      startedAt: job.state === "running" ? job.time : undefined,
      host: holder?.host,
      process: holder?.process,
      epoch: holder?.epoch,
      index: job.index,
      position: list.position,
      bytes,
      previous,
      next,
    });
  }

  /** Deletes a job. Returns whether it existed. The caller must then call `trim`. */
  delete(queue: string, jobKey: string): boolean {
    const job = this.get(jobKey);
    if (job === undefined) return false;
    const list = this.#lists.linked(queue);
    removeFrom(list, jobKey, job, this.#relink);
    list.count -= 1;
    list.bytes -= job.bytes;
    this.#jobs.delete(jobKey);
    return true;
  }

  /** Deletes all jobs of a queue, which are at most 10,000. */
  clear(queue: string): void {
    const list = this.#lists.get(queue);
    if (list === undefined) return;
    for (const { id } of this.newest(queue)) this.#jobs.delete(keyOfJob(queue, id));
    this.deadlines.delete({ time: list.deadline, kind: "queue", id: queue });
    this.#lists.delete(queue);
  }

  /** Deletes the jobs that a queue does not keep at this cluster time, and sets the deadline for the next one. */
  trim(queue: Readonly<Queue>, time: number): void {
    const { name } = queue;
    for (let list = this.#lists.get(name); list !== undefined; list = this.#lists.get(name)) {
      const { first } = list;
      const due = first === undefined ? 0 : dueTime(queue, list, this.#jobs.read(first).time);
      if (first === undefined || due > time)
        return this.#setDeadline(name, list.deadline, due, time);
      this.delete(name, first);
    }
  }

  #setDeadline(id: string, before: number, time: number, now: number): void {
    if (time === before) return;
    // A deadline that has passed does not exist any more.
    if (before > now) this.deadlines.delete({ time: before, kind: "queue", id });
    if (time !== 0) this.deadlines.add({ time, kind: "queue", id });
    this.#lists.linked(id).deadline = time;
  }

  #openList(queue: string): List {
    const found = this.#lists.open(queue);
    if (found !== undefined) return found;
    const numbers = { count: 0, bytes: 0, position: 0, deadline: 0 };
    const list = { first: undefined, last: undefined, highestId: "", ...numbers };
    this.#lists.add(queue, list);
    return list;
  }

  readonly #relink: Relink = (jobKey, link, neighbour) => {
    this.#jobs.linked(jobKey)[link] = neighbour;
  };
}

/** Returns the cluster time from which on the first job of a list is not kept. It has finished at the cluster time `end`. */
function dueTime(queue: Readonly<Queue>, { count, bytes }: Readonly<List>, end: number): number {
  if (count > MAX_KEPT_JOBS || bytes > MAX_KEPT_BYTES) return 0;
  const graceEnd = roundUp(end + GRACE_MS, GRACE_MS);
  if (count > queue.keepJobs || bytes > queue.keepBytes) return graceEnd;
  return Math.max(graceEnd, roundUp(end + queue.keepMs, Math.ceil(queue.keepMs / STEPS)));
}

function roundUp(time: number, step: number): number {
  return Math.ceil(time / step) * step;
}
