/** Workers of several clients, whose members have no network. */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { JobHandler, JobEvent } from "../../../src/store/jobs/client/attempt.ts";
import { JobIds } from "../../../src/store/jobs/protocol/job-arguments.ts";
import { Worker, type WorkerSettings } from "../../../src/store/jobs/client/worker.ts";
import { DEFAULT_SETTINGS } from "../../../src/store/jobs/protocol/jobs.ts";
import type { JobEnd, QueueSettings } from "../../../src/store/jobs/protocol/jobs.ts";
import type { StoredValue } from "../../../src/store/protocol/values.ts";
import { seededRandom } from "../../support/random.ts";
import { answerOf } from "../../support/waits.ts";
import { FakeMembers, TestClient } from "./fake-members.ts";
import { ManualClock } from "../../support/manual-clock.ts";

/** A worker that was started, and the calls of its handler. */
export interface StartedWorker {
  readonly client: TestClient;
  /** Settles together with the call `work`. */
  readonly ended: Promise<string>;
  stop(): void;
}

export class WorkerWorld {
  readonly clock: ManualClock = new ManualClock();
  readonly members: FakeMembers = new FakeMembers(this.clock);
  /** Messages of the diagnostics channel, as "type id attempt", and the value or reason if there is one. */
  readonly events: string[] = [];
  readonly #onEvent = (message: unknown): void => {
    const { type, id, attempt, value, reason } = message as JobEvent;
    const rest = [value, reason].filter((each) => each !== undefined).map(String);
    this.events.push([type, id, attempt, ...rest].join(" "));
  };

  constructor() {
    subscribe("quorate:job", this.#onEvent);
  }

  end(): void {
    unsubscribe("quorate:job", this.#onEvent);
  }

  /** Starts a worker of the queue "q". By default, it has a client of its own. */
  work(
    handler: JobHandler,
    options: Partial<WorkerSettings> = {},
    client: TestClient = new TestClient(this.members),
  ): StartedWorker {
    const stopping = new AbortController();
    const ids = new JobIds({ clock: this.clock, random: seededRandom(1) });
    const settings = { queue: "q", concurrency: 10, graceMs: 10_000, ids };
    const worker = new Worker(client.leases, { ...settings, handler, ...options });
    const ended = worker.run(stopping.signal).then(
      () => "resolved",
      (error: unknown) => `rejected: ${String(error)}`,
    );
    return { client, ended, stop: () => stopping.abort() };
  }

  async enqueue(...ids: readonly string[]): Promise<void> {
    for (const id of ids) {
      await this.members.execute((moment) =>
        this.members.store.jobs.operate(
          { type: "enqueue", queue: "q", id, data: `{"of":"${id}"}` },
          moment,
        ),
      );
    }
    await this.clock.settle();
  }

  async configure(settings: Partial<QueueSettings>): Promise<void> {
    const command = { type: "configure-queue", queue: "q", ...DEFAULT_SETTINGS } as const;
    await this.members.execute((moment) =>
      this.members.store.executeForJobs({ ...command, ...settings }, moment),
    );
  }

  /** Returns the numbers of jobs in the queue that are not 0. */
  async counts(): Promise<Readonly<Record<string, number>>> {
    const query = { type: "queues", after: undefined, limit: 1 } as const;
    const answer = await answerOf(() => this.members.store.answers.answer(query));
    const [queue] = answer.type === "queues" ? answer.queues : [];
    if (queue === undefined) return {};
    const { waiting, delayed, running, parked, dead, finished, undone } = queue;
    const counts = Object.entries({ waiting, delayed, running, parked, dead, finished, undone });
    return Object.fromEntries(counts.filter(([, count]) => count > 0));
  }

  /** Returns the jobs that have not ended, as "id state attempt". */
  async jobs(): Promise<readonly string[]> {
    const query = { type: "jobs", queue: "q", after: undefined, limit: 1_000 } as const;
    const answer = await answerOf(() => this.members.store.answers.answer(query));
    const jobs = answer.type === "jobs" ? answer.jobs : [];
    return jobs.map(({ id, state, attempt }) => `${id} ${state} ${attempt}`);
  }

  /** Returns the concurrency of each worker that the members have. */
  async workers(): Promise<readonly number[]> {
    const found: number[] = [];
    const { workers } = this.members.store.jobs.records;
    for await (const [, { concurrency }] of workers.range({})) found.push(concurrency);
    return found;
  }

  valueOf(key: string): StoredValue | undefined {
    return this.members.valueOf(key);
  }
}

/** Records the ends of each `finish` of a client. */
export function finishesOf(client: TestClient): (readonly JobEnd[])[] {
  const finishes: (readonly JobEnd[])[] = [];
  const { call } = client;
  client.call = (command, options) => {
    if (command.type === "finish") finishes.push(command.ends);
    return call(command, options);
  };
  return finishes;
}

/** Resolves when the signal aborts. */
export function abortOf(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => signal.addEventListener("abort", () => resolve()));
}
