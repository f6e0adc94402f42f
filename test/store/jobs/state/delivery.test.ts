/** Tests of attempts, claims and dead letters. */

import { expect, test } from "vitest";
import { systemClock } from "../../../../src/raft/interfaces/clock.ts";
import type { DurableState } from "../../../../src/raft/interfaces/state-machine.ts";
import { BOUNDS } from "../../../../src/raft/util/bounds.ts";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import { changesFrom, type ChangesAnswer } from "../../../../src/store/watch/protocol/changes.ts";
import type { WorkerId } from "../../../../src/store/jobs/protocol/jobs.ts";
import { durableTables } from "../../../../src/tables/durable.ts";
import { TestDisk } from "../../../tables/support.ts";
import { QueueStore, recordOf } from "../../support/queue-store.ts";

const LOST = expect.stringMatching(/^the process \d+@host that ran the job has died/) as string;

const REFUSED = 'tx.increment("text") was refused: the value of the key has another type';

test("a job runs again until its handler returns", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  await store.enqueue("a");
  for (const attempt of [1, 2, 3]) {
    expect(await store.claimed(worker)).toMatchObject([{ id: "a", claim: attempt, attempt }]);
    await store.fail(worker, attempt);
    expect(await store.running(worker)).toEqual([]);
    await store.pass(3_600_000);
  }
  expect(await store.done(worker, 4)).toBe("ok");
  expect(await store.jobs()).toEqual([]);
  expect(await store.status()).toMatchObject({ finished: 1, dead: 0, delayed: 0, running: 0 });
});

test("a job that fails too often becomes a dead letter, and can run again", async () => {
  const store = new QueueStore();
  await store.configure({ maxAttempts: 2 });
  const worker = await store.worker();
  await store.enqueue("a", { key: "k" });
  await store.fail(worker, 1, "first");
  await store.pass(1_001);
  await store.fail(worker, 2, "second");
  const letter = { id: "a", data: '"a"', key: "k", reason: "second", attempt: 2, diedAt: 1_001 };
  expect(await store.dead()).toMatchObject([letter]);
  expect(await store.jobs()).toEqual([]);

  const redrive = { type: "redrive", queue: "q", id: "a" } as const;
  expect(await store.store.apply(redrive)).toMatchObject({ status: "redriven", count: 1 });
  expect(await store.dead()).toEqual([]);
  expect(await store.claimed(worker)).toMatchObject([{ id: "a", claim: 3, attempt: 1, key: "k" }]);
  expect(await store.store.apply(redrive)).toMatchObject({ status: "redriven", count: 0 });
});

test("a job that kills its process at every attempt becomes a dead letter (sidekiq#4069, bullmq#3282)", async () => {
  const store = new QueueStore();
  await store.configure({ maxAttempts: 3, maxMs: 1_000 });
  await store.enqueue("a");
  for (const attempt of [1, 2, 3]) {
    const worker = await store.worker({ lease: await store.grant(2_000) });
    expect(await store.claimed(worker)).toMatchObject([{ id: "a", attempt }]);
    expect(await store.dead()).toEqual([]);
    await store.pass(2_001);
    expect(await store.claimed(worker)).toBeUndefined();
    await store.pass(1_001);
  }
  expect(await store.dead()).toMatchObject([{ id: "a", reason: LOST, attempt: 3 }]);
});

test("a worker that was blocked for longer than its TTL cannot finish the job that another one runs (bullmq#3183)", async () => {
  const store = new QueueStore();
  const blocked = await store.worker({ lease: await store.grant(2_000) });
  await store.enqueue("a");
  await store.pass(2_001);
  const other = await store.worker();
  await store.pass(1_001);
  expect(await store.running(other)).toEqual(["a"]);
  const operations = [{ type: "put", key: "k", value: "late" }] as const;
  expect(await store.finish(blocked, { claim: 1, type: "done", operations })).toEqual(["lost"]);
  expect(store.store.get("k")).toBeUndefined();
  expect(await store.done(other, 1)).toBe("ok");
  expect(await store.done(other, 1)).toBe("lost");
});

