/** Tests of `get`, `list`, `result` and `job.progress` with three members and several clients, in simulated time. */

import { once } from "node:events";
import { expect, expectTypeOf, test } from "vitest";
import { defineQueue, workflow } from "../../../../src/index.ts";
import { MAX_COMMAND_BYTES } from "../../../../src/raft/protocol/responses.ts";
import { testCluster } from "../../../../src/store/testing/test-cluster.ts";

const now = new Date("2030-01-01");

function fail(): never {
  throw new Error("no answer");
}

/** Resolves with the error of a call. */
function errorOf(call: Promise<unknown>): Promise<unknown> {
  return call.then(fail, (error: unknown) => error);
}

function gate(): { readonly opened: Promise<unknown>; readonly open: () => void } {
  const opening = new AbortController();
  return { opened: once(opening.signal, "abort"), open: () => opening.abort() };
}

test("another client gets the result after a retry and a change of the leader, and again later", async () => {
  await using db = await testCluster({ now });
  const sums = defineQueue<number[], { sum: number }>("sums");
  const queue = db.connect().queue(sums);
  await queue.enqueue([1, 2], { id: "a", delayMs: 60_000 });
  const result = queue.result("a");
  void db
    .queue(sums)
    .work(({ data: [a = 0, b = 0], attempt }) => ({ sum: attempt > 1 ? a + b : fail() }));
  await db.advance(1_000);
  expect(await queue.get("a")).toMatchObject({ state: "delayed", attempts: 0, endedAt: undefined });

  await db.killLeader();
  await db.advance(120_000);

  expectTypeOf(result).toEqualTypeOf<Promise<{ sum: number }>>();
  expect(await result).toEqual({ sum: 3 });
  expect(await queue.result("a")).toEqual({ sum: 3 });
  const job = await queue.get("a");
  expect(job).toMatchObject({ state: "done", data: [1, 2], attempts: 2, error: "no answer" });
  expect(Number(job?.addedAt) - now.getTime()).toBeCloseTo(0, -3);
  expect(Number(job?.endedAt) - now.getTime()).toBeCloseTo(60_000, -4);
  // @ts-expect-error The wrong result.
  void queue.work(() => "three", { signal: AbortSignal.abort() });
});

test.each([
  ["a Response", () => new Response("ok"), "must be plain data"],
  ["a large text", () => "x".repeat(20_000), "at most 16384 bytes"],
  [
    "an object whose getter throws",
    () => ({
      get a() {
        return fail();
      },
    }),
    "no answer",
  ],
])("a job whose handler returns %s is done", async (_, value, problem) => {
  await using db = await testCluster();
  const queue = db.queue("q");
  await queue.enqueue({}, { id: "a" });

  void queue.work((__, tx) => {
    tx.put("written", 1);
    return value();
  });

  const text = expect.stringContaining(problem) as string;
  await expect(queue.result("a")).rejects.toMatchObject({ code: "RAFT_NO_RESULT", message: text });
  expect(await queue.get("a")).toMatchObject({ state: "done", attempts: 1, resultProblem: text });
  expect((await db.get("written")).value).toBe(1);
});

test("a job is done if its writes fit into a command only without its result", async () => {
  await using db = await testCluster({ handlerWaitMs: 60_000 });
  const queue = db.queue("q");
  await queue.enqueue({}, { id: "a" });

  void queue.work((_, tx) => {
    for (let key = 0; key < 32; key += 1)
      tx.put(`${key}`, "x".repeat(MAX_COMMAND_BYTES / 32 - 250));
    return "x".repeat(16_000);
  });
  await db.advance(1);

  const resultProblem = "the result and the writes to tx are too large together";
  expect(await queue.get("a")).toMatchObject({ state: "done", attempts: 1, resultProblem });
});

test("the result is that of the job that has the id at the time of the call", async () => {
  await using db = await testCluster();
  const queue = db.queue<number>("q");
  await queue.enqueue(1, { id: "a" });
  const first = errorOf(queue.result("a"));
  await db.advance(10);

  await Promise.all([queue.cancel("a"), queue.enqueue(2, { id: "a" })]);
  const second = queue.result("a");
  void queue.work(({ data }) => data);

  expect(await first).toMatchObject({ code: "RAFT_JOB_FAILED" });
  expect(await second).toBe(2);
});

