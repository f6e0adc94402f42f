/** The jobs of all queues that do not run: they are delayed, wait for another job with the same key, or can start. */

import type { Deadline, Deadlines } from "../deadlines.ts";
import { appendTo, removeFrom, replaceIn } from "../linked-records.ts";
import type { Links, Relink } from "../linked-records.ts";
import { ReadyJobs } from "./ready.ts";
import { isSuspect, keyOfJob } from "./records.ts";
import type { DueTime, Job, JobContent, JobRecords, Queue, Successor } from "./records.ts";
import { hasStarted } from "../../protocol/journals.ts";

/** Numbers are padded with zeros to this many digits, which is enough for every safe integer. */
const ORDER_DIGITS = 16;

/** The prefix that distinguishes a successor from its job in the waiting line of a key and in deadlines. Queue names cannot contain it. */
export const SUCCESSOR = "\0";

/** The new content and time of a job. */
type Change = JobContent & DueTime & Pick<Job, "sharedLosses">;

export class Backlog {
  readonly #records: JobRecords;
  readonly #ready: ReadyJobs;
  readonly #deadlines: Deadlines;
  readonly #appointments: Deadlines;

  /** `deadlines` uses cluster time, and `appointments` uses wall-clock time. */
  constructor(records: JobRecords, deadlines: Deadlines, appointments: Deadlines) {
    this.#records = records;
    this.#ready = new ReadyJobs(records);
    this.#deadlines = deadlines;
    this.#appointments = appointments;
  }

  /** Makes a job wait until a cluster time, or until its appointment. A job that holds its key keeps it. */
  delay(queue: Queue, jobKey: string, job: Job, until: number): void {
    job.state = "delayed";
    job.worker = undefined;
    job.time = until;
    job.order = queue.order += 1;
    queue.delayed += 1;
    this.#deadlinesOf(job).add(deadlineOf(jobKey, job));
  }

  /** Adds the job of a deadline that has passed. Returns its queue. */
  addDue(deadlineId: string, time: number): Queue {
    const name = deadlineId.slice(ORDER_DIGITS + 1);
    const jobKey = successorIn(name) ?? name;
    const job = this.#records.jobs.linked(jobKey);
    const queue = this.#records.queues.linked(job.queue);
    if (name === jobKey) {
      queue.delayed -= 1;
      this.add(queue, jobKey, job, time);
    } else this.#records.successors.linked(jobKey).place = "due";
    if (job.hasSuccessor) this.#lineUpSuccessor(jobKey);
    return queue;
  }

