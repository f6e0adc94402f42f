/** The workers of all queues, and the jobs that they run. */

import type { LogIndex } from "../../../core/types.ts";
import type { StoreCommand, ResultOf } from "../../protocol/commands.ts";
import type { WorkerId } from "../protocol/jobs.ts";
import { LOST, OK, OVERLOADED, REFUSED } from "../../protocol/results.ts";
import type { Agenda } from "../../state/agenda.ts";
import type { Deadlines } from "../../state/deadlines.ts";
import type { Leases } from "../../leases/state/leases.ts";
import type { Releases } from "../../releases/state/releases.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import type { Backlog } from "./backlog.ts";
import { endOfRest, nextStart, onStart, type SavedStart } from "./retries-and-rates.ts";
import { hasJobs } from "./ready.ts";
import { capacityOf, keyOfWorker, SWEEP } from "./records.ts";
import type { JobRecords, Queue, Worker } from "./records.ts";

/** A job that its worker does not run any more. It is in no list, so the caller must add or delete it. */
export interface ReleasedJob {
  readonly queue: Queue;
  readonly jobKey: string;
}

/** The state that workers use. */
interface Context {
  readonly records: JobRecords;
  readonly backlog: Backlog;
  readonly deadlines: Deadlines;
  readonly leases: Leases;
  readonly releases: Pick<Releases, "fits">;
  readonly tables: UndoableTables;
  /** Names of the queues in which a job may be able to start. */
  readonly touched: Pick<Agenda, "add">;
}

/**
 * Called before a worker gets a job, and when a worker must abort a job, goes away or comes back. `worker` is missing if it was removed.
 */
export type OnChange = (key: string, worker?: Readonly<Worker>) => void;

const REFUSALS = { lost: LOST, used: REFUSED, full: OVERLOADED } as const;

export class Workers {
  readonly #records: JobRecords;
  readonly #context: Context;
  readonly #onChange: OnChange;

  constructor(context: Context, onChange: OnChange) {
    this.#records = context.records;
    this.#context = context;
    this.#onChange = onChange;
  }

  /** Registers a worker, or changes its concurrency and its migrations. Its queue must exist. */
  register(command: StoreCommand<"work">): ResultOf<"work"> {
    const { lease, request, queue, concurrency, release, migrations } = command;
    const { leases } = this.#context;
    const workerKey = keyOfWorker(command);
    const known = this.#records.workers.get(workerKey);
    if (known === undefined) {
      const reference = { kind: "worker", reference: String(request) } as const;
      const attached = leases.attachNew(lease, request, reference);
      if (attached !== "ok") return REFUSALS[attached];
      const worker = {
        queue,
        release,
        migrations,
        concurrency: 0,
        claims: 0,
        running: [],
        jobs: [],
      };
      this.#records.workers.add(workerKey, { ...worker, aborted: [], aborts: 0, isAway: false });
      this.#records.queues.linked(queue).workers += 1;
      const heldBy = leases.heldBy(lease);
      if (heldBy !== undefined) this.#change(workerKey, { heldBy });
    } else if (known.queue !== queue) return REFUSED;
    this.#onChange(workerKey, this.#change(workerKey, { concurrency, migrations }));
    return OK;
  }

  /** Removes a worker, if it exists. Returns its jobs. */
  remove(id: WorkerId): readonly ReleasedJob[] {
    const workerKey = keyOfWorker(id);
    const worker = this.#records.workers.open(workerKey);
    if (worker === undefined) return [];
    this.#change(workerKey, { concurrency: 0 });
    if (worker.heldBy !== undefined) this.#context.touched.add(worker.heldBy);
    const released = worker.jobs.slice().map((jobKey) => this.release(workerKey, jobKey));
    this.#records.workers.delete(workerKey);
    this.#records.queues.linked(worker.queue).workers -= 1;
    const parked = this.#records.parked.open(worker.queue);
    if (parked !== undefined) {
      // The jobs that this worker has parked can run again.
      for (const cursor of [workerKey, SWEEP]) delete parked.cursors[cursor];
      this.#context.touched.add(worker.queue);
    }
    this.#context.leases.detach(id.lease, "worker", String(id.request));
    this.#onChange(workerKey);
    return released;
  }

