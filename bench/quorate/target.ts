/** Sends load to a key-value store over TCP, with one `Client` per connection. */

import type { Client } from "../../src/index.ts";
import type { Job } from "../load/job.ts";
import { settle, type Outcome, type Target } from "../load/target.ts";
import { counter, seats } from "./counter-module.ts";
import { orders } from "./seats-module.ts";
import { JobClients } from "./job-clients.ts";
import { startWorkflows, type AddWorkflow } from "./workflow-clients.ts";

export class QuorateTarget implements Target {
  readonly #connect: () => Client;
  readonly #prefix: string;
  readonly #clients: Client[] = [];
  #jobClients: JobClients | undefined;
  #withIds = false;
  #thenScans = false;
  readonly #workflows: Record<string, AddWorkflow> = {};
  #addWorkflow: AddWorkflow | undefined;
  #increment: ((key: string) => Promise<unknown>) | undefined;
  #options: Parameters<Client["put"]>[2];
  #query: ((key: string) => Promise<unknown>) | undefined;

  /** The keys of plain puts and gets begin with `prefix`. */
  constructor(connect: () => Client, prefix = "") {
    this.#connect = connect;
    this.#prefix = prefix;
  }

  async prepare(job: Job): Promise<void> {
    const { operation, connections, timeoutMs } = job;
    const gone = this.#clients.splice(connections);
    while (this.#clients.length < connections) this.#clients.push(this.#connect());
    await Promise.all(gone.map((client) => client.close()));
    await Promise.all(this.#clients.map((client) => client.waitForLeader()));
    this.#increment = job.incrementBy && incrementing(this.#client(0), job.incrementBy);
    if (job.incrementBy === "seat")
      await this.#client(0).queue(orders).configure({ maxWaiting: 10_000_000 });
    this.#query = job.inModule === true ? this.#client(0).use(counter).text : undefined;
    this.#options = timeoutMs === undefined ? undefined : { timeoutMs };
    this.#withIds = job.withIds === true;
    this.#thenScans = job.thenScans === true;
    this.#addWorkflow =
      job.steps && (this.#workflows[job.steps] ??= await startWorkflows(this.#client(0), job));
    if (operation === "enqueue" && job.steps === undefined)
      this.#jobClients ??= await JobClients.start(this.#clients);
  }

  put(token: number, key: string, value: string, outcome: Outcome): void {
    const whole = this.#query === undefined ? this.#prefix + key : `counter/texts/${key}`;
    const client = this.#client(token);
    let call = this.#increment?.(key) ?? client.put(whole, value, this.#options);
    if (this.#thenScans && token % 10 === 0)
      call = call.then(() => client.range({ start: whole, limit: 100 }));
    settle(call, token, outcome);
  }

  get(token: number, key: string, outcome: Outcome): void {
    settle(this.#query?.(key) ?? this.#client(token).get(this.#prefix + key), token, outcome);
  }

  lock(token: number, outcome: Outcome): void {
    const held = this.#client(token).lock(`lock-${token}`).acquire();
    settle(
      held.then((lock) => lock.release()),
      token,
      outcome,
    );
  }

  enqueue(token: number, outcome: Outcome): void {
    if (this.#addWorkflow !== undefined) return this.#addWorkflow(token, outcome);
    this.#jobClients?.add(token, this.#withIds, outcome);
  }

  #client(token: number): Client {
    const client = this.#clients[token % this.#clients.length];
    if (client === undefined) throw new Error("there is no connection");
    return client;
  }
}

/** Returns a function that calls a command. */
function incrementing(
  client: Client,
  by: NonNullable<Job["incrementBy"]>,
): (key: string) => Promise<unknown> {
  if (by === "row") return client.use(counter).incrementRow;
  const { reserve } = client.use(seats);
  return (user) => reserve(crypto.randomUUID(), user);
}
