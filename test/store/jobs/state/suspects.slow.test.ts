/** Tests of jobs that kill their process. */

import { expect, test } from "vitest";
import type { WorkerId } from "../../../../src/store/jobs/protocol/jobs.ts";
import { QueueStore } from "../../support/queue-store.ts";

const QUEUES = ["q", "r"];

/** Starts a process with a worker for each queue. */
async function startProcess(store: QueueStore): Promise<[WorkerId, WorkerId]> {
  const lease = await store.grant(86_400_000);
  return [await store.worker({ lease }), await store.worker({ lease, queue: "r" })];
}

async function kill(store: QueueStore, { lease }: WorkerId): Promise<void> {
  await store.store.apply({ type: "revoke-lease", lease });
  await store.pass(15_000);
}

/**
 * Runs one process after another for two hours. A job whose id begins with "poison" kills it at once, and all others need `durationMs`.
 * Returns the ids of the dead letters, and the number of killed processes.
 */
async function runAll(store: QueueStore, durationMs: number): Promise<[string[], number]> {
  let [workers, kills] = [await startProcess(store), 0];
  while (store.time < 7_200_000) {
    let isKilled = false;
    for (const [at, worker] of workers.entries()) {
      const running = (await store.jobs(QUEUES[at])).filter(({ state }) => state === "running");
      isKilled ||= running.some(({ id }) => id.startsWith("poison"));
      for (const { id, time } of isKilled ? [] : running)
        if (store.time >= time + durationMs)
          await store.done(worker, await store.claimOf(worker, id));
    }
    if (isKilled) {
      await kill(store, workers[0]);
      [workers, kills] = [await startProcess(store), kills + 1];
    } else await store.pass(10_000);
  }
  expect([...(await store.jobs("q")), ...(await store.jobs("r"))]).toEqual([]);
  const letters = [...(await store.dead("q")), ...(await store.dead("r"))];
  return [letters.map(({ id }) => id).toSorted(), kills];
}

/** Returns a store in which "a" and "b" become suspects after a second. */
async function withSuspects(): Promise<QueueStore> {
  const store = new QueueStore();
  await store.configure({ baseMs: 1, maxMs: 1 });
  for (const id of ["a", "b"]) await store.enqueue(id);
  for (let losses = 0; losses < 2; losses += 1) await kill(store, await store.worker());
  for (const id of ["a", "b"])
    await store.store.apply({ type: "reschedule", queue: "q", id, delayMs: 999 });
  return store;
}

test.each(["free", "held"])(
  "a suspect does not go to a %s process whose lease is overdue",
  async (state) => {
    const store = await withSuspects();
    await store.grant(2000);
    const overdue = await store.worker({ lease: await store.grant(2001) });
    await store.enqueue("busy");
    const alive = await store.worker();
    if (state === "held") await store.pass(1000);

    await store.pass(70_000, 1);

    expect(await store.running(overdue)).toEqual(["busy"]);
    if (state === "held") await store.pass(0);
    expect(await store.running(alive)).toEqual(["a"]);
  },
);

test.each([
  { poison: ["poison"], queue: "q", maxAttempts: 5, durationMs: 20_000 },
  { poison: ["poison"], queue: "q", maxAttempts: 2, durationMs: 20_000 },
  { poison: ["poison"], queue: "r", maxAttempts: 2, durationMs: 20_000 },
  { poison: ["poison"], queue: "q", maxAttempts: 2, durationMs: 300_000 },
  { poison: ["poison-1", "poison-2", "poison-3"], queue: "q", maxAttempts: 2, durationMs: 20_000 },
])(
  "only $poison of the queue $queue dies, with $maxAttempts attempts and healthy jobs of $durationMs ms (bull#2188)",
  async ({ poison, queue, maxAttempts, durationMs }) => {
    const store = new QueueStore();
    const limits = { maxAttempts };
    for (let job = 0; job < 9; job += 1) {
      await store.enqueue(`healthy-${job}`, { limits });
      if (job === 3) for (const id of poison) await store.enqueue(id, { queue, limits });
    }

    const [dead] = await runAll(store, durationMs);

    expect(dead).toEqual(poison);
  },
);

test("a job that kills its process does so twice more than it has attempts", async () => {
  const store = new QueueStore();
  for (const id of ["poison", "healthy"]) await store.enqueue(id);

  expect(await runAll(store, 20_000)).toEqual([["poison"], 7]);
});

test("a job that was lost with others keeps all its attempts, and is not isolated yet (oban#137)", async () => {
  const store = new QueueStore();
  for (const id of ["a", "b"]) await store.enqueue(id);

  await kill(store, await store.worker());

  const again = { attempt: 2, maxAttempts: 6 };
  expect(await store.claimed(await store.worker())).toMatchObject([again, again]);
});

