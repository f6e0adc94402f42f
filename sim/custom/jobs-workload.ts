/**
 * Calls the user's workload, and runs the user's handlers in processes that die or are paused. In the end, a process without faults runs the
 * jobs that are left.
 */

import type { JobHandler } from "../../src/store/client/jobs/attempt.ts";
import { messageOf } from "../../src/raft/errors.ts";
import { isObject } from "../../src/raft/util/check-options.ts";
import type { FinalCall, Workload, WorkloadWorld } from "../cluster/application.ts";
import { KIND } from "../engine/scheduler.ts";
import { newOperation } from "../engine/trace.ts";
import type { ClientOperation } from "../engine/trace.ts";
import { connect } from "../kv/client-process.ts";
import type { ClientProcess } from "../kv/client-process.ts";
import { FINISH_MS, LEASE_TTL_MS, withoutFrames } from "../kv/process.ts";
import { MAX_LEASE_DRIFT_PPM } from "../schedule/leases.ts";
import type { ClientPlan } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { interruptible } from "./awaits.ts";
import type { Interruption } from "./awaits.ts";
import { isCausedByFaults } from "./client.ts";
import { RETURNED } from "./jobs-events.ts";
import type { JobsOptions, SimulatedHandler, SimulatedProcess } from "./jobs-options.ts";
import { valueText } from "./operation.ts";
import { PlannedCalls, sleep } from "./planned-calls.ts";

export interface JobsWorkloadParts {
  readonly world: WorkloadWorld<ClientOperation>;
  readonly options: JobsOptions;
  readonly model: unknown;
  /** Returns whether there are jobs that a handler must still run. */
  readonly hasJobs: () => boolean;
  /** The workload threw an error. */
  readonly onThrow: (error: unknown, client: number) => void;
  /** A call exceeded `MAX_AWAITS`. */
  readonly onEndless: (text: string) => void;
}

/** A process, and the functions to call if it dies. */
interface MortalProcess extends ClientProcess {
  readonly onDeath: (() => void)[];
}

/** A client of the workload. If its process has died, the next call starts another one. */
interface Caller {
  readonly number: number;
  readonly plan: ClientPlan;
  process: MortalProcess;
}

/** The interruption of a process at an `await`, if there is one. */
type Fate = "nothing" | "death" | "pause";

const WORKER: ClientPlan = { attemptTimeoutMs: 300, retryBaseMs: 20 };
const WORKERS = 2;
const CONCURRENCY = 4;

/**
 * Maximum number of deaths and pauses of workers in a run. Each can cost a job an attempt. So with the default settings, no job becomes a dead
 * letter only because of them.
 */
const MAX_INTERRUPTIONS = 3;

/** Maximum number of awaits per call, including those of the library. A call that exceeds it is considered an endless loop. */
const MAX_AWAITS = 20_000;

const NEVER: Interruption = () => undefined;

export class JobsWorkload implements Workload<ClientOperation> {
  /** The calls of handlers, commands and queries. */
  readonly history: ClientOperation[] = [];
  readonly finishMs: number = FINISH_MS;
  readonly isNeverSilent: boolean = true;
  readonly #parts: JobsWorkloadParts;
  readonly #calls: PlannedCalls<Caller>;
  /** Aborts when the faults have ended. */
  readonly #ending = new AbortController();
  /** Aborts when all jobs have ended. */
  readonly #stopping = new AbortController();
  /** Number of times that workers can still die or be paused in this run. */
  #interruptions: number;
  /** Number of calls of the handler for each queue and id. */
  readonly #runs = new Map<string, number>();
  /** Number of processes so far. */
  #processes = 0;
  /** Number of calls of the workload that have not ended. */
  #open = 0;

