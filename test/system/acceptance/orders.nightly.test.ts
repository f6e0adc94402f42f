/**
 * Tests queues with an order service, whose processes are killed, blocked and stopped. Each order is one transaction, which also publishes a
 * message. Each of three queues has one effect of the order, and each effect calls an external service. At the end, every order has every
 * effect exactly once.
 */

import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { Client } from "../../../src/store/client/client.ts";
import type { Job } from "../../../src/store/jobs/client/attempt.ts";
import type { Cache } from "../../../src/store/watch/client/cache.ts";
import { runningCluster, temporaryFolder, TIMING } from "../../tools/cli/support.ts";
import { seededRandom } from "../../support/random.ts";
import { Applications } from "./applications.ts";
import { ExternalServices, SERVICES, type Service, type ServiceCall } from "./external-services.ts";
import { serve } from "./serve.ts";
import { seed } from "../../support/seed.ts";

/**
 * `MINUTES=10 npm run tool -- acceptance` repeats everything for 10 minutes, with more orders. `SEED=...` chooses the same processes to kill, but does
 * not repeat the timing.
 */
const longMs = 60_000 * Number(process.env["MINUTES"] ?? 0);
const isLong = longMs > 0;

const PROGRAM = new URL("worker.mjs", import.meta.url);
const WORKERS = isLong ? [1, 2, 3, 4] : [1, 2];
const TTL_MS = isLong ? 3_000 : 2_000;
const MAX_RUNNING = 30;
const MAX_ATTEMPTS = isLong ? 10 : 2;
const BACKOFF = isLong ? { baseMs: 1_000, maxMs: 5_000 } : { baseMs: 500, maxMs: 1_000 };
/** Duration of a call to an external service. */
const CALL_MS = 200;
/** Number of workers that are killed while orders arrive, one per second, and number of orders for each of them. */
const KILLS = isLong ? 25 : 1;
const ORDERS_PER_KILL = 20;
/** Number of orders that arrive while no worker runs. */
const BACKLOG = isLong ? 1_000 : 60;
/** Number of jobs that fail at the same moment. */
const NEWSLETTERS = isLong ? 1_000 : 50;
/** Time for which the external services are down. */
const OUTAGE_MS = isLong ? 10_000 : 1_000;
/** Maximum duration of each step, also on a busy host. */
const LONG_TIMEOUT_MS = isLong ? 240_000 : 60_000;

interface Message {
  readonly order: number;
}

class OrderService {
  readonly client: Client;
  readonly services: ExternalServices;
  readonly workers: Applications;
  /** Number of orders so far. */
  orders = 0;
  /** The dead letters that wait for an operator. */
  readonly alerts: { readonly queue: Service; readonly id: string; readonly order: number }[] = [];
  /** Number of jobs that were deleted, because they kill their process. */
  deleted = 0;
  redriven = 0;
  /** The effects of the orders. */
  readonly #done: Cache;

  constructor(client: Client, services: ExternalServices, workers: Applications, done: Cache) {
    this.client = client;
    this.services = services;
    this.workers = workers;
    this.#done = done;
  }

  static async start(): Promise<OrderService> {
    const cluster = await runningCluster(await temporaryFolder(), TIMING);
    onTestFinished(() => cluster.stop());
    const { endpoints } = cluster;
    const client = Client.connect({ endpoints, timeoutMs: LONG_TIMEOUT_MS });
    onTestFinished(() => client.close());
    for (const name of SERVICES) {
      const settings = { maxAttempts: MAX_ATTEMPTS, backoff: BACKOFF, maxRunning: MAX_RUNNING };
      await client.queue(name).configure(settings);
      await client.topic("order-placed").subscribe(name);
    }
    const services = new ExternalServices(CALL_MS);
    const options = { server: await serve(services.listener), ttlMs: TTL_MS, endpoints };
    const workers = new Applications(PROGRAM, options);
    const done = await client.cache({ prefix: "done/" });
    const service = new OrderService(client, services, workers, done);
    for (const name of SERVICES) void service.#alert(name);
    return service;
  }