test("a worker keeps a job for as long as its lease lasts (pg-boss#238)", async () => {
  const store = new QueueStore();
  const worker = await store.worker({ lease: await store.grant(15_000) });
  const idle = await store.worker();
  await store.enqueue("a");
  for (let renewal = 0; renewal < 240; renewal += 1) {
    await store.pass(15_000);
    const { lease } = worker;
    await store.store.apply({ type: "renew-lease", lease, lowestRequest: 1 });
  }
  expect(await store.running(idle)).toEqual([]);
  expect(await store.done(worker, 1)).toBe("ok");
});

test("the jobs of a killed worker run elsewhere after the TTL, and none at a worker that is lost at the same moment (graphile/worker#222)", async () => {
  const store = new QueueStore();
  const [first, second] = [await store.grant(2_000), await store.grant(2_000)];
  const killed = [await store.worker({ lease: first }), await store.worker({ lease: second })];
  const healthy = await store.worker({ concurrency: 0 });
  for (const id of ["a", "b", "c"]) await store.enqueue(id);
  await store.store.apply({ type: "work", ...healthy, queue: "q", concurrency: 10 });
  await store.pass(2_001);
  for (const worker of killed) expect(await store.claimed(worker)).toBeUndefined();
  await store.pass(1_001);
  expect((await store.running(healthy)).toSorted()).toEqual(["a", "b", "c"]);
  expect(await store.claimed(healthy)).toMatchObject([
    { attempt: 2 },
    { attempt: 2 },
    { attempt: 2 },
  ]);
});

test("the writes of a job take effect with its end, or not at all", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  await store.store.apply({ type: "put", key: "text", value: "" });
  await store.enqueue("a");
  const count = { type: "increment", key: "n", by: 1 } as const;
  const next = { type: "enqueue", queue: "q", id: "b", data: "1" } as const;
  const refused = { type: "increment", key: "text", by: 1 } as const;
  expect(
    await store.finish(worker, { claim: 1, type: "done", operations: [count, next, refused] }),
  ).toEqual([REFUSED]);
  expect(store.store.get("n")).toBeUndefined();
  expect(await store.jobs()).toMatchObject([{ id: "a", state: "delayed", attempt: 1 }]);

  await store.pass(1_001);
  expect(await store.finish(worker, { claim: 2, type: "done", operations: [count, next] })).toEqual(
    ["ok"],
  );
  expect(store.store.get("n")?.value).toBe(1);
  expect(await store.running(worker)).toEqual(["b"]);
});

test("a watch gets the writes of a job although a later job in the same command is refused", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  await store.store.apply({ type: "put", key: "text", value: "" });
  for (const id of ["a", "b", "c"]) await store.enqueue(id);
  const put = (key: string) => ({ type: "put", key, value: worker.request }) as const;
  const refused = { type: "increment", key: "text", by: 1 } as const;
  const query = {
    type: "changes",
    isPrefix: true,
    text: "",
    after: store.index,
    wait: false,
  } as const;

  await store.finish(
    worker,
    { claim: 1, type: "done", operations: [put("before")] },
    { claim: 2, type: "done", operations: [put("undone"), refused] },
    { claim: 3, type: "done", operations: [put("after")] },
  );

  const { encoded } = store.store.machine.query(query) as ChangesAnswer;
  expect(changesFrom(encoded)?.changes.map(({ key }) => key)).toEqual(["before", "after"]);
});

test("a refused job does not affect the ends before and after it in the same command", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  await store.store.apply({ type: "put", key: "text", value: "" });
  for (const id of ["a", "b", "c", "d"]) await store.enqueue(id);
  const count = { type: "increment", key: "n", by: 1 } as const;
  const refused = { type: "increment", key: "text", by: 1 } as const;
  const statuses = await store.finish(
    worker,
    { claim: 1, type: "done", operations: [count] },
    { claim: 2, type: "done", operations: [count, refused] },
    { claim: 3, type: "done", operations: [count, count] },
  );
  expect(statuses).toEqual(["ok", REFUSED, "ok"]);
  expect(store.store.get("n")?.value).toBe(3);
  expect(await store.running(worker)).toEqual(["d"]);
  expect(await store.status()).toMatchObject({ finished: 2, delayed: 1, running: 1 });
});

