/** Tests of groups, of `retryAfter` and of rate limits. */

import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { nextStart, onStart } from "../../../../src/store/jobs/state/retries-and-rates.ts";
import { newQueue } from "../../../../src/store/jobs/state/records.ts";
import { QueueStore } from "../../support/queue-store.ts";
import { WorkerWorld } from "../../support/workers.ts";

/** Runs jobs one at a time. Returns their ids. */
async function runJobs(store: QueueStore, count: number): Promise<readonly string[]> {
  const worker = await store.worker({ concurrency: 1 });
  const order: string[] = [];
  for (let claim = 1; claim <= count; claim += 1) {
    order.push(...(await store.running(worker)));
    await store.done(worker, claim);
  }
  return order;
}

function newWorld(): WorkerWorld {
  const world = new WorkerWorld();
  onTestFinished(() => world.end());
  return world;
}

test("a group with 600 jobs does not keep the job of another group waiting (bullmq#303)", async () => {
  const store = new QueueStore();
  for (let job = 0; job < 600; job += 1) await store.enqueue(`a${job}`, { group: "a" });
  await store.enqueue("b0", { group: "b" });
  expect(await runJobs(store, 4)).toEqual(["a0", "b0", "a1", "a2"]);
});

test("jobs without a group take turns like one group, and priorities and keys still count", async () => {
  const store = new QueueStore();
  for (const id of ["x0", "x1", "x2"]) await store.enqueue(id);
  for (const id of ["a0", "a1"]) await store.enqueue(id, { group: "a", key: "k" });
  await store.enqueue("b0", { group: "b", key: "k" });
  await store.enqueue("high", { group: "a", priority: "high" });
  expect(await runJobs(store, 7)).toEqual(["high", "x0", "a0", "x1", "a1", "x2", "b0"]);
});

test("jobs of a group run in parallel, and a redriven job keeps its group", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  for (const id of ["b0", "b1"]) await store.enqueue(id, { group: "b" });
  expect(await store.running(worker)).toEqual(["b0", "b1"]);
  await store.done(worker, 1);
  await store.finish(worker, { claim: 2, type: "dead", reason: "r", isFinal: false });
  await store.store.apply({ type: "leave", ...worker });
  for (const id of ["x0", "x1"]) await store.enqueue(id);
  await store.store.apply({ type: "redrive", queue: "q", id: "b1" });
  expect(await runJobs(store, 3)).toEqual(["x0", "b1", "x1"]);
});

test("replace sets the group of a job, and the job shows it until after its end", async () => {
  const store = new QueueStore();
  for (const id of ["a", "b"]) await store.enqueue(id, { group: "old" });
  const replace = { key: "k", replace: true, nonce: undefined };
  await store.enqueue("c", { ...replace, group: "old" });
  await store.enqueue("d", { ...replace, group: "new" });
  const query = { type: "job", queue: "q", id: "c" } as const;
  expect((await store.query(query)).job).toMatchObject({ state: "waiting", group: "new" });
  expect(await runJobs(store, 3)).toEqual(["a", "c", "b"]);
  expect((await store.query(query)).job).toMatchObject({ state: "done", group: "new" });
});

test("a group leaves no record when its last ready job has started or was deleted", async () => {
  const store = new QueueStore();
  const hasGroup = async (): Promise<boolean> => {
    const chunks: Uint8Array[] = [];
    for await (const chunk of store.store.machine.snapshot()) chunks.push(chunk);
    return Buffer.concat(chunks).includes("q\0normal\0customer");
  };
  for (const id of ["a", "b", "c"]) await store.enqueue(id, { group: `customer ${id}` });
  expect(await hasGroup()).toBe(true);
  await store.store.apply({ type: "delete-job", queue: "q", id: "b" });
  expect(await runJobs(store, 2)).toEqual(["a", "c"]);
  expect(await hasGroup()).toBe(false);
});