  /** Returns the values of all counters of effects. */
  get effects(): readonly unknown[] {
    return [...this.#done.values()];
  }

  /** Number of jobs that are neither done, nor deleted, nor dead letters. */
  get unfinished(): number {
    const ended = this.#done.size + this.alerts.length + this.deleted;
    return SERVICES.length * this.orders - ended;
  }

  async place(): Promise<void> {
    this.orders += 1;
    const order = this.orders;
    await this.client.transaction((tx) => {
      tx.put(`order/${order}`, "placed");
      tx.publish("order-placed", { order });
    });
  }

  async placeMany(count: number): Promise<void> {
    await Promise.all(Array.from({ length: count }, () => this.place()));
  }

  async #alert(queue: Service): Promise<void> {
    for await (const letter of this.client.queue<Message>(queue).deadLetters()) {
      const { id, data, error } = letter;
      this.alerts.push({ queue, id, order: data.order });
      if (isLong) process.stdout.write(`ALERT: ${queue} of order ${data.order}: ${error}\n`);
    }
  }
}

async function waitForJobs(service: OrderService): Promise<void> {
  await vi.waitFor(() => {
    expect(service.unfinished).toBe(0);
  }, LONG_TIMEOUT_MS);
}

/** Orders arrive while workers are killed, and the invoice of one order kills each process that works on it. */
async function killWorkers(service: OrderService, random: () => number): Promise<void> {
  const poison = service.orders + 1;
  service.services.plan("invoice", poison, "kill");
  for (let kill = 0; kill < KILLS; kill += 1) {
    await Promise.all([service.placeMany(ORDERS_PER_KILL), delay(1_000)]);
    const worker = WORKERS[Math.floor(random() * WORKERS.length)] ?? 0;
    service.workers.signal(worker, "SIGKILL");
  }
  await waitForJobs(service);
  // Jobs that run alone can become dead letters, too, if their processes are killed. They run again later.
  const { alerts } = service;
  const at = alerts.findIndex(({ queue, order }) => queue === "invoice" && order === poison);
  expect(at).not.toBe(-1);
  // Two attempts do not count, because other jobs were lost with them.
  expect(service.services.callsFor("invoice", poison).length).toBeLessThanOrEqual(MAX_ATTEMPTS + 2);
  const [alert] = alerts.splice(at, 1);
  await service.client.queue("invoice").delete(alert?.id ?? "");
  service.deleted += 1;
}

/**
 * All workers stop while one of them waits for a service. Further orders arrive. When the workers start again, the services are down for a
 * while, and then one order blocks the event loop of a worker for longer than its lease.
 */
async function stopWorkers(service: OrderService): Promise<void> {
  const { services, workers } = service;
  const interrupted = service.orders + 1;
  services.plan("mail", interrupted, "hang");
  await service.place();
  await vi.waitFor(() => {
    expect(services.callsFor("mail", interrupted)).not.toHaveLength(0);
  }, LONG_TIMEOUT_MS);
  await workers.stop(LONG_TIMEOUT_MS);

  const blocking = service.orders + 1;
  services.plan("stock", blocking, "block");
  await service.placeMany(BACKLOG);
  services.isDown = true;
  const before = services.calls.length;
  for (const worker of WORKERS) workers.start(worker);
  await vi.waitFor(() => {
    expect(services.calls.length).toBeGreaterThan(before);
  }, LONG_TIMEOUT_MS);
  await delay(OUTAGE_MS);
  services.isDown = false;
  await waitForJobs(service);

  const [first, second] = services.callsFor("mail", interrupted);
  expect(second?.attempt).toBe(first?.attempt);
  service.alerts.length = 0;
  for (const name of SERVICES)
    service.redriven += (await service.client.queue(name).redrive()).redriven;
  await waitForJobs(service);
  expect(service.alerts).toEqual([]);

  const blocked = services.callsFor("stock", blocking).find(({ mishap }) => mishap === "block");
  const lost = { type: "lost", queue: "stock", id: blocked?.key, attempt: blocked?.attempt };
  await vi.waitFor(() => {
    expect(workers.messages).toContainEqual(expect.objectContaining(lost));
  }, LONG_TIMEOUT_MS);
  expect(callsDuringRamp(services.calls.slice(before))).toEqual([]);
}

