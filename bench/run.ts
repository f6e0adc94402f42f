/** Measures systems in turns, so that disturbances of the host affect all of them, and collects their figures. */

import { Histogram } from "./load/histogram.ts";
import type { Job, LoadResult } from "./load/job.ts";
import type { Measured } from "./measured.ts";
import type { Plan, Section } from "./options.ts";
import type { QuietWatch } from "./quiet-watch.ts";
import { loadText } from "./report/tables.ts";
import type { Distribution, Failure, Figure, Label, Load, Measurements } from "./results.ts";
import type { System, SystemName } from "./system.ts";

/** A cluster, or another source of figures. Values of different objects with the same name are kept apart. */
export interface Named {
  readonly name: SystemName;
}

export interface Progress {
  /** Reports that a step begins. */
  step(text: string): void;
  /** Reports the round of the present step. */
  round(round: number, rounds: number): void;
}

/** A load whose standard figures are recorded. */
export interface Workload {
  /** The operations, in the plural. */
  readonly what: string;
  readonly load: Load;
  readonly job: Partial<Job>;
}

/** The settings of all jobs, unless a section changes them. */
const JOB = { operation: "put", concurrency: 256, connections: 8, valueBytes: 128 } as const;

/** Below this number of clients, most turns of a server handle a single request, and V8 optimizes its code again. */
const FEW_CLIENTS = 16;

/**
 * Numbers of operations that warm up a system, with many clients and with few. V8 optimizes a function after a number of calls, so a
 * warm-up of a fixed duration would leave a slow host or a slow build colder than a fast one.
 */
const WARM_UP: Readonly<Record<Job["operation"], { many: number; few: number }>> = {
  put: { many: 300_000, few: 3000 },
  get: { many: 100_000, few: 3000 },
  lock: { many: 8000, few: 1000 },
  enqueue: { many: 100_000, few: 1000 },
};

/** The share of these operations that a compiled system gets. */
const NATIVE_SHARE = 0.1;

/**
 * After these operations, every system gets further load in steps of `stepMs`, until a step is at most `gain` times as fast as the best
 * earlier one. `--warm-up` multiplies `maxSteps`.
 */
const STEADY = { stepMs: 1000, gain: 1.03, maxSteps: 8 };

export class Run {
  readonly plan: Plan;
  readonly progress: Progress;
  /** The section that is being measured. */
  section: Section = "writes";
  readonly #watch: Pick<QuietWatch, "measured">;
  readonly #figures = new Map<string, [Omit<Figure, "clusters">, Map<Named, number[]>]>();
  readonly #distributions: Distribution[] = [];
  readonly #failures = new Map<string, Failure>();
  /** The kinds of load for which each system is warm. */
  readonly #warm = new WeakMap<System, Set<string>>();

  constructor(plan: Plan, watch: Pick<QuietWatch, "measured">, progress: Progress) {
    this.plan = plan;
    this.#watch = watch;
    this.progress = progress;
  }

