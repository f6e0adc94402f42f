/**
 * Calls the user's workload, and runs the user's handlers in processes that die or are paused. In the end, a process without faults runs the
 * jobs that are left.
 */

import type { JobHandler } from "../../../src/store/jobs/client/attempt.ts";
import type { FinalCall, Workload, WorkloadWorld } from "../../simulator/cluster/application.ts";
import { KIND } from "../../simulator/engine/scheduler.ts";
import type { ClientOperation } from "../../simulator/engine/trace.ts";
import { connect, type ClientProcess } from "../../simulator/store/clients/client-process.ts";
import { FINISH_MS, withoutFrames } from "../../simulator/store/clients/process.ts";
import { MAX_LEASE_DRIFT_PPM } from "../../simulator/schedule/leases.ts";
import type { ClientPlan } from "../../simulator/schedule/schedule.ts";
import { Rng } from "../../simulator/util/random.ts";
import { placeInCode, runningNow, within, type Interruption, type Running } from "./awaits.ts";
import { isCausedByFaults } from "../client.ts";
import type { Fate, Fates, TaskId } from "./fates.ts";
import type { JobsOptions, SimulatedHandler, SimulatedProcess } from "./options.ts";
import type { Journal, Task } from "./journal.ts";
import { PlannedCalls, sleep } from "../planned-calls.ts";
import { endWithError, RecordedCalls, shortText } from "./recorded-calls.ts";
import { seeded } from "./seeded-globals.ts";
import { Workflows, type WatchedAttempt } from "./workflows.ts";

export interface JobsWorkloadParts {
  readonly world: WorkloadWorld<ClientOperation>;
  readonly options: JobsOptions;
  readonly model: unknown;
  readonly journal: Journal;
  readonly fates: Fates;
  /** Returns the highest number of attempts that an unfinished job has had. */
  readonly mostAttempts: () => number;
  /** Returns whether there are jobs that a handler must still run. */
  readonly hasJobs: () => boolean;
  /** The workload threw an error. */
  readonly onThrow: (error: unknown) => void;
  readonly report: (property: "endless" | "workflow", text: string) => void;
}

interface MortalProcess extends ClientProcess {
  /** Such as `worker 4`. */
  readonly name: string;
  /** Whether it has started after the faults. The calls of the workload in such a process must succeed. */
  readonly isSpared: boolean;
  /** The functions to call if it dies. */
  readonly onDeath: (() => void)[];
  /** During a pause: its end, and the functions that continue then. */
  pause: { readonly untilUs: number; readonly held: (() => void)[] } | undefined;
}

/** A client of the workload. A call starts another process if the last one has died or is paused, and when the faults have ended. */
interface Caller {
  readonly number: number;
  readonly plan: ClientPlan;
  process: MortalProcess;
}

/** A task that is about to begin. */
interface Start {
  readonly process: MortalProcess;
  readonly id: TaskId;
  readonly task: Task;
  /** The label of its random numbers. */
  readonly label: string;
  /** The idempotency key of its job. */
  readonly key?: string;
}

const WORKER: ClientPlan = { attemptTimeoutMs: 300, retryBaseMs: 20 };
const WORKERS = 2;
const CONCURRENCY = 4;

/** Workers are spared while a job has had this many attempts. So by default, no job becomes a dead letter only because of deaths and pauses. */
const RISKY_ATTEMPTS = 3;

/** From this time after the faults on, only a few more processes die or are paused, so that all calls and jobs can end in time. */
const LATE_AFTER_US = 2_000_000;
const MAX_LATE_FATES = 3;

/** Workflows take longer. For this further time, their long waits end. In its first half, a process can be hit after each gap. */
const WORKFLOWS_US = 36_000_000;
const WORKFLOW_GAP_US = 1_500_000;

/** Maximum number of awaits per call. A call that exceeds it is considered an endless loop. */
const MAX_AWAITS = 20_000;

const NEVER: Interruption = () => undefined;