  /** Marks a worker as away, or as back if `awayAfter` is `undefined`. Releases and returns the jobs of its claims after `awayAfter`. */
  attend(id: WorkerId, awayAfter: number | undefined): readonly ReleasedJob[] {
    const workerKey = keyOfWorker(id);
    if (this.#records.workers.get(workerKey) === undefined) return [];
    const worker = this.#change(workerKey, { isAway: awayAfter !== undefined });
    this.#context.touched.add(worker.queue);
    this.#onChange(workerKey, worker);
    return worker.jobs
      .filter((_, at) => (worker.running[at] ?? 0) > (awayAfter ?? Infinity))
      .map((jobKey) => this.release(workerKey, jobKey));
  }

  /** Returns the key of the job that a worker has claimed, or `undefined` if it does not have this claim any more. */
  jobOf(workerKey: string, claim: number): string | undefined {
    const worker = this.#records.workers.get(workerKey);
    return worker?.jobs[worker.running.indexOf(claim)];
  }

  /** Tells a worker to abort the handler of a job. The worker keeps the claim. */
  abort(workerKey: string, jobKey: string): void {
    const worker = this.#records.workers.linked(workerKey);
    worker.aborted = [...worker.aborted, worker.running[worker.jobs.indexOf(jobKey)] ?? 0];
    worker.aborts += 1;
    this.#onChange(workerKey, worker);
  }

  /** Ends the claim of a worker on a job. */
  release(workerKey: string, jobKey: string): ReleasedJob {
    const worker = this.#records.workers.linked(workerKey);
    const queue = this.#records.queues.linked(worker.queue);
    const wasFull = !hasPlace(worker);
    const at = worker.jobs.indexOf(jobKey);
    worker.jobs.splice(at, 1);
    const [claim] = worker.running.splice(at, 1);
    if (worker.aborted.length > 0) worker.aborted = worker.aborted.filter((each) => each !== claim);
    if (wasFull && hasPlace(worker)) queue.free.push(workerKey);
    queue.running -= 1;
    if (worker.heldBy !== undefined) {
      const holder = this.#records.queues.linked(worker.heldBy);
      holder.hold &&= { ...holder.hold, running: holder.hold.running - 1 };
      this.#context.touched.add(holder.name);
    }
    return { queue, jobKey };
  }

  /** Returns the number of jobs that all workers of a lease run. */
  countJobs(lease: LogIndex): number {
    let count = 0;
    for (const key of this.#workersOf(lease)) count += this.#records.workers.read(key).jobs.length;
    return count;
  }

  /**
   * Reserves the workers of a lease, so that the queue `heldBy` can run a suspect job alone. Releases the workers if `heldBy` is
   * `undefined`. The caller must not keep a draft across this call.
   */
  async hold(lease: LogIndex, heldBy: string | undefined): Promise<void> {
    const { leases, tables, touched } = this.#context;
    leases.setHeldBy(lease, heldBy);
    for (const workerKey of this.#workersOf(lease)) {
      touched.add(this.#change(workerKey, { heldBy }).queue);
      await tables.makeRoom();
    }
  }

  *#workersOf(lease: LogIndex): Generator<string> {
    for (const { reference } of this.#context.leases.referencesOf(lease, "worker"))
      yield keyOfWorker({ lease, request: Number(reference) });
  }

  /** Returns whether a worker has outlasted its lease. That happens for a moment if many leases end in steps. */
  isOverdue(workerKey: string, time: number): boolean {
    const isAlive = this.#context.leases.isAlive(Number.parseInt(workerKey, 10), time);
    return !isAlive && this.#records.workers.get(workerKey) !== undefined;
  }

  /** Returns false if the worker's migrations do not fit the active release, and another worker's do. Its handlers would fail to write. */
  mayServe({ crews }: Readonly<Queue>, workerKey: string): boolean {
    if (crews === undefined || crews.length < 2) return true;
    const [{ releases }, { migrations }] = [this.#context, this.#records.workers.read(workerKey)];
    if (migrations === undefined || releases.fits(migrations)) return true;
    return !crews.some(([other]) => releases.fits(other));
  }

  /** Starts the next ready job if a worker is free and the limits of the queue allow it. Returns whether a job was started. */
  startNext(queue: Queue, time: number): boolean {
    const at = queue.ready.some(hasJobs)
      ? queue.free.findIndex((key) => this.mayServe(queue, key))
      : -1;
    if (at < 0) return false;
    const saved = queue.hold?.claim === undefined ? queue.hold?.until : undefined;
    if (this.startTime(queue, time, saved) > time) return false;
    const jobKey = this.#context.backlog.take(queue);
    const [workerKey] = queue.free.splice(at, 1);
    if (jobKey !== undefined && workerKey !== undefined) this.start(queue, jobKey, workerKey, time);
    return true;
  }

  /**
   * Returns the earliest cluster time at which the queue's limits allow a start, like `nextStart`. If that time is in the future, sets a
   * deadline for it.
   */
  startTime(queue: Queue, time: number, saved?: SavedStart): number {
    if (this.#records.areAllPaused) return Infinity;
    if (queue.dead >= capacityOf(queue).maxTotalDeadLetters) return Infinity;
    const restsUntil = saved === "own" ? 0 : endOfRest(queue, this.#records.bounds.startsPerStep);
    const startAt = restsUntil > time ? restsUntil : nextStart(queue, time, saved);
    if (startAt > time) this.#wake(queue, startAt);
    return startAt;
  }

  /**
   * Assigns a job to a worker, and returns the claim number. The job must not be in any list, and the worker must not be in `queue.free`.
   */
  start(queue: Queue, jobKey: string, workerKey: string, time: number): number {
    const worker = this.#records.workers.linked(workerKey);
    this.#onChange(workerKey, worker);
    worker.claims += 1;
    worker.running.push(worker.claims);
    worker.jobs.push(jobKey);
    if (hasPlace(worker)) queue.free.push(workerKey);
    const job = this.#records.jobs.linked(jobKey);
    job.state = "running";
    job.time = time;
    job.attempt += 1;
    job.isSuspended = false;
    job.waits &&= undefined;
    job.parking &&= undefined;
    if (job.stack !== undefined) job.stack = undefined;
    job.worker = workerKey;
    queue.running += 1;
    onStart(queue, time);
    return worker.claims;
  }

  /** Sets a deadline to check the queue again at a cluster time. Does nothing if the time is `Infinity`. */
  #wake(queue: Queue, time: number): void {
    if (time === Infinity || time === queue.wakeAt) return;
    queue.wakeAt = time;
    this.#context.deadlines.set({ time, id: queue.name });
  }

  #count(queue: Queue, { migrations, concurrency, isAway }: Worker, by: 1 | -1): void {
    if (migrations === undefined || concurrency === 0 || isAway) return;
    const crews = new Map(queue.crews);
    crews.set(migrations, (crews.get(migrations) ?? 0) + by);
    queue.crews = [...crews].filter(([, workers]) => workers > 0);
    if (crews.size > 1) this.#context.touched.add(queue.name);
  }

  #change(
    workerKey: string,
    change: Partial<Pick<Worker, "concurrency" | "migrations" | "isAway" | "heldBy">>,
  ): Worker {
    const worker = this.#records.workers.linked(workerKey);
    const queue = this.#records.queues.linked(worker.queue);
    const hadPlace = hasPlace(worker);
    this.#count(queue, worker, -1);
    Object.assign(worker, change);
    this.#count(queue, worker, 1);
    if (hasPlace(worker) === hadPlace) return worker;
    if (!hadPlace) queue.free.push(workerKey);
    // A worker whose lease is overdue may have been removed from `free` already.
    else if (queue.free.includes(workerKey)) queue.free.splice(queue.free.indexOf(workerKey), 1);
    return worker;
  }
}

/** Returns whether a worker could run a further job if no queue held its process. */
export function isAvailable({ jobs, concurrency, isAway }: Readonly<Worker>): boolean {
  return !isAway && jobs.length < concurrency;
}

function hasPlace(worker: Worker): boolean {
  return worker.heldBy === undefined && isAvailable(worker);
}
