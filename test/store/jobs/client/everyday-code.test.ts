/** Ways in which programs commonly use jobs, steps and locks, beside those of the guides. */

import { expect, test } from "vitest";
import { workflow, type StepOptions } from "../../../../src/index.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";

test("the methods of a job work after destructuring", async () => {
  await using db = await testCluster();
  const queue = db.queue("q");
  void queue.work(({ attempt, progress, deadLetter }) => (progress(attempt), deadLetter("chosen")));
  void db.queue("later").work(({ retryAfter }) => retryAfter(60_000));

  await queue.enqueue(1, { id: "a", maxAttempts: 1 });
  await db.queue("later").enqueue(1, { id: "b", maxAttempts: 1 });
  await db.advance(100);

  expect(await queue.get("a")).toMatchObject({ state: "dead", error: "chosen" });
  expect(await db.queue("later").get("b")).toMatchObject({ state: "delayed" });
});

test("each step keeps the options that it was called with, also inherited ones", async () => {
  await using db = await testCluster();
  const undone: string[] = [];
  const order = workflow(async (_, flow) => {
    const options: { undo?: StepOptions["undo"] } = {};
    for (const name of ["a", "b"]) {
      options.undo = () => void undone.push(name);
      await flow.step(name, () => 1, options);
    }
    await flow.step("c", () => 1, Object.create({ undo: () => void undone.push("c") }) as object);
    flow.fail("sold out");
  });
  void db.queue("q").work(order);

  await db.queue("q").enqueue(1);
  await db.advance(5000);

  expect(undone).toEqual(["c", "b", "a"]);
});

test("close frees a lock whose listener closes the client, too", async () => {
  await using db = await testCluster();
  const holder = db.connect();
  const { signal } = await holder.lock("l").acquire();
  signal.addEventListener("abort", () => void holder.close());

  await holder.close();

  expect(await db.lock("l").tryAcquire()).toBeDefined();
});