test("a query for dead letters waits for the next one, and can be continued", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  store.waits = true;
  const query = { type: "dead-letters", queue: "q", wait: true } as const;
  const bury = async (id: string): Promise<void> => {
    await store.enqueue(id);
    const end = { type: "dead", reason: `no ${id}`, isFinal: false } as const;
    await store.finish(worker, { claim: await store.claimOf(worker, id), ...end });
  };
  const asked = store.query({ ...query, after: 0 });
  await bury("a");
  const first = await asked;
  expect(first).toMatchObject({ position: 1, letters: [{ id: "a", reason: "no a" }] });
  const again = store.query({ ...query, after: first.position });
  await bury("b");
  expect(await again).toMatchObject({ position: 2, letters: [{ id: "b" }] });
  await store.store.apply({ type: "delete-job", queue: "q", id: "b" });
  // The position after a dead letter that was deleted must not be searched again and again.
  expect(await store.query({ ...query, after: 1 })).toMatchObject({ position: 2, letters: [] });
});

test("a finished job that is not kept any more leaves only a counter (bull#840)", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  await store.configure({ keepJobs: 0 });
  const sizeAfter = async (jobs: number): Promise<number> => {
    await runJobs(store, worker, jobs);
    await store.pass(20_000);
    let size = 0;
    for await (const chunk of store.store.machine.snapshot()) size += chunk.length;
    return size;
  };
  const size = await sizeAfter(10);
  expect((await store.status())?.finished).toBe(10);
  // Some numbers are longer now.
  expect(await sizeAfter(1_000)).toBeLessThan(size + 50);
});

test("jobs that are forgotten before the next flush of a state on disk leave nothing to write (bull#840)", async () => {
  const { store, durable } = await storeOnDisk();
  const worker = await store.worker();
  await store.configure({ keepJobs: 0 });
  await runJobs(store, worker, 10);
  await store.pass(20_000);
  const unflushed = durable.unflushedBytes?.(0);
  expect(unflushed).toBeGreaterThan(0);
  await runJobs(store, worker, 500);
  await store.pass(20_000);
  // The highest id of the queue has another digit.
  expect(durable.unflushedBytes?.(0)).toBe((unflushed ?? 0) + 1);
});

test("a member asks for a flush after 131,072 parts of shared entries, even if they have changed nothing", async () => {
  const { store } = await storeOnDisk();
  const { durable } = store.store.machine;
  const worker = await store.worker();
  const outcome = { type: "returned", value: 1 } as const;
  const parts = Array.from({ length: 64 }, () => ({ reads: [], operations: [], outcome }));
  const ends = parts.map(() => ({ claim: 1, type: "done", operations: [] }) as const);
  await durable?.flush(store.index, []);
  await store.store.applyAll([
    [0, { type: "effects", parts }],
    [0, { type: "finish", ...worker, ends }],
  ]);
  expect(durable?.unflushedBytes?.(0)).toBe((128 / 131_072) * BOUNDS.flushBytes);
  await durable?.flush(store.index, []);
  expect(durable?.unflushedBytes?.(0)).toBe(0);
});

test("a finished job on disk does not come back if another job has used its id", async () => {
  const { store, durable } = await storeOnDisk();
  const worker = await store.worker();
  await store.enqueue("a");
  await durable.flush(store.index, []);
  const done = { claim: 1, type: "done", operations: [] } as const;
  await store.store.applyAll([
    [0, { type: "finish", ...worker, ends: [done] }],
    [0, { type: "enqueue", queue: "q", id: "a", data: "2" }],
  ]);
  expect(await store.claimed(worker)).toMatchObject([{ claim: 2, data: "2" }]);
  await store.done(worker, 2);
  expect(await store.jobs()).toEqual([]);
});

