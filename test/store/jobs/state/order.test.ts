/** Tests of the order in which jobs start, and of the limits of a queue. */

import { expect, test } from "vitest";
import type { WorkerId } from "../../../../src/store/jobs/protocol/jobs.ts";
import { QueueStore } from "../../support/queue-store.ts";

/** Finishes all running jobs. */
async function finishAll(store: QueueStore, worker: WorkerId): Promise<void> {
  const claims = (await store.claimed(worker)) ?? [];
  await store.finish(
    worker,
    ...claims.map(({ claim }) => ({ claim, type: "done", operations: [] }) as const),
  );
}

test("jobs with the same key run one at a time and in order, and other keys are not affected", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  await store.enqueue("a", { key: "k" });
  await store.enqueue("b", { key: "k", priority: "high" });
  await store.enqueue("c", { key: "k" });
  await store.enqueue("d", { key: "l" });
  await store.enqueue("e");
  expect(await store.running(worker)).toEqual(["a", "d", "e"]);
  await store.done(worker, 1);
  expect(await store.running(worker)).toEqual(["d", "e", "b"]);
  await store.done(worker, await store.claimOf(worker, "b"));
  expect(await store.running(worker)).toEqual(["d", "e", "c"]);
});

test("a retry keeps its place, and a dead letter lets the next job run (graphile/worker#254)", async () => {
  const store = new QueueStore();
  await store.configure({ maxAttempts: 2 });
  const worker = await store.worker();
  for (const id of ["a", "b", "c"]) await store.enqueue(id, { key: "k" });
  await store.fail(worker, 1);
  expect(await store.running(worker)).toEqual([]);
  await store.pass(1_001);
  expect(await store.running(worker)).toEqual(["a"]);
  await store.fail(worker, 2);
  expect(await store.running(worker)).toEqual(["b"]);
  await store.store.apply({ type: "delete-job", queue: "q", id: "b" });
  await store.done(worker, await store.claimOf(worker, "b"));
  expect(await store.running(worker)).toEqual(["c"]);
});

test("jobs that become due at the same moment keep the order in which they were enqueued", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  const ids = ["j", "i", "h", "g", "f", "e", "d", "c", "b", "a"];
  for (const id of ids) await store.enqueue(id, { key: "k", delayMs: 5 });
  await store.pass(6);
  for (const [at, id] of ids.entries()) {
    expect(await store.running(worker)).toEqual([id]);
    await store.done(worker, at + 1);
  }
});

test("a queue runs at most maxRunning jobs, however many workers there are", async () => {
  const store = new QueueStore();
  await store.configure({ maxRunning: 5 });
  const workers = [await store.worker(), await store.worker(), await store.worker()];
  for (let job = 0; job < 20; job += 1) await store.enqueue(`${job}`);
  const counts = async (): Promise<readonly number[]> =>
    Promise.all(workers.map(async (worker) => (await store.running(worker)).length));
  // The workers take turns.
  expect(await counts()).toEqual([2, 2, 1]);
  await store.configure({ maxRunning: 8 });
  expect(await counts()).toEqual([3, 3, 2]);
  await store.configure({ maxRunning: 1 });
  expect(await counts()).toEqual([3, 3, 2]);
});

test("no second has more starts than the rate limit allows, and the queue continues without other commands", async () => {
  const store = new QueueStore();
  await store.configure({ rateLimit: { max: 7, perMs: 1_000 } });
  const worker = await store.worker({ concurrency: 100 });
  // The first jobs start just before the end of a tenth of a second.
  await store.pass(99);
  for (let job = 0; job < 70; job += 1) await store.enqueue(`${job}`);
  const starts: number[] = [];
  while (starts.length < 70 && store.time < 20_000) {
    const jobs = (await store.claimed(worker)) ?? [];
    starts.push(...jobs.map(() => store.time));
    await finishAll(store, worker);
    store.store.time += 37;
    const due = store.store.machine.commandDue({ time: store.time, formatVersion: undefined });
    if (due !== undefined) await store.store.apply(due);
  }
  expect(starts).toHaveLength(70);
  for (const start of starts)
    expect(starts.filter((each) => each >= start && each < start + 1_000).length).toBeLessThan(8);
  expect(store.time).toBeLessThan(13_000);
});

