/** Sends load to a key-value store over TCP, with one `Client` per connection. */

import type { Client } from "../../src/index.ts";
import type { Job } from "../load/job.ts";
import { settle } from "../load/target.ts";
import type { Outcome, Target } from "../load/target.ts";
import { counter, seats } from "./counter-machine.ts";
import { orders } from "./seats-machine.ts";
import { JobClients } from "./job-clients.ts";
import { startWorkflows } from "./workflow-clients.ts";
import type { AddWorkflow } from "./workflow-clients.ts";

export class QuorateTarget implements Target {
  readonly #connect: () => Client;
  readonly #prefix: string;
  readonly #clients: Client[] = [];
  #jobClients: JobClients | undefined;
  #withIds = false;
  readonly #workflows: Record<string, AddWorkflow> = {};
  #addWorkflow: AddWorkflow | undefined;
  #increment: ((key: string) => Promise<unknown>) | undefined;
  #options: Parameters<Client["put"]>[2];
  #messages: Awaited<ReturnType<typeof messagesOf>> | undefined;
  #query: ((key: string) => Promise<unknown>) | undefined;

  /** The keys of plain puts and gets begin with `prefix`. */
  constructor(connect: () => Client, prefix = "") {
    this.#connect = connect;
    this.#prefix = prefix;
  }

  async prepare(job: Job): Promise<void> {
    const { operation, connections, ttlMs, timeoutMs } = job;
    const gone = this.#clients.splice(connections);
    while (this.#clients.length < connections) this.#clients.push(this.#connect());
    await Promise.all(gone.map((client) => client.close()));
    await Promise.all(this.#clients.map((client) => client.waitForLeader()));
    this.#increment = job.incrementBy && incrementing(this.#client(0), job.incrementBy);
    if (job.incrementBy === "seat")
      await this.#client(0).queue(orders).configure({ maxWaiting: 10_000_000 });
    this.#query = job.inMachine === true ? this.#client(0).use(counter).text : undefined;
    if (job.rows !== undefined) {
      const rows = this.#client(0).table(counter, "rows");
      this.#increment = (key) => rows.put(key, { count: 1, text: "x".repeat(100) });
      this.#query = listing(this.#client(0), job.rows, job);
    }
    this.#options = (ttlMs ?? timeoutMs) === undefined ? undefined : { ttlMs, timeoutMs };
    this.#withIds = job.withIds === true;
    await this.#messages?.end();
    this.#messages = job.channel && (await messagesOf(this.#client(0), job.channel === "durable"));
    this.#addWorkflow =
      job.steps && (this.#workflows[job.steps] ??= await startWorkflows(this.#client(0), job));
    if (operation === "enqueue" && job.steps === undefined)
      this.#jobClients ??= await JobClients.start(this.#clients);
  }

  put(token: number, key: string, value: string, outcome: Outcome): void {
    if (this.#messages !== undefined) return this.#messages.publish(token, value, outcome);
    const whole = this.#query === undefined ? this.#prefix + key : `counter/texts/${key}`;
    settle(
      this.#increment?.(key) ?? this.#client(token).put(whole, value, this.#options),
      token,
      outcome,
    );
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

/** Returns a function that increments a number. The numbers have other keys than the texts of `put`. */
function incrementing(
  client: Client,
  by: NonNullable<Job["incrementBy"]>,
): (key: string) => Promise<unknown> {
  if (by === "command") return client.use(counter).increment;
  if (by === "row") return client.use(counter).incrementRow;
  if (by === "seat") {
    const { reserve } = client.use(seats);
    return (user) => reserve(crypto.randomUUID(), user);
  }
  if (by === "increment") return (key) => client.increment(`n/${key}`);
  return (key) =>
    client.transaction(async (tx) =>
      tx.put(`n/${key}`, Number((await tx.get(`n/${key}`)) ?? 0) + 1),
    );
}

/** Returns a function that reads rows of the machine `counter`. A range begins at the given key. */
function listing(client: Client, limit: number, job: Job): (start: string) => Promise<unknown> {
  const [machine, rows] = [client.use(counter), client.table(counter, "rows")];
  return job.inMachine === true
    ? () => machine.sum(limit)
    : (start) => rows.range({ start, limit });
}

/** Subscribes to a channel. A message is done when this subscriber has it, and its call has resolved. */
async function messagesOf(client: Client, durable: boolean) {
  const channel = client.channel<[token: number, value: string]>("bench", { durable });
  const events = await channel.subscribe();
  const onArrival = new Map<number, () => void>();
  void (async () => {
    for await (const event of events)
      if (event.type === "message") onArrival.get(event.data[0])?.();
  })();
  return {
    end: () => events.return?.(),
    publish(token: number, value: string, outcome: Outcome): void {
      const arrived = new Promise((resolve) =>
        onArrival.set(token, () => resolve(outcome.started?.(token))),
      );
      settle(
        channel.publish([token, value]).then(() => arrived),
        token,
        outcome,
      );
    },
  };
}