async function storeOnDisk(): Promise<{ store: QueueStore; durable: DurableState }> {
  const tables = durableTables(new TestDisk().store(), systemClock);
  const { durable } = tables;
  if (durable === undefined) throw new TypeError("the tables are not on disk");
  await durable.open("log");
  // Otherwise the jobs would end before they reach the tables.
  return { store: new QueueStore(tables, { ...STORE_BOUNDS, draftBytes: 0 }), durable };
}

/** Adds jobs, half of them with a delay, and finishes each before the next one. */
async function runJobs(store: QueueStore, worker: WorkerId, jobs: number): Promise<void> {
  for (let job = 0; job < jobs; job += 1) {
    await store.enqueue(`${job}`, { key: `${job % 3}`, delayMs: job % 2 });
    await store.pass(2);
    const claims = (await store.claimed(worker)) ?? [];
    const ends = claims.map(({ claim }) => ({ claim, type: "done", operations: [] }) as const);
    await store.finish(worker, ...ends);
  }
}

test("a queue with 1,000 dead letters starts no jobs until one of them is deleted", async () => {
  const store = new QueueStore();
  const worker = await store.worker({ concurrency: 1 });
  for (let job = 1; job <= 1_001; job += 1) await store.enqueue(`${job}`);
  for (let claim = 1; claim <= 1_000; claim += 1)
    await store.finish(worker, { claim, type: "dead", reason: "", isFinal: true });
  expect(await store.status()).toMatchObject({ dead: 1_000, waiting: 1, running: 0 });
  await store.store.apply({ type: "delete-job", queue: "q", id: "7" });
  expect(await store.running(worker)).toEqual(["1001"]);
});

test("dead letters are deleted in steps of 1,000, without those that are added in the meantime", async () => {
  const store = new QueueStore();
  const worker = await store.worker({ concurrency: 3 });
  for (let job = 1; job <= 1_005; job += 1) await store.enqueue(`${job}`);
  const kill = async (claim: number): Promise<string | undefined> =>
    (await store.finish(worker, { claim, type: "dead", reason: "", isFinal: true }))[0];
  for (let claim = 1; (await kill(claim)) === "ok";) claim += 1;
  expect(await store.status()).toMatchObject({ dead: 1_002, waiting: 3, running: 0 });

  const command = { type: "delete-dead-letters", queue: "q", withProgress: false } as const;
  const first = await store.store.apply({ ...command, after: 0, until: undefined });
  const rest = { after: 1_000, until: 1_002 };
  expect(first).toEqual({ status: "deleted", count: 1_000, kept: 0, ...rest });
  expect(await store.running(worker)).toEqual(["1003", "1004", "1005"]);
  await kill(1_003);
  const second = await store.store.apply({ ...command, ...rest });
  expect(second).toEqual({ status: "deleted", count: 2, kept: 0, after: 1_002, until: 1_002 });
  expect(await store.dead()).toMatchObject([{ id: "1003" }]);
});

test("the deletion of all dead letters frees their ids, and by default keeps dead letters with progress", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  for (const id of ["a", "b"]) await store.enqueue(id);
  await store.finish(worker, recordOf(1));
  for (const claim of [1, 2])
    await store.finish(worker, { claim, type: "dead", reason: "r", isFinal: true });
  expect(await store.dead()).toMatchObject([{ id: "a" }, { id: "b" }]);

  const command = { type: "delete-dead-letters", queue: "q", after: 0, until: undefined } as const;
  const deleted = { status: "deleted", count: 1, after: 2, until: 2 };
  const some = await store.store.apply({ ...command, withProgress: false });
  expect(some).toEqual({ ...deleted, kept: 1 });
  expect(await store.dead()).toMatchObject([{ id: "a" }]);
  const others = await store.store.apply({ ...command, withProgress: true });
  expect(others).toEqual({ ...deleted, kept: 0 });
  expect(await store.dead()).toEqual([]);
  expect(await store.enqueue("a")).toBe("added");
  expect(await store.running(worker)).toEqual(["a"]);
});