  constructor(parts: JobsWorkloadParts) {
    const { world, onThrow } = parts;
    const { schedule, scheduler } = world;
    this.#parts = parts;
    this.#interruptions = schedule.profile === "calm" ? 0 : MAX_INTERRUPTIONS;
    this.#calls = new PlannedCalls<Caller>({
      schedule,
      scheduler,
      connect: (plan) => {
        const process = this.#connect(plan);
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
    return this.#calls.callByAll(deadlineMs);
  }

  /** Jobs that are left at the deadline violate L13. */
  finish(deadlineMs: number): readonly FinalCall[] {
    const { world, hasJobs } = this.#parts;
    const { scheduler } = world;
    const final: FinalCall = { client: this.#processes, outcome: undefined, error: undefined };
    this.#startWorkers();
    const endUs = scheduler.nowUs + 900 * deadlineMs;
    const look = (): void => {
      if ((this.#open > 0 || hasJobs()) && scheduler.nowUs < endUs)
        return void scheduler.after(50_000, KIND.operation, undefined, look);
      this.#stopping.abort();
      final.outcome = "ok";
    };
    look();
    return [final];
  }

  #connect(plan: ClientPlan, driftPpm?: number): MortalProcess {
    const process = {
      ...connect(this.#parts.world, this.#processes++, plan, driftPpm),
      onDeath: [],
    };
    const use = process.store.use.bind(process.store);
    process.store.use = (machine, options) =>
      this.#recorded(process, machine.name, use(machine, options));
    return process;
  }

  /** Returns the client of a machine whose calls appear in the history. */
  #recorded<Client extends object>(
    process: MortalProcess,
    machine: string,
    client: Client,
  ): Client {
    const methods = Object.entries(
      client as Record<string, (...all: unknown[]) => Promise<unknown>>,
    );
    const recorded = methods.map(([name, method]) => [
      name,
      async (...all: unknown[]): Promise<unknown> => {
        const end = this.#record(
          process,
          `${machine}.${name}(${all.map((each) => valueText(each)).join(", ")})`,
        );
        try {
          const value = await method(...all);
          end("ok", `returns ${valueText(value)}`);
          return value;
        } catch (error) {
          const isRejected = isObject(error) && error["outcome"] === "rejected";
          end(isRejected ? "rejected" : "unknown", messageOf(error));
          throw error;
        }
      },
    ]);
    return Object.fromEntries(recorded) as Client;
  }

  /** Adds a call to the history. Returns the function that ends it. */
  #record(
    process: MortalProcess,
    call: string,
  ): (outcome: "ok" | "rejected" | "unknown", text: string) => void {
    const { scheduler, onInvoke, onReturn } = this.#parts.world;
    const operation = newOperation(scheduler, this.history.length, process.number, call);
    this.history.push(operation);
    onInvoke(operation);
    const end = (outcome: "ok" | "rejected" | "unknown", text: string): void => {
      if (operation.outcome !== undefined) return;
      operation.endStep = scheduler.steps;
      operation.outcome = outcome;
      if (outcome === "ok") operation.answer = text;
      else operation.error = text;
      onReturn(operation);
    };
    process.onDeath.push(() => end("unknown", "its process dies"));
    return end;
  }

  #startWorkers(): void {
    for (let n = 0; n < WORKERS; n += 1) this.#startWorker();
  }

  /** Starts a process that runs jobs. If it dies, another one starts soon. During the faults, it notices late that it has lost a job. */
  #startWorker(): void {
    const { scheduler } = this.#parts.world;
    const hasFaults = !this.#ending.signal.aborted;
    const process = this.#connect(WORKER, hasFaults ? -MAX_LEASE_DRIFT_PPM : 0);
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
          .work(withoutFrames(run), options)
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
    const call = `${queue} with ${valueText(job.data)} (attempt ${job.attempt})`;
    const end = this.#record(process, call);
    // `job.attempt` can repeat, for example after `retryAfter`. The random numbers must not.
    const name = `${queue}/${job.id}`;
    const run = (this.#runs.get(name) ?? 0) + 1;
    this.#runs.set(name, run);
    const random = this.#rng(`attempt ${run} of ${name}`);
    const fate = this.#fateOfWorker(random);
    const interrupter = this.#interrupter(process, random, () => fate, call);
    let answer = RETURNED;
    const onAwait = (hasReturned: boolean): Interruption | undefined => {
      const interruption = interrupter(hasReturned);
      if (interruption !== undefined) answer = "returns after a pause of its process";
      return interruption;
    };
    try {
      const context = this.#contextOf(process, random);
      const value = await interruptible(
        async () => handler(job, tx, context),
        () => onAwait(false),
      );
      // The process can also die before the end of the job is replicated.
      const last = onAwait(true);
      if (last !== undefined) await new Promise<void>((resolve) => last(resolve));
      end("ok", answer);
      return value;
    } catch (error) {
      end("unknown", `it throws ${messageOf(error)}`);
      throw error;
    }
  }

