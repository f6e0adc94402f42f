/** The workers of all queues, and the jobs that they run. */

import type { KvCommand, ResultOf } from "../../protocol/commands.ts";
import type { WorkerId } from "../../protocol/jobs.ts";
import { LOST, OK, OVERLOADED, REFUSED } from "../../protocol/results.ts";
import type { Agenda } from "../agenda.ts";
import type { Deadlines } from "../deadlines.ts";
import type { Leases } from "../leases.ts";
import type { Backlog } from "./backlog.ts";
import { nextStart, onStart } from "./retries-and-rates.ts";
import { hasJobs } from "./ready.ts";
import { keyOfWorker } from "./records.ts";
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
}

/** Called before a worker gets a job, and when it must abort one, goes away or is back. Without `worker`, it was removed. */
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

  /** Registers a worker, or changes its concurrency. Its queue must exist. */
  register(command: KvCommand<"work">): ResultOf<"work"> {
    const { lease, request, queue, concurrency } = command;
    const { leases } = this.#context;
    const workerKey = keyOfWorker(command);
    const known = this.#records.workers.get(workerKey);
    if (known === undefined) {
      const reference = { kind: "worker", reference: String(request) } as const;
      const attached = leases.attachNew(lease, request, reference);
      if (attached !== "ok") return REFUSALS[attached];
      const worker = { queue, concurrency: 0, claims: 0, running: [], jobs: [] };
      this.#records.workers.add(workerKey, { ...worker, aborted: [], aborts: 0, isAway: false });
      this.#records.queues.linked(queue).workers += 1;
    } else if (known.queue !== queue) return REFUSED;
    this.#onChange(workerKey, this.#change(workerKey, { concurrency }));
    return OK;
  }

  /** Removes a worker, if it exists. Returns its jobs. */
  remove(id: WorkerId): readonly ReleasedJob[] {
    const workerKey = keyOfWorker(id);
    const worker = this.#records.workers.open(workerKey);
    if (worker === undefined) return [];
    this.#change(workerKey, { concurrency: 0 });
    const released = worker.jobs.slice().map((jobKey) => this.release(workerKey, jobKey));
    this.#records.workers.delete(workerKey);
    this.#records.queues.linked(worker.queue).workers -= 1;
    this.#context.leases.detach(id.lease, "worker", String(id.request));
    this.#onChange(workerKey);
    return released;
  }

  /** Notes that a worker is back, or that it is away. Then returns the jobs of its claims after `awayAfter`. */
  attend(
    id: WorkerId,
    awayAfter: number | undefined,
    touched: Pick<Agenda, "add">,
  ): readonly ReleasedJob[] {
    const workerKey = keyOfWorker(id);
    if (this.#records.workers.get(workerKey) === undefined) return [];
    const worker = this.#change(workerKey, { isAway: awayAfter !== undefined });
    touched.add(worker.queue);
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
    return { queue, jobKey };
  }

  /** Starts a job if there is one, a worker is free, and no limit of the queue is reached. Returns whether it has. */
  startNext(queue: Queue, time: number): boolean {
    if (queue.free.length === 0 || !queue.ready.some(hasJobs)) return false;
    const startAt = nextStart(queue, time);
    if (startAt > time) this.#wake(queue, startAt);
    else this.#start(queue, time);
    return startAt <= time;
  }

  #start(queue: Queue, time: number): void {
    const jobKey = this.#context.backlog.take(queue);
    const workerKey = queue.free.shift();
    if (jobKey === undefined || workerKey === undefined) return;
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
    job.worker = workerKey;
    queue.running += 1;
    onStart(queue, time);
  }

  /** Makes sure that the queue is looked at again at a cluster time, unless this depends on more than time. */
  #wake(queue: Queue, time: number): void {
    if (time === Infinity || time === queue.wakeAt) return;
    queue.wakeAt = time;
    this.#context.deadlines.set({ time, kind: "queue", id: queue.name });
  }

  #change(workerKey: string, change: Partial<Pick<Worker, "concurrency" | "isAway">>): Worker {
    const worker = this.#records.workers.linked(workerKey);
    const queue = this.#records.queues.linked(worker.queue);
    const hadPlace = hasPlace(worker);
    Object.assign(worker, change);
    if (hasPlace(worker) === hadPlace) return worker;
    if (hadPlace) queue.free.splice(queue.free.indexOf(workerKey), 1);
    else queue.free.push(workerKey);
    return worker;
  }
}

function hasPlace({ jobs, concurrency, isAway }: Worker): boolean {
  return !isAway && jobs.length < concurrency;
}
