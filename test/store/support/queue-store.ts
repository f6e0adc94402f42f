/** A state machine with short methods for queues and workers. */

import type { Clock } from "../../../src/raft/interfaces/clock.ts";
import type { Tables } from "../../../src/raft/interfaces/tables.ts";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";
import type { StoreResult } from "../../../src/store/protocol/commands.ts";
import type { EnqueueOperation } from "../../../src/store/jobs/protocol/job-operations.ts";
import {
  DEFAULT_SETTINGS,
  type AnswerOfJobs,
  type ClaimedJob,
  type DeadLetterList,
  type JobEnd,
  type JobStatus,
  type QueryForJobs,
  type QueueSettings,
  type QueueReport,
  type WorkerId,
} from "../../../src/store/jobs/protocol/jobs.ts";
import { STORE_BOUNDS, type StoreBounds } from "../../../src/store/protocol/bounds.ts";
import { unpackNews } from "../../../src/store/jobs/protocol/packed-claims.ts";
import { answerOf, withoutWait } from "../../support/waits.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { TestStore } from "./test-store.ts";

export type EnqueueOptions = Partial<Omit<EnqueueOperation, "type" | "id">>;

type Answer<Type extends AnswerOfJobs["type"]> = Extract<AnswerOfJobs, { readonly type: Type }>;

function methodsOf(clock: Clock): Omit<Clock, "wallTime"> {
  return {
    now: () => clock.now(),
    setTimer: (ms, callback) => clock.setTimer(ms, callback),
    defer: (callback) => clock.defer(callback),
    soon: (callback) => clock.soon(callback),
  };
}

/** Returns the first record of a workflow: the start of a step. */
export function recordOf(claim: number): JobEnd<"record"> {
  const entries = [{ kind: "step", name: "s", type: "started" } as const];
  return { type: "record", claim, after: 0, entries, isProgress: true, operations: [] };
}

/** By default, all methods use the queue "q". */
export class QueueStore {
  readonly clock: ManualClock = new ManualClock();
  readonly store: TestStore;
  /** Whether queries wait for a change. */
  waits = false;
  #requests = 0;

  constructor(tables?: Tables, bounds: StoreBounds = STORE_BOUNDS) {
    // With this wall clock, the dates in answers are the same numbers as the cluster times.
    const clock = { ...methodsOf(this.clock), wallTime: () => this.time };
    this.store = new TestStore(new StoreMachine(tables, { clock, bounds }));
    this.store.machine.onLeading(1);
  }

  get index(): number {
    return this.store.index;
  }

  get time(): number {
    return this.store.time;
  }

  /** Lets cluster time pass, then applies a tick with this budget. */
  async pass(durationMs: number, limit: number = 1_000_000): Promise<void> {
    this.store.time += durationMs;
    const applied = this.store.apply({ type: "tick", limit });
    // If very much expires, the state machine pauses.
    await this.clock.settle();
    await applied;
  }

  async grant(ttlMs: number = 15_000): Promise<number> {
    const holder = { host: "host", process: this.index };
    await this.store.apply({ type: "grant-lease", ttlMs, ...holder });
    return this.index;
  }

  /** Registers a worker. By default, it has a lease of its own, which lasts for a day. */
  async worker({
    concurrency = 10,
    queue = "q",
    lease,
  }: { concurrency?: number; queue?: string; lease?: number } = {}): Promise<WorkerId> {
    const worker = {
      lease: lease ?? (await this.grant(86_400_000)),
      request: (this.#requests += 1),
    };
    await this.store.apply({ type: "work", ...worker, queue, concurrency });
    return worker;
  }

  async enqueue(id: string, options: EnqueueOptions = {}): Promise<StoreResult["status"]> {
    const operation = {
      type: "enqueue",
      queue: "q",
      id,
      data: `"${id}"`,
      nonce: "n",
      ...options,
    } as const;
    return (await this.store.apply(operation)).status;
  }

  async configure(settings: Partial<QueueSettings>): Promise<void> {
    const command = { type: "configure-queue", queue: "q", ...DEFAULT_SETTINGS } as const;
    await this.store.apply({ ...command, ...settings });
  }

  /** Ends jobs of a worker. Returns the status of each end. */
  async finish(worker: WorkerId, ...ends: readonly JobEnd[]): Promise<readonly string[]> {
    const result = await this.store.apply({ type: "finish", ...worker, ends });
    if (result.status !== "finished") throw new TypeError("expected the results of jobs");
    return result.ends.map((end) => (end.status === "refused" ? end.reason : end.status));
  }

  /** Ends a job that is done. */
  async done(worker: WorkerId, claim: number): Promise<string | undefined> {
    const [status] = await this.finish(worker, { claim, type: "done", operations: [] });
    return status;
  }

  async fail(worker: WorkerId, claim: number, reason: string = "r"): Promise<void> {
    await this.finish(worker, { claim, type: "failed", reason });
  }

  /** Returns the jobs that a worker has claimed, or `undefined` if the worker does not exist. */
  async claimed(worker: WorkerId): Promise<readonly ClaimedJob[] | undefined> {
    return (await this.query({ type: "worker", ...worker, after: 0 })).jobs;
  }

  /** Returns the ids of these jobs. */
  async running(worker: WorkerId): Promise<readonly string[]> {
    return ((await this.claimed(worker)) ?? []).map(({ id }) => id);
  }

  /** Returns the claim of a worker on a job. */
  async claimOf(worker: WorkerId, id: string): Promise<number> {
    const job = (await this.claimed(worker))?.find((each) => each.id === id);
    if (job === undefined) throw new RangeError(`the worker does not run ${id}`);
    return job.claim;
  }

  async dead(queue: string = "q"): Promise<DeadLetterList["letters"]> {
    const letters = [];
    for (let after = 0; ;) {
      const part = await this.query({ type: "dead-letters", queue, after, wait: false });
      if (part.letters.length === 0) return letters;
      letters.push(...part.letters);
      after = part.position;
    }
  }

  async jobs(queue: string = "q", state?: JobStatus["state"]): Promise<readonly JobStatus[]> {
    return (await this.query({ type: "jobs", queue, state, after: undefined, limit: 1_000 })).jobs;
  }

  async status(queue: string = "q"): Promise<QueueReport | undefined> {
    const { queues } = await this.query({ type: "queues", after: undefined, limit: 1_000 });
    return queues.find(({ name }) => name === queue);
  }

  async query<Type extends QueryForJobs["type"]>(
    query: Extract<QueryForJobs, { readonly type: Type }>,
  ): Promise<Answer<Type>> {
    const answer = this.waits
      ? await answerOf(() => this.store.machine.query(query))
      : withoutWait(await this.store.machine.query(query), { type: "worker", jobs: [] });
    return (query.type === "worker" ? unpackNews(answer as never) : answer) as Answer<Type>;
  }
}
