/** Tests of what a client can say about new jobs and their queues, with a cluster of real members. */

import { afterEach, beforeEach, expect, test } from "vitest";
import type { KvClient } from "../../../src/kv/client/client.ts";
import type { KvQueue } from "../../../src/kv/client/jobs/queue.ts";
import { World } from "../support/world.ts";

const HOUR = 3_600_000;

let world: World;
let client: KvClient;
let queue: KvQueue;

const settle = <Value>(call: Promise<Value>): Promise<Value> => world.cluster.clock.settle(call);
const pass = (durationMs: number = 1_000): Promise<void> => world.cluster.clock.advance(durationMs);

beforeEach(async () => {
  world = await World.start();
  await pass();
  client = world.client("n1");
  queue = client.queue("q");
});

afterEach(() => world.stop());

test("store rule 63: configure changes only what it is given, and null selects the default", async () => {
  await settle(queue.configure({ maxAttempts: 10, maxRunning: 20, backoff: { maxMs: 5_000 } }));
  await settle(queue.configure({ timeoutMs: 60_000, backoff: { baseMs: 7 } }));
  expect(await settle(client.listQueues())).toMatchObject([
    { maxAttempts: 10, maxRunning: 20, timeoutMs: 60_000, baseMs: 7, maxMs: 5_000 },
  ]);

  await settle(queue.configure({ timeoutMs: null, backoff: null }));
  expect(await settle(client.listQueues())).toMatchObject([
    { maxAttempts: 10, timeoutMs: undefined, baseMs: 1_000, maxMs: HOUR },
  ]);

  await settle(queue.configure({ backoff: { baseMs: 2 * HOUR } }));
  expect(await settle(client.listQueues())).toMatchObject([{ maxMs: 2 * HOUR }]);
});

test("store rule 63: a cron job keeps the settings that it is not given, except for its own limit against overlap", async () => {
  const declare = async (overlap: "skip" | "allow"): Promise<unknown> => {
    void world.client("n2").cron("report", "0 0 1 1 *", () => undefined, { overlap });
    await pass();
    return (await settle(client.listQueues()))[0];
  };
  await settle(client.queue("cron/report").configure({ maxAttempts: 2, maxRunning: 7 }));

  expect(await declare("allow")).toMatchObject({ maxAttempts: 2, maxRunning: 7 });
  expect(await declare("skip")).toMatchObject({ maxAttempts: 2, maxRunning: 1 });
  expect(await declare("allow")).toMatchObject({ maxAttempts: 2, maxRunning: 100 });
});