test("a postponed job keeps its key and its attempts, and other jobs go on (bull#1546)", async () => {
  const store = new QueueStore();
  await store.configure({ maxAttempts: 1 });
  const worker = await store.worker({ concurrency: 1 });
  for (const id of ["a", "b"]) await store.enqueue(id, { key: "k" });
  await store.enqueue("other");
  await store.finish(worker, { claim: 1, type: "postponed", delayMs: 2_000 });
  expect(await store.running(worker)).toEqual(["other"]);
  await store.done(worker, 2);
  await store.pass(2_000);
  expect(await store.running(worker)).toEqual([]);
  await store.pass(1);
  expect(await store.claimed(worker)).toMatchObject([{ id: "a", attempt: 1 }]);
});

test("retryAfter discards the writes of the handler, and also counts if the handler throws afterwards", async () => {
  const world = newWorld();
  await world.configure({ maxAttempts: 1 });
  const times: number[] = [];
  world.work((job, tx) => {
    times.push(world.clock.now());
    tx.increment("runs");
    if (times.length < 3) job.retryAfter(1_999.5);
    if (times.length === 2) throw new Error("too many requests");
  });
  await world.enqueue("a");
  await world.clock.advance(3_900);
  expect(times).toHaveLength(2);
  await world.clock.advance(500);
  const ends = world.events.filter((event) => !event.startsWith("started"));
  expect(ends).toEqual(["postponed a 1", "postponed a 1", "done a 1"]);
  expect(Number(world.valueOf("runs"))).toBe(1);
});

test.each([-1, Number.NaN, Infinity, "2"])(
  "retryAfter(%o) fails the attempt with a clear reason",
  async (delayMs) => {
    const world = newWorld();
    world.work((job) => job.retryAfter(delayMs as number));
    await world.enqueue("a");
    await world.clock.advance(100);
    expect(world.events.at(-1)).toMatch("failed a 1 the delay of retryAfter must be");
  },
);

test("no window has more than max starts, a job does not wait much longer, and the state stays small", async () => {
  const limits = fc.record({
    max: fc.integer({ min: 1, max: 150 }),
    perMs: fc.constantFrom(1, 33, 1_000, 60_000, 86_400_000),
  });
  const gaps = fc.array(fc.constantFrom(0, 0, 0.001, 0.01, 0.02, 0.3), {
    minLength: 300,
    maxLength: 300,
  });
  await fc.assert(
    fc.property(limits, gaps, ({ max, perMs }, pauses) => {
      const queue = { ...newQueue("q", 0), rateLimit: { max, perMs } };
      const starts: number[] = [];
      for (const pause of pauses) {
        const readyAt = (starts.at(-1) ?? 0) + Math.floor(pause * perMs);
        const time = Math.max(readyAt, nextStart(queue, readyAt));
        const windowEnd = (starts.at(-max) ?? -Infinity) + perMs;
        expect(time).toBeGreaterThan(windowEnd);
        expect(time).toBeLessThanOrEqual(Math.max(readyAt, windowEnd + perMs / 32 + 100));
        onStart(queue, time);
        starts.push(time);
        expect(queue.starts.length).toBeLessThan(40);
      }
    }),
    { numRuns: 30 },
  );
});

test("a change of the rate limit takes effect at once, and setting it again does not reset the count", async () => {
  const store = new QueueStore();
  const perDay = { max: 2, perMs: 86_400_000 };
  await store.configure({ rateLimit: perDay });
  const worker = await store.worker();
  for (const id of ["a", "b", "c", "d", "e", "f"]) await store.enqueue(id);
  await store.pass(5_000);
  await store.configure({ rateLimit: perDay });
  expect(await store.running(worker)).toHaveLength(2);
  await store.configure({ rateLimit: { ...perDay, max: 3 } });
  expect(await store.running(worker)).toHaveLength(3);
  await store.pass(5_000);
  await store.configure({ rateLimit: { max: 1, perMs: 1_000 } });
  expect(await store.running(worker)).toHaveLength(4);
  await store.store.apply({ type: "configure-queue", queue: "q", rateLimit: null });
  expect(await store.running(worker)).toHaveLength(6);
});