test("a job with progress is undone before it becomes a dead letter, and continues after it was redriven", async () => {
  const store = new QueueStore();
  await store.configure({ maxAttempts: 1 });
  const worker = await store.worker();
  await store.enqueue("a");
  await store.finish(worker, recordOf(1), { claim: 1, type: "dead", reason: "r", isFinal: false });
  const undoing = { id: "a", isUndoing: true, attempt: 1 };
  expect(await store.claimed(worker)).toMatchObject([undoing]);
  await store.fail(worker, 2, "the undo failed");
  expect(await store.dead()).toMatchObject([{ ...undoing, reason: "r; then the undo failed" }]);
  await store.store.apply({ type: "redrive", queue: "q", id: undefined });
  expect(await store.claimed(worker)).toMatchObject([undoing]);
  expect(await store.finish(worker, { claim: 3, type: "undone" })).toEqual(["ok"]);
  expect(await store.status()).toMatchObject({ undone: 1, finished: 0, dead: 0 });
});

test("an end that is final makes a job with progress a dead letter at once", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  await store.enqueue("a");
  await store.finish(worker, recordOf(1));
  await store.finish(worker, { claim: 1, type: "dead", reason: "unknown step", isFinal: true });
  expect(await store.dead()).toMatchObject([{ journal: { length: 1 }, isUndoing: false }]);
});

test("jobs that are returned run elsewhere at once, and the attempt does not count", async () => {
  const store = new QueueStore();
  const leaving = await store.worker();
  for (const id of ["a", "b", "c"]) await store.enqueue(id);
  const next = await store.worker();
  await store.store.apply({ type: "work", ...leaving, queue: "q", concurrency: 0 });
  expect(await store.finish(leaving, { claim: 1, type: "returned" })).toEqual(["ok"]);
  expect(await store.claimed(next)).toMatchObject([{ id: "a", attempt: 1 }]);
  await store.store.apply({ type: "leave", ...leaving });
  expect(await store.running(next)).toEqual(["a", "b", "c"]);
  expect(await store.claimed(leaving)).toBeUndefined();
  const late = { type: "work", ...leaving, queue: "q", concurrency: 10 } as const;
  expect((await store.store.apply(late)).status).toBe("refused");
});

test("a worker learns of its next job while its query waits, and that it is lost", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  store.waits = true;
  const query = { type: "worker", ...worker, after: 0 } as const;
  const asked = [store.query(query), store.query(query)];
  await store.enqueue("a");
  const jobs = [expect.objectContaining({ id: "a", claim: 1 }) as unknown];
  expect(await Promise.all(asked)).toMatchObject([
    { type: "worker", jobs },
    { type: "worker", jobs },
  ]);
  const next = store.query({ ...query, after: 1 });
  await store.store.apply({ type: "end-lease", lease: worker.lease });
  expect((await next).jobs).toBeUndefined();
  expect(store.clock.timers).toBeLessThanOrEqual(1);
});

test("the jobs of a worker arrive in several answers if they have more than 256 KiB", async () => {
  const store = new QueueStore();
  await store.configure({ maxRunning: 10_000 });
  const worker = await store.worker({ concurrency: 1_000 });
  const data = "1".repeat(16_384);
  for (let job = 0; job < 40; job += 1) await store.enqueue(`${job}`, { data });
  await store.pass(10_000);
  const seen: number[] = [];
  for (const count of [15, 15, 10]) {
    const { jobs = [] } = await store.query({ type: "worker", ...worker, after: seen.length });
    expect(jobs).toHaveLength(count);
    seen.push(...jobs.map(({ claim }) => claim));
  }
  expect(seen).toEqual(Array.from({ length: 40 }, (_, at) => at + 1));
});