  /** Adds a job that is due. It can start, unless another job holds its key. */
  add(queue: Queue, jobKey: string, job: Job, time: number): void {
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
    if (job.state === "delayed") {
      this.#deadlinesOf(job).delete(deadlineOf(jobKey, job));
      queue.delayed -= 1;
      return;
    }
    if (job.state === "blocked") {
      const blocked = this.#records.keys.linked(keyOfJob(job.queue, job.key ?? ""));
      removeFrom(blocked, jobKey, job, this.#relink);
    } else this.#ready.remove(queue, jobKey, job);
    queue.waiting -= 1;
  }

  /**
   * Changes the content and the due time of a job that is not running. The job keeps its place if it remains due and in the same list. A
   * postponed job gives up its key, unless the job is a workflow that has started.
   */
  change(queue: Queue, jobKey: string, { dueAt, at, ...content }: Change, time: number): void {
    const job = this.#records.jobs.linked(jobKey);
    const isDue = at === undefined && dueAt <= time;
    const keepsKey = content.key === job.key && (isDue || hasStarted(job));
    const isInSameLane =
      content.priority === job.priority &&
      content.group === job.group &&
      isSuspect({ ...job, ...content }) === isSuspect(job);
    const isInSameList = job.state === "blocked" || (job.state === "ready" && isInSameLane);
    if (isDue && keepsKey && isInSameList) return void Object.assign(job, content);
    this.remove(queue, jobKey, job);
    if (!keepsKey) this.releaseKey(queue, job);
    Object.assign(job, content, { at, holdsKey: keepsKey && job.holdsKey });
    if (isDue) this.add(queue, jobKey, job, time);
    else this.delay(queue, jobKey, job, dueAt);
  }

  /**
   * Sets the content and the due time of a successor, and places it in the waiting line of its key. The successor keeps its old place if it
   * remains due and has the same key.
   */
  placeSuccessor(queue: Queue, jobKey: string, change: Change, time: number): void {
    const successor = this.#records.successors.linked(jobKey);
    const isDue = change.at === undefined && change.dueAt <= time;
    const keepsPlace = isDue && change.key === successor.key && isInLine(successor);
    if (!keepsPlace) this.removeSuccessor(queue, jobKey, successor);
    Object.assign(successor, change);
    if (keepsPlace || successor.key === undefined) return;
    successor.place = isDue ? "due" : "delayed";
    if (isDue) return this.#lineUpSuccessor(jobKey);
    successor.order = queue.order += 1;
    this.#deadlinesOf(successor).add(deadlineOfSuccessor(jobKey, successor));
  }

  /** Removes a successor from the waiting line of its key, or cancels its deadline. Releases the key if the successor holds it. */
  removeSuccessor(queue: Queue, jobKey: string, successor: Successor): void {
    const { place, key = "", previous, next } = successor;
    if (place === undefined) return;
    successor.place = undefined;
    if (place === "delayed")
      this.#deadlinesOf(successor).delete(deadlineOfSuccessor(jobKey, successor));
    if (place === "holding") this.releaseKey(queue, { holdsKey: true, key });
    if (place !== "blocked") return;
    const blocked = this.#records.keys.linked(keyOfJob(queue.name, key));
    removeFrom(blocked, SUCCESSOR + jobKey, { previous, next }, this.#relink);
  }

  /** Adds a job that was a successor until now. The job takes over the successor's place in the waiting line of its key. */
  addInPlace(queue: Queue, jobKey: string, job: Job, successor: Successor, time: number): void {
    const { place, key = "", previous, next } = successor;
    job.holdsKey = place === "holding";
    if (job.holdsKey) return this.add(queue, jobKey, job, time);
    queue.waiting += 1;
    Object.assign(job, { state: "blocked", time, at: undefined, previous, next });
    const blocked = this.#records.keys.linked(keyOfJob(queue.name, key));
    replaceIn(blocked, [SUCCESSOR + jobKey, jobKey], job, this.#relink);
  }

  /** Passes the key of a job that has ended to the next job that waits for this key. */
  releaseKey(queue: Queue, { holdsKey, key: name = "" }: Pick<Job, "holdsKey" | "key">): void {
    if (!holdsKey) return;
    const key = keyOfJob(queue.name, name);
    const blocked = this.#records.keys.linked(key);
    const next = blocked.first;
    if (next === undefined) return this.#records.keys.delete(key);
    const entry = this.#entryOf(next);
    removeFrom(blocked, next, { previous: undefined, next: entry.next }, this.#relink);
    if (!("state" in entry)) return void (entry.place = "holding");
    entry.holdsKey = true;
    this.#ready.add(queue, next, entry);
  }

  /** Adds a successor to the line of its key if it is due. */
  #lineUpSuccessor(jobKey: string): void {
    const job = this.#records.jobs.read(jobKey);
    // If the successor came before this job in a line, each would wait for the other.
    if (job.state === "delayed" && job.key !== undefined && !job.holdsKey) return;
    const successor = this.#records.successors.linked(jobKey);
    if (successor.place !== "due") return;
    const key = keyOfJob(job.queue, successor.key ?? "");
    successor.place = this.#lineUp(key, SUCCESSOR + jobKey, successor) ? "holding" : "blocked";
  }

  /** If the key is free, takes it and returns true. Otherwise appends the job or successor to the key's waiting line and returns false. */
  #lineUp(key: string, name: string, entry: Partial<Links>): boolean {
    const blocked = this.#records.keys.open(key);
    if (blocked === undefined) this.#records.keys.add(key, { first: undefined, last: undefined });
    else Object.assign(entry, appendTo(blocked, name, this.#relink));
    return blocked === undefined;
  }

  #entryOf(name: string): Job | Successor {
    const { jobs, successors } = this.#records;
    const jobKey = successorIn(name);
    return jobKey === undefined ? jobs.linked(name) : successors.linked(jobKey);
  }

  #deadlinesOf({ at }: Pick<Job, "at">): Deadlines {
    return at === undefined ? this.#deadlines : this.#appointments;
  }

  readonly #relink: Relink = (name, link, neighbour) => {
    this.#entryOf(name)[link] = neighbour;
  };
}

/** Returns whether a successor holds its key or waits for it. */
export function isInLine({ place }: Successor): boolean {
  return place === "blocked" || place === "holding";
}

/** If this is the name of a successor, returns the key of its record. */
function successorIn(name: string): string | undefined {
  return name.startsWith(SUCCESSOR) ? name.slice(SUCCESSOR.length) : undefined;
}

function deadlineOfSuccessor(jobKey: string, { dueAt, at, order = 0 }: Successor): Deadline {
  return deadlineOf(SUCCESSOR + jobKey, { time: dueAt, at, order });
}

/**
 * Returns the deadline of a delayed job. The deadlines of jobs that become due at the same time are in the order in which the jobs were
 * added.
 */
function deadlineOf(
  jobKey: string,
  { time, at = time, order }: Pick<Job, "time" | "at" | "order">,
): Deadline {
  const position = String(order).padStart(ORDER_DIGITS, "0");
  return { time: at, kind: "job", id: `${position}/${jobKey}` };
}