  get measurements(): Measurements {
    return {
      figures: [...this.#figures.values()].map(([figure, clusters]) => ({
        ...figure,
        clusters: [...clusters.values()],
      })),
      distributions: this.#distributions,
      failures: [...this.#failures.values()],
    };
  }

  /** Adds the value of one round to a figure. Does nothing if the value could not be measured. */
  record(source: Named, label: Label, value: number | undefined): void {
    if (value === undefined) return;
    const figure = { section: this.section, system: source.name, ...label };
    const key = JSON.stringify(figure);
    const clusters = this.#figures.get(key)?.[1] ?? new Map<Named, number[]>();
    clusters.set(source, [...(clusters.get(source) ?? []), value]);
    this.#figures.set(key, [figure, clusters]);
  }

  recordFailures({ name: system }: Named, result: Pick<LoadResult, "failed" | "failure">): void {
    if (result.failed === 0) return;
    const { section } = this;
    const key = `${section} ${system}`;
    const { count = 0, message = result.failure ?? "" } = this.#failures.get(key) ?? {};
    this.#failures.set(key, { section, system, count: count + result.failed, message });
  }

  /** Calls `measure` for each item in each round. Every second round is reversed, because the order changes the results. */
  async inTurns<Item>(
    items: readonly Item[],
    rounds: number,
    measure: (item: Item) => Promise<void>,
  ): Promise<void> {
    for (let round = 0; round < rounds; round += 1) {
      this.progress.round(round + 1, rounds);
      for (const item of round % 2 === 0 ? items : items.toReversed()) await measure(item);
    }
  }

  /** Runs one job, and records its failures and the disturbances of the host. */
  async measure(system: System, job: Partial<Job>): Promise<Measured> {
    const { warmUpMs, measureMs } = this.plan;
    const measured = await system.measure({ ...JOB, warmUpMs, measureMs, ...job });
    // A job with a time limit is meant to have failures, and its section reports them.
    if (job.timeoutMs === undefined) this.recordFailures(system, measured);
    this.#watch.measured(measured.othersCores);
    return measured;
  }

  /** Warms up the systems for a load, measures it in turns, and records its rate, its latency and its resources. */
  async measureLoad(systems: readonly System[], workload: Workload): Promise<void> {
    // A busy service would need minutes for the operations of a warm-up.
    for (const system of systems)
      await this.#warmUpFor(system, { ...workload.job, turnMs: undefined });
    await this.measureWarm(systems, workload);
  }

  /** Like `measureLoad`, for systems that are warm. */
  async measureWarm(systems: readonly System[], workload: Workload): Promise<void> {
    this.progress.step(`${workload.what}, ${loadText(workload.load)}`);
    await this.inTurns(systems, this.plan.rounds, async (system) => {
      this.recordLoad(system, workload, await this.measure(system, workload.job));
    });
  }

  /** Sends a number of operations of a job, and then more of them until the rate no longer rises. Records no figures. */
  async warmUp(system: System, job: Partial<Job>, count: number): Promise<void> {
    await this.send(system, job, count);
    const limits = { warmUpMs: 0, measureMs: STEADY.stepMs, operations: Number.MAX_SAFE_INTEGER };
    for (let step = 1, best = 0; step <= STEADY.maxSteps * this.plan.warmUpFactor; step += 1) {
      const measured = await system.measure({ ...JOB, ...job, ...limits });
      this.recordFailures(system, measured);
      if (measured.perSecond <= STEADY.gain * best) return;
      best = measured.perSecond;
    }
  }

  /** The first part of `warmUp`, for loads whose figures depend on the number of earlier operations. */
  async send(system: System, job: Partial<Job>, count: number): Promise<void> {
    const { operation, concurrency } = { ...JOB, ...job };
    this.progress.step(`warming up ${system.name} (${operation}, ${concurrency} at a time)`);
    const share = this.plan.warmUpFactor * (system.isNative === true ? NATIVE_SHARE : 1);
    const limits = {
      warmUpMs: 0,
      measureMs: this.plan.maxWarmUpMs,
      operations: Math.ceil(count * share),
    };
    this.recordFailures(system, await system.measure({ ...JOB, ...job, ...limits }));
  }

  /** Sends load until the code for a job is optimized. A new system first gets writes, so that reads find their keys. */
  async #warmUpFor(system: System, job: Partial<Job>): Promise<void> {
    const { operation = "put", concurrency = JOB.concurrency, perSecond } = job;

    await this.#warmUpOnce(system, {});
    if (operation !== "put")
      await this.#warmUpOnce(system, { ...job, concurrency: JOB.concurrency });
    if (perSecond === undefined && concurrency < FEW_CLIENTS) await this.#warmUpOnce(system, job);
  }

  async #warmUpOnce(system: System, job: Partial<Job>): Promise<void> {
    const { operation, concurrency, atFollower = false, thenReads = false } = { ...JOB, ...job };
    const clients = concurrency < FEW_CLIENTS ? "few" : "many";
    const kind = [operation, clients, atFollower, thenReads].join();
    const kinds = this.#warm.get(system) ?? new Set();
    if (kinds.has(kind)) return;
    this.#warm.set(system, kinds.add(kind));
    await this.warmUp(system, job, WARM_UP[operation][clients]);
  }

  /** Records the rate, the latency and the resources of one measurement. */
  recordLoad(system: System, { what, load, job }: Workload, measured: Measured): void {
    const record = (name: string, value: number | undefined, isDetail = true): void =>
      this.record(system, { what: name, load, isDetail }, value);
    const { latency } = measured;
    const histogram = Histogram.of(latency);
    const ms = (percent: number): number | undefined =>
      histogram.total > 0 ? histogram.percentile(percent) / 1000 : undefined;
    const isOpen = job.perSecond !== undefined;
    // The rate of an open loop is given. The latency of a closed loop is mostly time in the queue.
    record(`${what}/s`, measured.perSecond, isOpen);
    record("median latency in ms", ms(50), !isOpen);
    record("p99 latency in ms", ms(99), !isOpen);
    record("server CPU in µs each", measured.serversMicros);
    record("client CPU in µs each", measured.clientsMicros);
    if (job.operation !== "get") record("disk bytes each", measured.diskBytes);
    if (isOpen) this.#distributions.push({ system: system.name, load, latency });
  }
}
