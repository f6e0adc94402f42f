/**
 * Finds a job that crashes its process. If a process is lost while it runs several jobs, any of them can be the cause, so their attempts do
 * not count. This is a shared loss. After a second shared loss, a job is a suspect and runs alone: its queue holds (reserves) a process,
 * which then gets no other jobs from any queue.
 *
 * A queue holds only one process at a time, so all other processes keep working. Each wait has a time limit, because a handler may never
 * end, or may wait for another job.
 */

import type { Steps } from "../../../raft/util/promises.ts";
import type { Agenda } from "../../state/agenda.ts";
import type { Deadlines } from "../../state/deadlines.ts";
import type { Backlog } from "./backlog.ts";
import { SUSPECT_FROM, type Hold, type Job, type JobRecords, type Queue } from "./records.ts";
import { isAvailable, type Workers } from "./workers.ts";

/**
 * Maximum time in milliseconds to wait for the other jobs of a held process, and then again for the suspect. The time doubles with each
 * further shared loss.
 */
const FIRST_WAIT_MS = 60_000;

/** Maximum number of attempts that do not count. So a job that crashes processes becomes a dead letter even if it never runs alone. */
const MAX_SHARED_LOSSES = 8;

/** The state that suspects use. */
interface Context {
  readonly records: JobRecords;
  readonly backlog: Backlog;
  readonly deadlines: Deadlines;
  /** Names of the queues in which a job may be able to start. */
  readonly touched: Agenda;
}

/**
 * Returns the failure reason for a job that was lost together with other jobs. The text is replicated, so changing it needs a new format
 * version.
 */
export function reasonOfSharedLoss(reason: string, maxAttempts: number): string {
  if (maxAttempts > 1) return reason;
  return `${reason}. The job was interrupted together with others and may be innocent. It was not repeated, because it allows only one attempt`;
}

/** Records that a job was lost together with others. Returns false if its attempt counts nevertheless. */
export function excuse(job: Job, maxAttempts: number): boolean {
  const { sharedLosses = 0 } = job;
  job.isCleared &&= false;
  // Users choose a single attempt if a lost run is better than a second one.
  if (maxAttempts === 1 || sharedLosses === MAX_SHARED_LOSSES) return false;
  job.sharedLosses = sharedLosses + 1;
  return true;
}

export class Suspects {
  readonly #context: Context;
  readonly #workers: Workers;

  constructor(context: Context, workers: Workers) {
    this.#context = context;
    this.#workers = workers;
  }

  /**
   * Starts jobs in all queues that have changed. `assign` starts the jobs that are not suspects. Queues that need a process for a suspect
   * compete with each other, so they are handled last, in order of their names. Each such queue has a worker, so their number is bounded.
   */
  *assignAll(time: number, assign: (queue: string) => Steps): Steps {
    const { touched } = this.#context;
    let deferred: string[] = [];
    while (!touched.isEmpty) {
      yield* touched.takeAll((name) => this.#assignOrDefer(name, assign, deferred));
      if (deferred.length > 1) deferred = [...new Set(deferred)].toSorted().toReversed();
      for (let name; touched.isEmpty && (name = deferred.pop()) !== undefined;) {
        if (yield* this.#step(name, time)) touched.add(name);
        else yield* assign(name);
      }
    }
  }

  *#assignOrDefer(name: string, assign: (queue: string) => Steps, deferred: string[]): Steps {
    const queue = this.#context.records.queues.get(name);
    if (queue !== undefined && needsProcess(queue)) deferred.push(name);
    else yield* assign(name);
  }

  /**
   * Takes one step: holds a process, starts a suspect in the held process, or releases the process. Returns false if the queue must
   * wait. The caller must not hold a draft.
   */
  *#step(name: string, time: number): Steps<boolean> {
    const queue = this.#context.records.queues.linked(name);
    const { hold } = queue;
    const jobKey = queue.suspects?.first;
    if (hold === undefined) {
      const worker = queue.free.find(
        (key) => !this.#workers.isOverdue(key, time) && this.#workers.mayServe(queue, key),
      );
      if (jobKey === undefined || worker === undefined) return false;
      if (this.#workers.startTime(queue, time) > time) return false;
      yield this.#begin(name, worker, this.#endOfWait(name, jobKey, time));
      return true;
    }
    if (this.#waits(queue, hold, time)) return false;
    const canStart = jobKey !== undefined && this.#canStart(hold);
    const startAt = canStart ? this.#workers.startTime(queue, time, "own") : Infinity;
    // Other jobs have used the rate limit in the meantime.
    if (startAt > time && startAt <= hold.until) return false;
    if (canStart && startAt <= time) {
      const { backlog, records } = this.#context;
      backlog.remove(queue, jobKey, records.jobs.linked(jobKey));
      const claim = this.#workers.start(queue, jobKey, hold.worker, time);
      queue.hold = { ...hold, claim, until: this.#endOfWait(name, jobKey, time) };
    } else {
      queue.hold = undefined;
      yield this.#workers.hold(Number.parseInt(hold.worker, 10), undefined);
    }
    return true;
  }

  async #begin(name: string, worker: string, until: number): Promise<void> {
    const lease = Number.parseInt(worker, 10);
    await this.#workers.hold(lease, name);
    const running = this.#workers.countJobs(lease);
    this.#context.records.queues.linked(name).hold = { worker, running, claim: undefined, until };
  }

  /** Returns whether the queue must keep waiting for the held process to finish its other jobs or, after that, the suspect. */
  #waits({ suspects }: Queue, hold: Hold, time: number): boolean {
    // The end of the lease will release the process.
    if (this.#workers.isOverdue(hold.worker, time)) return true;
    if (time >= hold.until) return false;
    if (hold.claim !== undefined) return this.#workers.jobOf(hold.worker, hold.claim) !== undefined;
    return hold.running > 0 && suspects?.first !== undefined && this.#canStart(hold);
  }

  #canStart({ worker: workerKey, claim }: Hold): boolean {
    const worker = this.#context.records.workers.get(workerKey);
    return claim === undefined && worker !== undefined && isAvailable(worker);
  }

  /** Returns the end of a wait that begins now, and sets a deadline to check the queue at that time. */
  #endOfWait(queue: string, jobKey: string, time: number): number {
    const { sharedLosses = 0 } = this.#context.records.jobs.read(jobKey);
    const until = time + FIRST_WAIT_MS * 2 ** (sharedLosses - SUSPECT_FROM);
    this.#context.deadlines.set({ time: until, id: queue });
    return until;
  }
}

/** Returns whether a queue holds a process, or may need one now. */
function needsProcess({ hold, suspects, free }: Readonly<Queue>): boolean {
  return hold !== undefined || (suspects?.first !== undefined && free.length > 0);
}
