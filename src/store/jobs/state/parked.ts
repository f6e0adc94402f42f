/**
 * Decides when parked jobs run again. A parked job needs other code, so it keeps its attempts and its key, and no timer repeats it.
 *
 * - A job whose code does not match its journal or its data has done nothing. So each other worker tries it once, also one that registers later.
 * - Any other job may have had a side effect. It waits until its worker is gone, or until `wake` reports a change of the cluster. If its worker
 *   lacks the active release, a worker with that release takes it at once. After as many runs as it has attempts, it waits for `redrive`.
 *
 * Waking all jobs in one command would block the members, and the turns of the workers could miss the only fitting one forever. So the parked
 * jobs of a queue are a list with cursors. The cursor of a worker finds the workflows that it has not tried, and the sweep finds the jobs
 * whose wait is over. An event only moves the sweep back to the start.
 */

import type { StateTable } from "../../../raft/interfaces/tables.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import type { JobEnd } from "../protocol/jobs.ts";
import type { Agenda } from "../../state/agenda.ts";
import type { Moment } from "../../state/moment.ts";
import { plainCodec } from "../../state/record-codecs.ts";
import type { Releases } from "../../releases/state/releases.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import type { Backlog } from "./backlog.ts";
import { hasJobs } from "./ready.ts";
import { keyOfJob, SWEEP, type JobRecords, type Parking, type Queue } from "./records.ts";
import type { WakeUps } from "./wake-ups.ts";
import type { ReleasedJob, Workers } from "./workers.ts";

/** Time in milliseconds for which the cursors of a queue rest after each `jobsPerCommand` moves. */
const REST_MS = 20;

/** The state that parked jobs use. */
interface Context {
  readonly records: JobRecords;
  readonly releases: Pick<Releases, "record">;
  readonly backlog: Backlog;
  readonly wakeUps: WakeUps;
  readonly tables: UndoableTables;
  readonly touched: Pick<Agenda, "add">;
}

export class ParkedJobs {
  readonly #context: Context;
  readonly #records: JobRecords;
  readonly #workers: Workers;
  /** For each kind, the cluster time just after the last `wake`. A job whose attempt began earlier runs again, even if it parks later. */
  readonly #marks: StateTable<number>;

  constructor(context: Context, workers: Workers) {
    this.#context = context;
    this.#records = context.records;
    this.#workers = workers;
    this.#marks = context.tables.table("parking-marks", plainCodec());
  }