test("all jobs die if they have only one attempt", async () => {
  const store = new QueueStore();
  await store.configure({ maxAttempts: 1 });
  for (const id of ["healthy", "poison"]) await store.enqueue(id);

  expect(await runAll(store, 20_000)).toEqual([["healthy", "poison"], 1]);
});

test("the dead letter of a job with one attempt says that it may be innocent", async () => {
  const store = new QueueStore();
  for (const id of ["a", "b"]) await store.enqueue(id, { limits: { maxAttempts: 1 } });

  await kill(store, await store.worker());

  const reason = expect.stringMatching(
    /interrupted .* may be innocent.* only one attempt$/,
  ) as string;
  expect(await store.dead()).toMatchObject([{ reason }, { reason }]);
});

test("a suspect waits for the jobs of one process, while other processes go on", async () => {
  const store = await withSuspects();
  const [worker, sibling] = await startProcess(store);
  await store.enqueue("old", { queue: "r" });
  await store.pass(1_000);

  const late = await store.worker({ lease: worker.lease });
  const other = await store.worker();
  await store.enqueue("new");
  await store.enqueue("next", { queue: "r" });
  const running = () =>
    Promise.all([worker, sibling, late, other].map((each) => store.running(each)));

  expect(await running()).toEqual([[], ["old"], [], ["new"]]);
  await store.done(sibling, 1);
  expect(await running()).toEqual([["a"], [], [], ["new"]]);
});

test("handlers that never end hold a process for at most a minute at a time", async () => {
  const store = await withSuspects();
  const [worker, sibling] = await startProcess(store);
  await store.enqueue("endless", { queue: "r" });
  await store.pass(1_000);
  await store.enqueue("next", { queue: "r" });

  await store.pass(59_999);
  expect(await store.running(worker)).toEqual([]);
  await store.pass(1);
  expect(await store.running(worker)).toEqual(["a"]);
  await store.pass(60_000);
  expect(await store.running(sibling)).toEqual(["endless", "next"]);
});

test("other jobs do not use up the start for which a suspect waits", async () => {
  const store = await withSuspects();
  await store.configure({ maxRunning: 1 });
  const [worker, sibling] = await startProcess(store);
  await store.enqueue("old", { queue: "r" });
  await store.pass(1_000);

  await store.worker();
  await store.enqueue("new");
  await store.done(sibling, 1);

  expect(await store.running(worker)).toEqual(["a"]);
});

test("a suspect starts after a minute, although its queue runs many jobs and none of them has finished", async () => {
  const store = await withSuspects();
  const worker = await store.worker({ concurrency: 20 });
  for (let job = 0; job < 8; job += 1) await store.enqueue(`endless-${job}`);

  await store.pass(1_001);
  await store.pass(60_000);

  expect(await store.running(worker)).toContain("a");
});

test("while a suspect waits, other processes use a rate limit of one, and the suspect gets the next start", async () => {
  const store = await withSuspects();
  await store.configure({ rateLimit: { max: 1, perMs: 1_000 } });
  const [worker, sibling] = await startProcess(store);
  await store.enqueue("old", { queue: "r" });
  await store.pass(1_000);

  const other = await store.worker();
  for (const id of ["x", "y", "z"]) await store.enqueue(id);
  await store.pass(1_100);
  expect(await store.running(other)).toEqual(["x", "y"]);
  await store.done(sibling, 1);
  await store.enqueue("next", { queue: "r" });
  expect(await store.running(worker)).toEqual([]);
  await store.pass(1_100);

  const running = await Promise.all([worker, sibling, other].map((each) => store.running(each)));
  expect(running).toEqual([["a"], [], ["x", "y"]]);
});

test("other processes leave one start of a rate limit if it would still count at the end of the wait", async () => {
  const store = await withSuspects();
  await store.configure({ rateLimit: { max: 3, perMs: 60_000 } });
  const [worker, sibling] = await startProcess(store);
  await store.enqueue("old", { queue: "r" });
  await store.pass(1_000);

  const other = await store.worker();
  for (const id of ["x", "y", "z"]) await store.enqueue(id);

  expect(await store.running(other)).toEqual(["x", "y"]);
  await store.done(sibling, 1);
  expect(await store.running(worker)).toEqual(["a"]);
});

test("a suspect that postpones itself runs with others again, until its next loss with others", async () => {
  const store = await withSuspects();
  const worker = await store.worker();
  await store.pass(1_000);

  for (const claim of [1, 2]) await store.finish(worker, { claim, type: "postponed", delayMs: 9 });
  await store.pass(10);
  expect(await store.running(worker)).toEqual(["a", "b"]);

  await kill(store, worker);
  expect(await store.running(await store.worker())).toHaveLength(1);
});