test("result says why a job has none", async () => {
  await using db = await testCluster();
  const queue = db.queue("q");
  await queue.configure({ maxAttempts: 1, keep: { ageMs: 60_000 } });
  const ids = ["dead", "undone", "deleted", "forgotten"];
  for (const id of ids) await queue.enqueue({}, { id, delayMs: 1_000 });
  const errors = ids.slice(0, 3).map((id) => errorOf(queue.result(id)));
  errors.push(errorOf(queue.result("forgotten", { timeoutMs: 500 })));
  errors.push(errorOf(queue.result("never added")));
  await db.advance(600);

  await queue.delete("deleted");
  const trip = workflow((_, flow) => flow.step("hotel", fail, { undo: String }));
  void queue.work(
    (job, tx) => (job.id === "undone" ? trip(job, tx) : job.id === "dead" && fail()),
    { wrapsWorkflow: true },
  );
  await db.advance(2_000);
  expect(await queue.result("forgotten")).toBe(false);
  await db.advance(70_000);
  errors.push(errorOf(queue.result("forgotten")));

  expect(await Promise.all(errors)).toMatchObject([
    {
      code: "RAFT_JOB_FAILED",
      message: 'the job "dead" of the queue "q" is a dead letter: no answer',
    },
    { code: "RAFT_JOB_FAILED", message: expect.stringMatching(/was undone: .*no answer/) },
    { code: "RAFT_UNKNOWN_JOB" },
    { code: "RAFT_TIMEOUT", message: expect.stringContaining("has not ended within 500 ms") },
    { code: "RAFT_UNKNOWN_JOB" },
    { code: "RAFT_UNKNOWN_JOB" },
  ]);
  expect(await queue.get("dead")).toMatchObject({ state: "dead", error: "no answer" });
});

test("result rejects if a job is cancelled while it is delayed or runs", async () => {
  await using db = await testCluster({ handlerWaitMs: 0 });
  const queue = db.queue("q");
  void queue.work(({ signal }) => once(signal, "abort"));
  await queue.enqueue({}, { id: "delayed", delayMs: 60_000 });
  await queue.enqueue(1, { id: "running" });
  await db.advance(10);
  const errors = ["delayed", "running"].map((id) => errorOf(queue.result(id)));
  await db.advance(10);

  for (const id of ["delayed", "running"]) await queue.cancel(id);

  const error = {
    code: "RAFT_JOB_FAILED",
    message: expect.stringMatching(/was cancelled$/) as string,
  };
  expect(await Promise.all(errors)).toMatchObject([error, error]);
  expect((await queue.list({ state: "cancelled" })).jobs).toHaveLength(2);
});

test("1,000 calls of progress cost one entry, and the last value stays with the job", async () => {
  await using db = await testCluster({ handlerWaitMs: 0 });
  const queue = db.queue("q");
  const [started, end] = [gate(), gate()];
  void queue.work(async (job) => {
    for (let row = 1; row <= 1_000; row += 1) job.progress({ row });
    started.open();
    await end.opened;
    job.progress("saving");
    fail();
  });
  await queue.configure({ maxAttempts: 1 });
  await queue.enqueue({}, { id: "a" });
  await started.opened;
  const before = await db.put("k", 1);

  await db.advance(300);

  expect((await db.put("k", 2)).index).toBe(before.index + 2);
  expect(await queue.get("a")).toMatchObject({ state: "running", progress: { row: 1_000 } });
  end.open();
  await errorOf(queue.result("a"));
  // With the recorded steps of a workflow, the job would have run again to undo them.
  expect(await queue.get("a")).toMatchObject({ state: "dead", progress: "saving" });
});

test("the pages of a list have each job once", async () => {
  await using db = await testCluster();
  const queue = db.queue("q");
  for (const id of "abcde") await queue.enqueue({}, { id, delayMs: id === "c" ? 60_000 : 0 });
  void queue.work(() => undefined, { concurrency: 1 });
  await db.advance(0);

  const first = await queue.list({ state: "done", limit: 3 });
  const second = await queue.list({ state: "done", limit: 3, after: first.next });

  expect(first.jobs.map(({ id }) => id)).toEqual(["e", "d", "b"]);
  expect(second).toMatchObject({ jobs: [{ id: "a" }], next: undefined });
  expect(await queue.list()).toMatchObject({ jobs: [{ id: "c", state: "delayed" }] });
  const misspelled = queue.list({ state: "completed" as never });
  await expect(misspelled).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
});
