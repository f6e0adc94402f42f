/** Clients of BullMQ that add jobs to a queue on one Redis and run them, with the settings that make it fastest. */

import { library } from "../libraries.ts";
import { jobDataOf, MAX_RUNNING, type JobData } from "../load/job-data.ts";
import type { Job } from "../load/job.ts";
import type { Outcome } from "../load/target.ts";
import type { BullmqQueue } from "../peers.ts";

const bullmq = library("bullmq");

const NAME = "jobs";

export class BullmqClients {
  readonly #queue: BullmqQueue<JobData>;
  #outcome: Outcome | undefined;
  /** New jobs of the present turn. They are sent together. */
  #added: number[] = [];

  private constructor(queue: BullmqQueue<JobData>) {
    this.#queue = queue;
  }

  /** Starts a worker for each connection of the job. */
  static async start(endpoint: string, { connections }: Job): Promise<BullmqClients> {
    const port = Number(endpoint.split(":").at(-1));
    const connection = { host: "127.0.0.1", port, maxRetriesPerRequest: null };
    const started = new BullmqClients(new bullmq.Queue(NAME, { connection }));
    // quorate does not keep finished jobs either.
    const removeOnComplete = { count: 0 };
    const options = { connection, concurrency: MAX_RUNNING / connections, removeOnComplete };
    for (let n = 0; n < connections; n += 1) {
      const worker = new bullmq.Worker<JobData>(NAME, (job) => started.#run(job.data), options);
      worker.on("completed", ({ data }) => started.#outcome?.done(data.writer));
      await worker.waitUntilReady();
    }
    return started;
  }

  add(token: number, outcome: Outcome): void {
    this.#outcome = outcome;
    if (this.#added.length === 0) setImmediate(() => void this.#send(outcome));
    this.#added.push(token);
  }

  async #send(outcome: Outcome): Promise<void> {
    const tokens = this.#added;
    this.#added = [];
    try {
      await this.#queue.addBulk(tokens.map((token) => ({ name: NAME, data: jobDataOf(token) })));
    } catch (error) {
      for (const token of tokens) outcome.failed(token, error);
    }
  }

  #run({ writer }: JobData): Promise<void> {
    this.#outcome?.started?.(writer);
    return Promise.resolve();
  }
}
