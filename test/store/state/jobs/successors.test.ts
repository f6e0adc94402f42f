/** Tests of the place that a job has in the line of its key while it waits for its id. */

import { expect, test } from "vitest";
import type { WorkerId } from "../../../../src/store/protocol/jobs.ts";
import { QueueStore } from "../../support/queue-store.ts";

const key = "k";

/** Returns a store whose worker runs the job "x". */
async function runningX(first: string | undefined): Promise<[QueueStore, WorkerId]> {
  const store = new QueueStore();
  const worker = await store.worker();
  await store.enqueue("x", { key: first });
  return [store, worker];
}

/** Ends all jobs. Returns the ids of those that have run together, in order. */
async function rounds(store: QueueStore, worker: WorkerId): Promise<string> {
  const jobs = (await store.claimed(worker)) ?? [];
  if (jobs.length === 0) return "";
  for (const { claim } of jobs) await store.done(worker, claim);
  return `${jobs.map(({ id }) => id).join("+")} ${await rounds(store, worker)}`.trim();
}

test.each([key, "other", undefined])(
  "store rule 40: a job that waits for its id keeps its place in its key, if the job before it has the key %s",
  async (first) => {
    const [store, worker] = await runningX(first);

    await store.enqueue("x", { key });
    await store.enqueue("y", { key });
    await store.enqueue("x", { key, data: "2" });

    expect(await rounds(store, worker)).toBe("x x y");
  },
);

test("store rule 40: a job that waits for its id runs between the jobs before and after it", async () => {
  const [store, worker] = await runningX(key);

  for (const id of ["a", "b", "x", "y"]) await store.enqueue(id, { key });

  expect(await rounds(store, worker)).toBe("x a b x y");
});

test.each([{ delayMs: 100 }, { at: 5 }])(
  "store rule 40: a job with %o that waits for its id gets its place when it becomes due",
  async (time) => {
    const [store, worker] = await runningX(key);

    await store.enqueue("x", { key, ...time });
    await store.enqueue("early", { key });
    await store.pass(101);
    await store.store.apply({ type: "clock", time: 5 });
    await store.enqueue("late", { key });

    expect(await rounds(store, worker)).toBe("x early x late");
  },
);

test.each([
  { type: "cancel-job", queue: "q", id: "x" },
  { type: "reschedule", queue: "q", id: "x", delayMs: 1_000 },
  { type: "enqueue", queue: "q", id: "x", data: "2" },
] as const)(
  "store rule 40: a job that waits for its id gives up its key after $type",
  async (command) => {
    const [store, worker] = await runningX(undefined);
    await store.enqueue("x", { key });
    await store.enqueue("y", { key });
    expect(await store.running(worker)).toEqual(["x"]);

    await store.store.apply(command);

    expect(await store.running(worker)).toEqual(["x", "y"]);
  },
);

test("store rule 40: a job does not take the key that the postponed job with its id needs", async () => {
  const [store, worker] = await runningX(key);
  await store.enqueue("x", { key });
  await store.fail(worker, 1);

  await store.store.apply({ type: "reschedule", queue: "q", id: "x", delayMs: 100 });
  await store.enqueue("x", { key });
  await store.pass(101);
  await store.enqueue("y", { key });

  expect(await rounds(store, worker)).toBe("x x y");
});
