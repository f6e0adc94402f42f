/** Clients of quorate that add jobs to a queue and run them. */

import { randomUUID } from "node:crypto";
import { subscribe } from "node:diagnostics_channel";
import type { Client, JobEvent, Queue } from "../../src/index.ts";
import { jobDataOf, MAX_RUNNING, type JobData } from "../load/job-data.ts";
import type { Outcome } from "../load/target.ts";

export class JobClients {
  readonly #queues: readonly Queue<JobData>[];
  #outcome: Outcome | undefined;

  private constructor(queues: readonly Queue<JobData>[]) {
    this.#queues = queues;
  }

  /** Starts a worker for each client. */
  static async start(clients: readonly Client[]): Promise<JobClients> {
    const queues = clients.map((client) => client.queue<JobData>("jobs"));
    await queues[0]?.configure({ maxRunning: MAX_RUNNING });
    const started = new JobClients(queues);
    subscribe("quorate:job", (event) => started.#onEvent(event as JobEvent));
    const concurrency = MAX_RUNNING / queues.length;
    for (const queue of queues) void queue.work((job) => started.#run(job.data), { concurrency });
    return started;
  }

  add(token: number, withId: boolean, outcome: Outcome): void {
    this.#outcome = outcome;
    this.#queues[token % this.#queues.length]
      ?.enqueue(jobDataOf(token), withId ? { id: randomUUID() } : undefined)
      .catch((error: unknown) => outcome.failed(token, error));
  }

  #run({ writer }: JobData): number {
    this.#outcome?.started?.(writer);
    return writer;
  }

  /** `value` is what the handler has returned. After all other events, the job runs again. */
  #onEvent({ type, value }: JobEvent): void {
    if (type === "done") this.#outcome?.done(value as number);
  }
}