  /** Calls the workload once. Never settles if the process dies. */
  async #call(caller: Caller, id: number): Promise<void> {
    if (!caller.process.actor.isAlive) caller.process = this.#connect(caller.plan);
    const { process } = caller;
    const { workload } = this.#parts.options;
    const random = this.#rng(`call ${id}`);
    const isMortal = random.chance(50_000);
    // After the faults, all calls must succeed.
    const fate = (): Fate => (isMortal && !this.#ending.signal.aborted ? "death" : "nothing");
    const onAwait = this.#interrupter(process, random, fate, `a call of c${process.number + 1}`);
    let isOpen = true;
    const close = (): void => {
      if (isOpen) this.#open -= 1;
      isOpen = false;
    };
    this.#open += 1;
    process.onDeath.push(close);
    try {
      const context = this.#contextOf(process, random);
      await interruptible(
        async () => workload(context),
        () => onAwait(false),
      );
    } finally {
      close();
    }
  }

  #fateOfWorker(random: Rng): Fate {
    if (this.#interruptions === 0) return "nothing";
    const fate = random.pick<Fate>(["nothing", "nothing", "nothing", "death", "death", "pause"]);
    if (fate !== "nothing") this.#interruptions -= 1;
    return fate;
  }

  #contextOf(process: ClientProcess, random: Rng): SimulatedProcess<unknown> {
    const { model } = this.#parts;
    return { db: process.store, model, random, sleep: (ms) => sleep(process.clock, ms) };
  }

  /**
   * Returns a function that must be called at each await of a call, and when it has returned. It decides when the process dies or is
   * paused: at one of the first awaits, or at the latest when the call has returned.
   */
  #interrupter(
    process: MortalProcess,
    random: Rng,
    fateNow: () => Fate,
    call: string,
  ): (hasReturned: boolean) => Interruption | undefined {
    const fatal = random.pick([1, 1, 2, 2, 3, 4, 10, 40]);
    let awaits = 0;
    let isOver = false;
    return (hasReturned) => {
      if (!process.actor.isAlive) return NEVER;
      if (isOver) return undefined;
      awaits += 1;
      if (awaits > MAX_AWAITS) {
        this.#parts.onEndless(`${call} has awaited ${MAX_AWAITS} promises and continues`);
        return NEVER;
      }
      isOver = hasReturned;
      const isDue = awaits === fatal || (hasReturned && awaits < fatal);
      const fate = isDue ? fateNow() : "nothing";
      if (fate === "nothing") return undefined;
      if (fate === "death") return kill(process);
      return this.#pause(process, random.pick([100, 1.5 * LEASE_TTL_MS]));
    };
  }

  /** Blocks the whole process. It continues at this await before it does anything else. */
  #pause({ actor }: ClientProcess, durationMs: number): Interruption {
    const { scheduler } = this.#parts.world;
    const durationUs = 1000 * durationMs;
    actor.gateUs = scheduler.nowUs + durationUs;
    return (resume) => {
      scheduler.after(durationUs - 1, KIND.process, undefined, resume);
    };
  }

  #rng(label: string): Rng {
    return new Rng(this.#parts.world.schedule.seed, label);
  }
}

function kill(process: MortalProcess): Interruption {
  process.actor.isAlive = false;
  for (const act of process.onDeath) act();
  return NEVER;
}