test("higher priorities go first, but every eighth job is the oldest one (bullmq#2387)", async () => {
  const store = new QueueStore();
  const worker = await store.worker({ concurrency: 0 });
  await store.enqueue("low", { priority: "low" });
  await store.enqueue("normal");
  for (let job = 1; job <= 20; job += 1) await store.enqueue(`${job}`, { priority: "high" });
  await store.store.apply({ type: "work", ...worker, queue: "q", concurrency: 1 });
  const order: string[] = [];
  for (let claim = 1; claim <= 16; claim += 1) {
    order.push(...(await store.running(worker)));
    // Jobs with a high priority arrive all the time.
    await store.enqueue(`more ${claim}`, { priority: "high" });
    await store.done(worker, claim);
  }
  const high = Array.from({ length: 14 }, (_, at) => `${at + 1}`);
  expect(order).toEqual([...high.slice(0, 7), "low", ...high.slice(7), "normal"]);
});

test("a queue that was idle for a minute begins with 8 jobs and doubles this limit every second", async () => {
  const store = new QueueStore();
  await store.configure({ maxRunning: 50 });
  const worker = await store.worker({ concurrency: 100 });
  await store.pass(60_001);
  for (let job = 0; job < 100; job += 1) await store.enqueue(`${job}`);
  for (const count of [8, 16, 32, 50, 50]) {
    expect(await store.running(worker)).toHaveLength(count);
    await store.pass(999);
    expect(await store.running(worker)).toHaveLength(count);
    await store.pass(1);
  }
  await finishAll(store, worker);
  expect(await store.running(worker)).toHaveLength(50);
});

test("a queue begins with 8 jobs again after ten failures in a row", async () => {
  const store = new QueueStore();
  const worker = await store.worker({ concurrency: 20 });
  await store.pass(10_000);
  for (let job = 0; job < 100; job += 1) await store.enqueue(`${job}`);
  for (let claim = 1; claim <= 9; claim += 1) await store.fail(worker, claim);
  await store.done(worker, 10);
  for (let claim = 11; claim <= 19; claim += 1) await store.fail(worker, claim);
  expect(await store.running(worker)).toHaveLength(20);
  await store.fail(worker, 20);
  for (let claim = 21; claim <= 32; claim += 1) await store.done(worker, claim);
  expect(await store.running(worker)).toHaveLength(8);
});

test("jobs that failed together return at different times, after half of the back-off at the earliest (rails PR #31872)", async () => {
  const store = new QueueStore();
  await store.configure({ maxRunning: 10_000, baseMs: 10_000, maxMs: 15_000 });
  const worker = await store.worker({ concurrency: 1_000 });
  await store.pass(10_000);
  for (let job = 0; job < 1_000; job += 1) await store.enqueue(`${job}`);
  const failAll = async (): Promise<readonly number[]> => {
    const jobs = (await store.claimed(worker)) ?? [];
    expect(jobs).toHaveLength(1_000);
    const failed = store.time;
    await store.finish(
      worker,
      ...jobs.map(({ claim }) => ({ claim, type: "failed", reason: "" }) as const),
    );
    return (await store.jobs()).map(({ time }) => time - failed - 1);
  };
  const first = await failAll();
  expect(Math.min(...first)).toBeGreaterThanOrEqual(5_000);
  expect(Math.max(...first)).toBeLessThanOrEqual(10_000);
  for (let start = 5_000; start < 10_000; start += 500)
    expect(first.filter((wait) => wait >= start && wait < start + 500).length).toBeGreaterThan(50);
  await store.pass(10_001);
  // Only a few jobs run at first, because so many have failed.
  await store.pass(1_000 * 8);
  const second = await failAll();
  expect(Math.min(...second)).toBeGreaterThanOrEqual(7_500);
  expect(Math.max(...second)).toBeLessThanOrEqual(15_000);
});

test("a delayed job starts when it is due, although nothing else happens (bullmq#2466, kombu#337)", async () => {
  const store = new QueueStore();
  const day = 86_400_000;
  const worker = await store.worker({ lease: await store.grant(day) });
  await store.enqueue("a", { delayMs: day - 1_000 });
  const due = (): unknown =>
    store.store.machine.commandDue({ time: store.time, formatVersion: undefined });
  await store.pass(day - 1_000);
  expect(due()).toBeUndefined();
  expect(await store.running(worker)).toEqual([]);
  store.store.time += 1;
  expect(due()).toEqual({ type: "tick" });
  await store.pass(0);
  expect(await store.running(worker)).toEqual(["a"]);
  await store.done(worker, 1);
  await store.pass(900);
  expect(await store.jobs()).toEqual([]);
});