export class JobsWorkload implements Workload<ClientOperation> {
  readonly history: readonly ClientOperation[];
  readonly finishMs: number = FINISH_MS;
  readonly isNeverSilent: boolean = true;
  readonly #parts: JobsWorkloadParts;
  readonly #calls: PlannedCalls<Caller>;
  /** Aborts when the faults have ended. */
  readonly #ending = new AbortController();
  /** Aborts when all jobs have ended. */
  readonly #stopping = new AbortController();
  readonly #recorded: RecordedCalls;
  readonly #workflows: Workflows;
  /** The last call of the handler for each queue and id. */
  readonly #jobs = new Map<string, Map<string, TaskId>>();
  #lateFromUs = Infinity;
  #lateFates = 0;
  #lastFateUs = 0;
  /** Until then, a request of a dead process can still arrive and add a job. */
  #quietFromUs = 0;
  /** Number of calls of the workload so far. */
  #requests = 0;
  /** Number of processes so far. */
  #processes = 0;
  /** Number of calls of the workload that have not ended. */
  #open = 0;

  constructor(parts: JobsWorkloadParts) {
    const { world, onThrow } = parts;
    const { schedule, scheduler } = world;
    this.#parts = parts;
    this.history = parts.journal.history;
    this.#recorded = new RecordedCalls(parts.journal);
    this.#workflows = new Workflows({
      ...parts,
      scheduler,
      recorded: this.#recorded,
      hasTime: () => scheduler.nowUs < this.#lateFromUs + WORKFLOWS_US,
      onMistake: (text) => parts.report("workflow", text),
    });
    this.#calls = new PlannedCalls<Caller>({
      schedule,
      scheduler,
      connect: (plan) => {
        const process = this.#connect("client", plan);
        return { number: process.number, plan, process };
      },
      run: (caller, id) => this.#call(caller, id),
      isExcused: isCausedByFaults,
      onThrow,
    });
  }

  start(): void {
    this.#calls.start();
    this.#startWorkers();
  }

  burst(slot: number, count: number): void {
    // Later jobs would find no worker.
    if (!this.#ending.signal.aborted) this.#calls.burst(slot, count);
  }

  callByAll(deadlineMs: number): readonly FinalCall[] {
    this.#ending.abort();
    this.#lateFromUs = this.#parts.world.scheduler.nowUs + LATE_AFTER_US;
    // A call may have to wait for the locks of several dead processes.
    return this.#calls.callByAll(Math.max(deadlineMs, FINISH_MS / 2));
  }

  /** Jobs that are left at the deadline violate `work-finishes`. */
  finish(deadlineMs: number): readonly FinalCall[] {
    const { world, hasJobs } = this.#parts;
    const { scheduler } = world;
    const final: FinalCall = { client: this.#processes, outcome: undefined, error: undefined };
    this.#startWorkers();
    const endUs = scheduler.nowUs + 900 * deadlineMs;
    const look = (): void => {
      const isBusy = this.#open > 0 || scheduler.nowUs < this.#quietFromUs || hasJobs();
      if (isBusy && scheduler.nowUs < endUs)
        return void scheduler.after(50_000, KIND.operation, undefined, look);
      this.#stopping.abort();
      final.outcome = "ok";
    };
    // The last calls of the workload have not begun yet.
    scheduler.after(50_000, KIND.operation, undefined, look);
    return [final];
  }

  #connect(role: string, plan: ClientPlan, driftPpm?: number): MortalProcess {
    const number = this.#processes++;
    const process: MortalProcess = {
      ...connect(this.#parts.world, number, plan, driftPpm),
      name: `${role} ${number + 1}`,
      isSpared: this.#ending.signal.aborted,
      onDeath: [],
      pause: undefined,
    };
    // The end of the faults resets `gateUs`, but must not end a pause at an await.
    let gateUs = 0;
    Reflect.defineProperty(process.actor, "gateUs", {
      get: () => Math.max(gateUs, process.pause?.untilUs ?? 0),
      set: (value: number) => {
        gateUs = value;
      },
    });
    this.#recorded.watch(process.store, "db");
    return process;
  }

  #startWorkers(): void {
    for (let n = 0; n < WORKERS; n += 1) this.#startWorker();
  }

  /** Starts a process that runs jobs. If it dies, another one starts soon. During the faults, it notices late that it has lost a job. */
  #startWorker(): void {
    const { scheduler } = this.#parts.world;
    const hasFaults = !this.#ending.signal.aborted;
    const process = this.#connect("worker", WORKER, hasFaults ? -MAX_LEASE_DRIFT_PPM : 0);
    const replace = (): void => this.#startWorker();
    process.onDeath.push(() => void scheduler.after(100_000, KIND.process, undefined, replace));
    this.#work(process, (hasFaults ? this.#ending : this.#stopping).signal);
  }

  /** Runs the jobs of all queues until `signal` aborts. */
  #work(process: MortalProcess, signal: AbortSignal): void {
    const { jobs = {} } = this.#parts.options;
    const options = { concurrency: CONCURRENCY, graceMs: 0, signal };
    const workOn = async (queue: string, handler: SimulatedHandler<unknown>): Promise<void> => {
      const run: JobHandler = (...job) => this.#run(process, queue, handler, job);
      while (!signal.aborted) {
        // `work` rejects until all members support queues.
        await process.store
          .queue(queue)
          .work(withoutFrames(run), { ...options, wrapsWorkflow: true })
          .catch(() => undefined);
        if (!signal.aborted) await sleep(process.clock, 100);
      }
    };
    for (const [queue, handler] of Object.entries(jobs)) void workOn(queue, handler);
  }

  async #run(
    process: MortalProcess,
    queue: string,
    handler: SimulatedHandler<unknown>,
    [job, tx]: Parameters<JobHandler>,
  ): Promise<unknown> {
    const known = this.#jobs.get(queue) ?? new Map<string, TaskId>();
    // `job.attempt` can repeat, for example after `retryAfter`. The random numbers must not.
    const { nth = known.size + 1, run = 0 } = known.get(job.id) ?? {};
    const id = { queue, nth, run: run + 1 };
    this.#jobs.set(queue, known.set(job.id, id));
    const data = shortText(job.data);
    const task = taskOf(process, `${queue} job ${nth}`, { id: job.id, data });
    const attempt = `attempt ${job.attempt} with ${data}`;
    const { journal } = this.#parts;
    const { count, end } = journal.begin(
      task,
      "task",
      `${task.name}, ${attempt}`,
      `starts ${attempt}`,
    );
    count();
    try {
      const { value, isWaiting } = await this.#perform(
        {
          process,
          id,
          task,
          label: `attempt ${id.run} of ${queue}/${job.id}`,
          key: job.idempotencyKey,
        },
        (context) => handler(job, this.#recorded.watch(tx, "tx"), context),
      );
      end("ok", isWaiting ? "the workflow leaves its worker" : "the handler returns");
      return value;
    } catch (error) {
      endWithError(end, "the handler throws", error);
      throw error;
    }
  }

  /** Calls the workload once. Never settles if the process dies. */
  async #call(caller: Caller, call: number): Promise<void> {
    const { actor, pause, isSpared } = caller.process;
    if (!actor.isAlive || pause !== undefined || isSpared !== this.#ending.signal.aborted)
      caller.process = this.#connect("client", caller.plan);
    const { process } = caller;
    const { journal, options } = this.#parts;
    this.#requests += 1;
    const id = { queue: undefined, nth: this.#requests, run: 1 };
    const task = taskOf(process, `request ${id.nth}`);
    const { end } = journal.begin(task, "task", task.name);
    let isOpen = true;
    const close = (): void => {
      if (isOpen) this.#open -= 1;
      isOpen = false;
    };
    this.#open += 1;
    process.onDeath.push(close);
    try {
      await this.#perform({ process, id, task, label: `call ${call}` }, options.workload);
      end("ok");
    } catch (error) {
      endWithError(end, "the workload throws", error);
      throw error;
    } finally {
      close();
    }
  }

  /** Calls the user's function, and lets its process die or pause if that is its fate. */
  async #perform(
    { process, id, task, label, key = label }: Start,
    call: (context: SimulatedProcess<unknown>) => unknown,
  ): Promise<{ readonly value: unknown; readonly isWaiting: boolean }> {
    const { world, model, fates, journal, report } = this.#parts;
    const { seed } = world.schedule;
    const fateAt = fates.of(id, () => journal.holdsLock(task));
    let [points, awaits] = [0, 0];
    let isOver = false;
    let flow: WatchedAttempt | undefined;
    const reach = (place: () => string, isLast = false): Interruption | undefined => {
      if (!process.actor.isAlive) return NEVER;
      if (!isOver) points += 1;
      if (points > MAX_AWAITS) {
        report("endless", `${task.name} has awaited ${MAX_AWAITS} promises and continues`);
        return NEVER;
      }
      const fate = isOver ? undefined : fateAt(points, isLast);
      if (fate !== undefined && this.#mayHit(process, id, flow !== undefined))
        this.#hit(process, task, fate, place());
      return holdOf(process);
    };
    const atAwait = (): string => {
      const place = placeInCode();
      return `at await ${awaits}${place === undefined ? "" : ` (${place})`}`;
    };
    const running: Running = {
      task,
      onAwait: (after) => {
        if (after === undefined) awaits += 1;
        return reach(after === undefined ? atAwait : () => `right after ${after}`);
      },
      onWorkflow: (run, main) => (flow = this.#workflows.watch(key, running, run, main)).main,
    };
    const context: SimulatedProcess<unknown> = {
      db: process.store,
      model,
      random: new Rng(seed, label),
      sleep: (ms) => {
        runningNow()?.onImpure?.("sets a timer");
        return within(undefined, () => sleep(process.clock, ms));
      },
    };
    try {
      const globals = new Rng(seed, `globals of ${label}`);
      const value = await seeded(globals, () => within(running, () => call(context)));
      const place = "after the handler's last line, before the job is recorded as done";
      const isWaiting = flow?.end() === false;
      const last = id.queue === undefined || isWaiting ? undefined : reach(() => place, true);
      if (last !== undefined) await new Promise<void>((resolve) => last(resolve));
      return { value, isWaiting };
    } finally {
      isOver = true;
      fates.onEnd(id, points);
    }
  }

  #mayHit(process: MortalProcess, { queue }: TaskId, isWorkflow: boolean): boolean {
    const { world, mostAttempts } = this.#parts;
    if (process.pause !== undefined) return false;
    if (queue === undefined ? process.isSpared : mostAttempts() >= RISKY_ATTEMPTS) return false;
    const { nowUs } = world.scheduler;
    if (isWorkflow && nowUs >= this.#lateFromUs)
      return (
        nowUs < this.#lateFromUs + WORKFLOWS_US / 2 && nowUs > this.#lastFateUs + WORKFLOW_GAP_US
      );
    return nowUs < this.#lateFromUs || this.#lateFates++ < MAX_LATE_FATES;
  }

  #hit(process: MortalProcess, task: Task, fate: Fate, place: string): void {
    const { world, journal, fates } = this.#parts;
    const { scheduler } = world;
    const { pauseMs } = fate;
    fates.happened.push(fate);
    this.#lastFateUs = scheduler.nowUs;
    if (pauseMs === undefined) {
      journal.onDeath(task, `the process dies ${place}`);
      process.actor.isAlive = false;
      this.#quietFromUs = scheduler.nowUs + 1_000_000;
      for (const act of process.onDeath) act();
      return;
    }
    const text = `the process is paused for ${pauseMs} ms ${place}`;
    const { end } = journal.begin(task, "pause", text, text);
    const held: (() => void)[] = [];
    process.pause = { untilUs: scheduler.nowUs + 1000 * pauseMs, held };
    // The process continues at this await before it does anything else.
    scheduler.after(1000 * pauseMs - 1, KIND.process, undefined, () => {
      process.pause = undefined;
      end("ok", "the process continues");
      for (const resume of held) resume();
    });
  }
}

function taskOf(process: MortalProcess, name: string, job?: Task["job"]): Task {
  return { name, job, process: process.name, processNumber: process.number };
}

/** Returns `undefined` if the process can run. */
function holdOf(process: MortalProcess): Interruption | undefined {
  if (!process.actor.isAlive) return NEVER;
  if (process.pause === undefined) return undefined;
  return (resume) => (process.pause === undefined ? resume() : process.pause.held.push(resume));
}
