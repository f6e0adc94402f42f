/** Tests of jobs that are cancelled, deleted or too slow while they run: whatever must come afterwards waits for the handler. */

import { expect, test } from "vitest";
import { workflow } from "../../../../src/store/jobs/client/workflow.ts";
import { testCluster } from "../../../../src/store/testing/test-cluster.ts";
import { abortOf, WorkerWorld } from "../../support/workers.ts";

/** Returns a promise, and the function that resolves it. */
function gate(): readonly [Promise<void>, () => void] {
  const opening = new AbortController();
  return [abortOf(opening.signal), () => opening.abort()];
}

test.each(["cancel", "delete"] as const)(
  "%s aborts the signal of a running job, and its key waits for the handler (bull#114)",
  async (method) => {
    await using db = await testCluster({ handlerWaitMs: 0 });
    const queue = db.queue<string>("q");
    const [opened, open] = gate();
    const seen: unknown[] = [];
    void queue.work(async ({ data, signal }, tx) => {
      seen.push(data);
      tx.put(data, 1);
      if (data !== "first") return;
      await abortOf(signal);
      seen.push((signal.reason as { code: string }).code);
      await opened;
    });
    await queue.enqueue("first", { id: "a", key: "k" });
    await queue.enqueue("same key", { key: "k" });
    await db.advance(0);

    expect(await queue[method]("a")).toBe(true);
    await db.advance(9_000);
    expect(seen).toEqual(["first", "RAFT_ABORTED"]);
    open();
    await db.advance(10);

    expect(seen.slice(2)).toEqual(["same key"]);
    expect((await db.get("first")).value).toBeUndefined();
    expect(await queue.status()).toMatchObject({ finished: 1, running: 0, dead: 0 });
  },
);

test("the key of a cancelled job is free after graceMs, even if its handler never ends", async () => {
  await using db = await testCluster({ handlerWaitMs: 0 });
  const queue = db.queue("q");
  void queue.work(({ id }) => id !== "a" || new Promise(() => undefined), { graceMs: 3_000 });
  for (const id of ["a", "b"]) await queue.enqueue(0, { id, key: "k" });
  await db.advance(0);

  await queue.cancel("a");
  await db.advance(2_900);
  expect(await queue.status()).toMatchObject({ running: 1, waiting: 1 });
  await db.advance(200);

  expect(await queue.status()).toMatchObject({ running: 0, finished: 1 });
});

test("cancel removes a waiting job, and returns false if no job has the id", async () => {
  await using db = await testCluster();
  const queue = db.queue("q");
  await queue.enqueue(0, { id: "a", delayMs: 1_000 });

  expect([await queue.cancel("a"), await queue.cancel("a")]).toEqual([true, false]);
  expect(await queue.status()).toMatchObject({ delayed: 0, waiting: 0 });
});

test("a cancelled workflow starts no further step, and is undone after its step has ended", async () => {
  await using db = await testCluster({ handlerWaitMs: 0 });
  const queue = db.queue("q");
  const [opened, open] = gate();
  const seen: string[] = [];
  const run = () => opened.then(() => void seen.push("book"));
  const trip = workflow(async (_, flow) => {
    await flow.step("hotel", run, { undo: () => seen.push("undo") });
    await flow.step("car", () => seen.push("car"));
  });
  void queue.work(trip);
  await queue.enqueue(0, { id: "a" });
  await db.advance(0);

  await queue.cancel("a");
  await db.advance(5_000);
  open();
  await db.advance(10);

  expect(seen).toEqual(["book", "undo"]);
  expect(await queue.status()).toMatchObject({ undone: 1, running: 0 });
});

test("undo does not overtake a step that has timed out", async () => {
  const world = new WorkerWorld();
  await world.configure({ timeoutMs: 1_000, maxAttempts: 1 });
  let isBooked = false;
  const run = async (): Promise<void> => {
    await new Promise<void>((resolve) => world.clock.setTimer(8_000, resolve));
    isBooked = true;
  };
  world.work(workflow((_, flow) => flow.step("hotel", run, { undo: () => (isBooked = false) })));

  await world.enqueue("a");
  await world.clock.advance(20_000);

  expect({ isBooked, ...(await world.counts()) }).toEqual({ isBooked: false, undone: 1 });
  world.end();
});
