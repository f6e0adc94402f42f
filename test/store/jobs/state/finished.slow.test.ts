/** Tests of the finished jobs that a queue keeps, and of the queries that list jobs. */

import { expect, test } from "vitest";
import type { WorkerId } from "../../../../src/store/jobs/protocol/jobs.ts";
import type { JobState } from "../../../../src/store/protocol/results.ts";
import { QueueStore } from "../../support/queue-store.ts";

const HOUR = 3_600_000;

async function start(): Promise<{ store: QueueStore; worker: WorkerId }> {
  const store = new QueueStore();
  await store.configure({ maxRunning: 1_000 });
  const worker = await store.worker({ concurrency: 1_000 });
  // The queue raises its limit of running jobs step by step.
  await store.pass(10_000);
  return { store, worker };
}

function idsUpTo(count: number): string[] {
  return Array.from({ length: count }, (_, at) => String(at).padStart(5, "0"));
}

async function add(store: QueueStore, ids: readonly string[]): Promise<void> {
  for (let at = 0; at < ids.length; at += 1_000) {
    const job = { type: "enqueue", queue: "q", data: "0" } as const;
    const then = ids.slice(at, at + 1_000).map((id) => ({ ...job, id }));
    await store.store.apply({ type: "transaction", when: [], then, else: [] });
  }
}

async function run(store: QueueStore, worker: WorkerId, ids: readonly string[], result = "1") {
  await add(store, ids);
  for (let jobs = await store.claimed(worker); jobs?.length; jobs = await store.claimed(worker)) {
    const done = { type: "done", operations: [], result } as const;
    await store.finish(worker, ...jobs.map(({ claim }) => ({ ...done, claim })));
  }
}

async function listed(store: QueueStore, state: JobState = "done"): Promise<string[]> {
  const ids: string[] = [];
  let after: string | undefined;
  do {
    const part = await store.query({ type: "jobs", queue: "q", state, after, limit: 1_000 });
    ids.push(...part.jobs.map(({ id }) => id));
    after = part.next;
  } while (after !== undefined);
  return ids;
}

test("a queue keeps at least the last 10,000 jobs that end together, and exactly these after ten seconds", async () => {
  const { store, worker } = await start();
  const ids = idsUpTo(10_150);
  await run(store, worker, ids);

  await store.pass(9_999);
  expect(await listed(store)).toEqual(ids.slice(100).toReversed());
  await store.pass(10_001);
  expect(await listed(store)).toEqual(ids.slice(-10_000).toReversed());
});

test("large results are bounded by 32 MiB at once, and by a lower limit after ten seconds", async () => {
  const { store, worker } = await start();
  // With its id and its data, a job has 16 KiB.
  await run(store, worker, idsUpTo(2_100), `"${"ä".repeat(8_188)}"`);

  expect(await listed(store)).toHaveLength(2_048);
  await store.configure({ keepBytes: 4 * 2 ** 20 });
  await store.pass(20_000);
  expect(await listed(store)).toHaveLength(256);
});

test("an idle cluster deletes the jobs of a day with eleven entries at most, and then writes nothing", async () => {
  const { store, worker } = await start();
  for (const id of idsUpTo(100)) {
    await run(store, worker, [id]);
    await store.pass(HOUR / 5);
  }
  await store.store.apply({ type: "end-lease", lease: worker.lease });
  await store.pass(1);

  let entries = 0;
  for (let minute = 0; minute < 48 * 60; minute += 1) {
    store.store.time += 60_000;
    if (store.store.machine.commandDue({ time: store.time, formatVersion: 1 }) === undefined)
      continue;
    await store.pass(0);
    entries += 1;
  }

  expect(await listed(store)).toEqual([]);
  expect(entries).toBeLessThanOrEqual(11);
});

test("a query reads at most 1,000 jobs, also if none of them has the state", async () => {
  const store = new QueueStore();
  await add(store, idsUpTo(2_500));
  await store.enqueue("later", { delayMs: HOUR });

  const first = await store.query({ type: "jobs", queue: "q", state: "delayed", limit: 10 });

  expect(first).toMatchObject({ jobs: [], next: "00999" });
  expect(await listed(store, "delayed")).toEqual(["later"]);
  expect(await listed(store, "waiting")).toEqual(idsUpTo(2_500));
});

test("a list of finished jobs continues at its place if the id of its last job is used again", async () => {
  const { store, worker } = await start();
  await run(store, worker, ["a", "b", "c", "d"]);
  const query = { type: "jobs", queue: "q", state: "done", limit: 2 } as const;
  const { next } = await store.query(query);

  await run(store, worker, ["c"]);

  expect(await store.query({ ...query, after: next })).toMatchObject({
    jobs: [{ id: "b" }, { id: "a" }],
    next: undefined,
  });
  expect(await listed(store)).toEqual(["c", "d", "c", "b", "a"]);
});

test("deleting an id removes all of its finished jobs, and no others", async () => {
  const { store, worker } = await start();
  const ids = idsUpTo(250);
  for (const part of [["a"], ids, ["a"]]) await run(store, worker, part);
  const find = { type: "job", queue: "q", id: "a" } as const;
  expect((await store.query(find)).job).toMatchObject({ state: "done" });

  await store.store.apply({ type: "delete-job", queue: "q", id: "a" });

  expect((await store.query(find)).job).toBeUndefined();
  expect(await listed(store)).toEqual(ids.toReversed());
});

test("each kept job is found by its id, also after whole pages were deleted and the last one has filled again", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  let claim = 0;
  const runEach = async (ids: readonly string[]): Promise<void> => {
    for (const id of ids) {
      await store.enqueue(id);
      await store.done(worker, (claim += 1));
    }
  };
  const ids = Array.from({ length: 460 }, (_, at) => `order-${at}`);
  // The first page, one in the middle, the last one, and a part of the page before that.
  const deleted = [...ids.slice(0, 100), ...ids.slice(200, 300), ...ids.slice(390, 410)];
  await runEach(ids.slice(0, 410));
  for (const id of deleted) await store.store.apply({ type: "delete-job", queue: "q", id });
  await runEach(ids.slice(410));

  const added: string[] = [];
  for (const id of ids) if ((await store.enqueue(id)) === "added") added.push(id);

  expect(added).toEqual(deleted);
});