/**
 * Returns the calls after an outage that a queue has made too early. After ten failures in a row, it runs at most 8 jobs, and doubles this number
 * every second.
 */
function callsDuringRamp(calls: readonly ServiceCall[]): readonly ServiceCall[] {
  return SERVICES.flatMap((service) => {
    const all = calls.filter((call) => call.service === service);
    const failed = all.filter(({ hasFailed }) => hasFailed);
    // The members count at most nine failures after the last ones that made the queue slow. A few can arrive in another order.
    const since = failed.at(-20)?.time ?? -Infinity;
    const end = failed.at(-1)?.time ?? 0;
    return all.filter(({ time, running }) => {
      return time > end && running > 8 * 2 ** Math.floor((time - since) / 1_000);
    });
  });
}

/**
 * Runs many jobs at the same time, which all fail at the same moment. They return at different times, after half of the back-off at the
 * earliest. The worker is in this process, which is never killed.
 */
async function failTogether({ client }: OrderService): Promise<void> {
  const queue = client.queue("newsletter");
  await queue.configure({ maxRunning: NEWSLETTERS, backoff: { baseMs: 2_000 } });
  const stopping = new AbortController();
  let fail: ((error: Error) => void) | undefined;
  const outage = new Promise<never>((_, reject) => (fail = reject));
  let started = 0;
  let failedAt = 0;
  const returnedAfter: number[] = [];
  const send = async ({ attempt }: Job): Promise<void> => {
    if (attempt > 1) return void returnedAfter.push(systemClock.now() - failedAt);
    started += 1;
    if (started === NEWSLETTERS) {
      failedAt = systemClock.now();
      fail?.(new Error("the service has failed"));
    }
    await outage;
  };
  const worked = queue.work(send, { concurrency: NEWSLETTERS, signal: stopping.signal });
  await Promise.all(Array.from({ length: NEWSLETTERS }, (_, to) => queue.enqueue({ to })));
  await vi.waitFor(() => {
    expect(returnedAfter).toHaveLength(NEWSLETTERS);
  }, LONG_TIMEOUT_MS);
  stopping.abort();
  await worked;
  // Cluster time is in whole milliseconds.
  expect(Math.min(...returnedAfter)).toBeGreaterThan(998);
  expect(Math.max(...returnedAfter) - Math.min(...returnedAfter)).toBeGreaterThan(500);
}

test(
  `each order has all effects exactly once, although workers are killed, blocked and stopped (seed ${seed})`,
  { timeout: 10 * LONG_TIMEOUT_MS + 2 * longMs },
  async () => {
    const service = await OrderService.start();
    const { services, workers } = service;
    for (const worker of WORKERS) workers.start(worker);
    const random = seededRandom(seed);
    const end = systemClock.now() + longMs;
    do {
      await Promise.all([killWorkers(service, random), failTogether(service)]);
      await stopWorkers(service);
    } while (systemClock.now() < end);
    await workers.stop(LONG_TIMEOUT_MS);

    const { calls } = services;
    const keys = new Set(calls.map(({ service: name, order, key }) => `${name} ${order} ${key}`));
    if (isLong)
      process.stdout.write(
        `seed ${seed}: ${service.orders} orders, ${calls.length} calls for ${keys.size} effects, ` +
          `${service.redriven} dead letters redriven\n`,
      );
    expect(workers.problems).toEqual([]);
    expect(new Set(service.effects)).toEqual(new Set([1]));
    expect(service.effects).toHaveLength(SERVICES.length * service.orders - service.deleted);
    // Repeated calls have the same idempotency key.
    expect(keys.size).toBe(SERVICES.length * service.orders);
    expect(calls.length).toBeGreaterThan(keys.size);
    expect(Math.max(...calls.map(({ running }) => running))).toBeLessThanOrEqual(MAX_RUNNING);
  },
);