  /** Parks a job. Its attempt does not count. */
  add({ queue, jobKey }: ReleasedJob, worker: string, end: JobEnd<"parked">, time: number): void {
    const job = this.#records.jobs.linked(jobKey);
    const { isMismatch, isInvalidRow = false, isSpent = false } = end;
    if (!isMismatch) job.parkings = (job.parkings ?? 0) + 1;
    // A worker that finds a mismatch has run nothing. So a job that was parked before keeps its original condition for waking.
    job.parking =
      isMismatch && job.parking
        ? { ...job.parking, tried: [...job.parking.tried.filter(this.#exists), worker] }
        : { isMismatch, isInvalidRow, isSpent, worker, tried: [worker], startedAt: job.time };
    job.error = end.reason;
    job.attempt -= 1;
    if (job.sharedLosses !== undefined) job.isCleared = true;
    this.#context.backlog.park(queue, jobKey, job, time);
  }

  /** Lets the jobs run again that wait for a release or an index, or only those that a row has parked. The caller must not hold a draft. */
  async wake({ time }: Moment, kind: "all" | "invalid-rows" = "all"): Promise<void> {
    this.#marks.set(kind, time + 1);
    await this.#context.wakeUps.onEvent(time);
  }

  /** Lets all parked jobs of a queue run again, or the one with `id`. Returns their number. */
  redrive(name: string, id: string | undefined, time: number): number {
    const list = this.#records.parked.open(name);
    if (list === undefined) return 0;
    const queue = this.#records.queues.linked(name);
    this.#context.touched.add(name);
    if (id === undefined) {
      list.redriven = queue.order;
      delete list.cursors[SWEEP];
      return queue.parked;
    }
    if (this.#records.jobs.get(keyOfJob(name, id))?.state !== "parked") return 0;
    this.#resume(queue, keyOfJob(name, id), time);
    return 1;
  }

  /** Moves one cursor to its next job, and wakes or starts this job if it may run. Returns false if no cursor can move. */
  step(queue: Queue, time: number): boolean {
    if (queue.parked === 0) return false;
    const { jobs, parked, bounds } = this.#records;
    const wokenAt = this.#wokenAt(true);
    if (parked.read(queue.name).wokenAt !== wokenAt) {
      parked.linked(queue.name).wokenAt = wokenAt;
      delete parked.linked(queue.name).cursors[SWEEP];
    }
    const restsUntil = Math.max(wokenAt, parked.read(queue.name).restsUntil);
    if (time < restsUntil)
      this.#context.wakeUps.deadlines.set({ time: restsUntil, id: queue.name });
    const cursor = time < restsUntil ? undefined : this.#nextCursor(queue, time);
    if (cursor === undefined) return false;
    const list = parked.linked(queue.name);
    const previous = list.cursors[cursor];
    const jobKey = (previous === undefined ? list.first : jobs.read(previous).next) as string;
    list.cursors[cursor] = jobKey;
    list.moves += 1;
    if (atLimit("jobsPerCommand", list.moves % bounds.jobsPerCommand === 0))
      list.restsUntil = time + REST_MS;
    const { parking, order } = jobs.read(jobKey);
    const { isMismatch, isInvalidRow, isSpent, worker, tried, startedAt } = parking as Parking;
    if (cursor === SWEEP) {
      const hasChanged =
        !isMismatch && (startedAt < this.#wokenAt(isInvalidRow) || !this.#exists(worker));
      if ((hasChanged && !isSpent) || order <= list.redriven) this.#resume(queue, jobKey, time);
    } else if (
      !isSpent &&
      !tried.includes(cursor) &&
      (isMismatch || this.#isFitter(cursor, worker))
    ) {
      this.#context.backlog.remove(queue, jobKey, jobs.linked(jobKey));
      queue.free.splice(queue.free.indexOf(cursor), 1);
      this.#workers.start(queue, jobKey, cursor, time);
      jobs.linked(jobKey).parking = parking;
    }
    return true;
  }

  #nextCursor(queue: Queue, time: number): string | undefined {
    const { cursors, last } = this.#records.parked.read(queue.name);
    if (cursors[SWEEP] !== last) return SWEEP;
    // No parked job starts while a suspect holds a process. If other jobs are ready, parked jobs get only every second start of a worker.
    if (queue.hold !== undefined) return undefined;
    const hasTurn = (key: string): boolean =>
      this.#records.workers.read(key).claims % 2 === 0 || !queue.ready.some(hasJobs);
    const worker = queue.free.find(
      (key) => cursors[key] !== last && hasTurn(key) && this.#workers.mayServe(queue, key),
    );
    return worker !== undefined && this.#workers.startTime(queue, time) <= time
      ? worker
      : undefined;
  }

  #wokenAt(isInvalidRow: boolean): number {
    return Math.max(
      this.#marks.get("all") ?? 0,
      (isInvalidRow && this.#marks.get("invalid-rows")) || 0,
    );
  }

  /** Returns whether only the first of two workers has the active release. */
  #isFitter(...workers: readonly [string, string]): boolean {
    const [first, second] = workers.map((key) => this.#records.workers.get(key)?.release);
    return (
      first !== undefined && first !== second && first === this.#context.releases.record.active?.id
    );
  }

  #resume(queue: Queue, jobKey: string, time: number): void {
    const job = this.#records.jobs.linked(jobKey);
    this.#context.backlog.remove(queue, jobKey, job);
    this.#context.backlog.add(queue, jobKey, job, time);
  }

  readonly #exists = (worker: string): boolean => this.#records.workers.get(worker) !== undefined;
}
