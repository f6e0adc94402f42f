/** Workers under random faults. At the end, each job must have been counted once. */

import { expect, test } from "vitest";
import type { JobHandler } from "../../../../src/store/jobs/client/attempt.ts";
import { seededRandom } from "../../../support/random.ts";
import { TestClient, type CallName, type Fate } from "../../support/fake-members.ts";
import { abortOf, WorkerWorld, type StartedWorker } from "../../support/workers.ts";

const RUNS = 10;
const STEPS = 60;

/** Calls with a time limit. All others are sent again until they are answered. */
const LIMITED: ReadonlySet<CallName> = new Set(["grant-lease", "renew-lease", "leave"]);

class Run {
  readonly world = new WorkerWorld();
  readonly workers: StartedWorker[] = [];
  readonly #random: () => number;
  #faults = 0;
  #jobs = 0;
  /** Number of handlers that were called although their worker already had enough. */
  #excess = 0;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
    this.world.members.fateOf = (call) => this.#fateOf(call);
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }

  #fateOf(call: CallName): Fate {
    if (this.#random() >= this.#faults) return "done";
    if (!LIMITED.has(call)) return "refused";
    return (["lost", "unanswered", "refused"] as const)[this.#below(3)] ?? "lost";
  }

  startWorker(): void {
    const concurrency = 1 + this.#below(4);
    const client = new TestClient(this.world.members, 4_000);
    let running = 0;
    const handler: JobHandler = async (job, tx) => {
      running += 1;
      if (running > concurrency) this.#excess += 1;
      tx.increment(`n/${job.id}`);
      const durationMs = this.#below(3) * this.#below(4_000);
      const timer = new Promise<void>((resolve) => client.clock.setTimer(durationMs, resolve));
      const reacts = this.#below(2) === 0;
      await (reacts ? Promise.race([timer, abortOf(job.signal)]) : timer);
      running -= 1;
      if (this.#below(5) === 0) throw new Error("no");
    };
    const graceMs = this.#below(2) * 3_000;
    this.workers.push(this.world.work(handler, { concurrency, graceMs }, client));
  }

  async step(): Promise<void> {
    const { members, clock } = this.world;
    const worker = this.workers[this.#below(this.workers.length)];
    const actions: (() => unknown)[] = [
      () => worker?.client.clock.pause(),
      () => worker?.client.clock.resume(),
      () => worker?.client.clock.resume(),
      () => worker?.stop(),
      () => void worker?.client.close(),
      () => this.startWorker(),
      () => members.stopLeader(),
      () => members.startLeader(),
      () => members.startLeader(),
      () => (this.#faults = this.#random() / 2),
      () => (this.#faults = 0),
    ];
    await actions[this.#below(2 * actions.length)]?.();
    if (this.#below(2) === 0) {
      this.#jobs += 1;
      await this.world.enqueue(`${this.#jobs}`);
    }
    await clock.advance(this.#below(2) * this.#below(3_000));
  }

  /** Ends all faults, waits until all jobs are done, and stops all workers. Returns what has happened. */
  async end(): Promise<unknown> {
    const { world, workers } = this;
    this.#faults = 0;
    world.members.startLeader();
    for (const { client } of workers) client.clock.resume();
    this.startWorker();
    for (let wait = 0; wait < 100 && (await world.jobs()).length > 0; wait += 1)
      await world.clock.advance(10_000);
    const counted = Array.from({ length: this.#jobs }, (_, at) => world.valueOf(`n/${at + 1}`));
    const counts = await world.counts();
    for (const worker of workers) worker.stop();
    await world.clock.advance(20_000);
    const started = world.events.filter((event) => event.startsWith("started"));
    return {
      jobs: await world.jobs(),
      unfinished: this.#jobs - (counts["finished"] ?? 0),
      notCountedOnce: counted.filter((count) => count !== 1),
      excess: this.#excess,
      attemptsWithoutEnd: 2 * started.length - world.events.length,
      ended: [...new Set(await Promise.all(workers.map(({ ended }) => ended)))],
      workers: await world.workers(),
      timers: workers.reduce((sum, { client }) => sum + client.clock.timers, 0),
    };
  }
}

async function outcomeOf(seed: number): Promise<unknown> {
  const run = new Run(seed);
  try {
    await run.world.configure({ maxAttempts: 1_000, baseMs: 10, maxMs: 100, timeoutMs: 5_000 });
    run.startWorker();
    for (let step = 0; step < STEPS; step += 1) await run.step();
    return await run.end();
  } finally {
    run.world.end();
  }
}

const SEEDS = Array.from({ length: RUNS }, (_, at) => at + 1);

test.each(SEEDS)(
  "each job is counted once, however workers are blocked, stopped and cut off (seed %i)",
  async (seed) => {
    expect(await outcomeOf(seed)).toEqual({
      jobs: [],
      unfinished: 0,
      notCountedOnce: [],
      excess: 0,
      attemptsWithoutEnd: 0,
      ended: ["resolved"],
      workers: [],
      timers: 0,
    });
  },
);
