/** Tests of the steps that finished workflows keep, and of the waits that lists show. */

import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { workflow } from "../../../../src/index.ts";
import type { Flow, Queue, ListJobsOptions, StepContext } from "../../../../src/index.ts";
import { testCluster, type TestCluster } from "../../../../src/store/testing/index.ts";

const HOUR_MS = 3_600_000;

let db: TestCluster;
let queue: Queue;

beforeEach(async () => {
  vi.spyOn(console, "warn").mockImplementation(() => undefined);
  db = await testCluster({ handlerWaitMs: 0 });
  queue = db.queue("q");
});

afterEach(async () => {
  await db.close();
  vi.restoreAllMocks();
});

function work(main: (flow: Flow, data: unknown) => unknown): void {
  void queue.work(workflow((data, flow) => main(flow, data)));
}

async function add(id: string, data: unknown = null): Promise<void> {
  await queue.enqueue(data, { id });
  await db.advance(0);
}

const stepsOf = async (id: string) => (await queue.get(id))?.steps ?? [];
const statesOf = async (id: string) =>
  (await stepsOf(id)).map(({ kind, name, state }) => `${kind} ${name} ${state}`);
const listed = async (options: ListJobsOptions) =>
  (await queue.list(options)).jobs.map(({ id }) => id);

/** Returns the ids of the jobs that have steps. */
async function withSteps(...ids: readonly string[]): Promise<string[]> {
  const lists = await Promise.all(ids.map(stepsOf));
  return ids.filter((_, at) => lists[at]?.length !== 0);
}

test("a finished workflow keeps the times, attempts, errors and results of its steps", async () => {
  let answer: (() => void) | undefined;
  const promise = new Promise<void>((resolve) => (answer = resolve));
  const charge = async ({ attempt }: StepContext) => {
    if (attempt === 1) return promise.then(() => Promise.reject(new Error("bank is down")));
    return 1;
  };
  work(async (flow) => {
    await flow.step("charge", charge, { backoff: { baseMs: 2000, maxMs: 2000 } });
    await flow.sleep("rest", 60_000);
    await flow.step("ship", () => "parcel");
  });
  await add("a");
  await db.advance(5000);
  answer?.();
  await db.advance(70_000);

  const { state, addedAt, steps: [first, rest, last] = [] } = (await queue.get("a")) ?? {};
  const seconds = (date: Date | undefined) => Math.round((Number(date) - Number(addedAt)) / 1000);
  expect(state).toBe("done");
  expect(first).toMatchObject({ state: "done", result: 1, error: "bank is down", failures: 1 });
  expect(first?.attempts.map(({ error }) => error)).toEqual(["bank is down", undefined]);
  expect([first?.startedAt, first?.attempts[0]?.endedAt].map(seconds)).toEqual([0, 5]);
  expect(seconds(rest?.endedAt) - seconds(rest?.startedAt)).toBe(60);
  expect(rest?.attempts).toEqual([]);
  expect(last).toMatchObject({ name: "ship", result: "parcel", endedAt: expect.any(Date) });
});

test("a cancelled workflow keeps its undos, and its open wait is abandoned", async () => {
  work(async (flow) => {
    await flow.step("reserve", () => 1, {
      undo: (s) => s.attempt === 1 && Promise.reject(new Error("down")),
    });
    await flow.receive("paid", { timeoutMs: HOUR_MS });
  });
  await add("a");
  await queue.cancel("a");
  await db.advance(0);
  expect(await statesOf("a")).toEqual([
    "step reserve done",
    "receive paid abandoned",
    "undo reserve waiting",
  ]);
  expect((await queue.get("a"))?.waitingFor).toMatchObject([{ kind: "undo", name: "reserve" }]);

  await db.advance(2000);

  expect(await statesOf("a")).toEqual([
    "step reserve done",
    "receive paid abandoned",
    "undo reserve done",
  ]);
  expect((await stepsOf("a"))[1]).toMatchObject({ dueAt: undefined, endedAt: undefined });
});

test("each workflow with a reused id has its own steps", async () => {
  work((flow, name) => flow.receive(String(name), { timeoutMs: 1000 }));
  await add("a", "first");
  await queue.cancel("a");
  await db.advance(0);
  await add("a", "second");
  await db.advance(2000);

  expect(await statesOf("a")).toEqual(["receive second done"]);
});

test("the oldest histories go first, and their jobs keep their ids and results", async () => {
  await queue.configure({ keep: { bytes: 25_000 } });
  work((flow) => flow.step("large", () => "x".repeat(10_000)).then(() => "ok"));
  for (const id of "abcd") await add(id);
  await db.advance(60_000);

  expect(await withSteps("a", "b", "c", "d")).toEqual(["c", "d"]);
  expect(await queue.get("a")).toMatchObject({ state: "done", result: "ok", steps: [] });
  expect((await queue.enqueue(null, { id: "a" })).status).toBe("exists");
});

test("the data of later jobs and the signals of a workflow count for its room", async () => {
  await queue.configure({ keep: { bytes: 25_000 } });
  work((flow, data) => (data === null ? flow.receive("go") : undefined));
  await add("a");
  await queue.send("a", "unread", "x".repeat(15_000));
  await queue.send("a", "go", null);
  await db.advance(0);
  expect(await withSteps("a")).toEqual(["a"]);

  await add("b", "x".repeat(15_000));

  expect(await queue.get("a")).toMatchObject({ state: "done", steps: [] });
});

test("a history that is larger than keep.bytes pushes out no other", async () => {
  await queue.configure({ keep: { bytes: 25_000 } });
  work((flow, length) => flow.step("s", () => "x".repeat(Number(length))).then(() => null));
  await add("small", 10);
  await add("huge", 30_000);

  expect(await withSteps("small", "huge")).toEqual(["small"]);
});

test("a list shows and selects what each workflow waits for, and since when", async () => {
  work(async (flow, kind) => {
    if (kind === "signals") for (;;) await flow.receive(["paid", "gone"]);
    if (kind === "sleep") return flow.sleep("trial", 9 * HOUR_MS);
    return flow.step("poll", (s) => s.retryAfter(20_000));
  });
  await add("a", "signals");
  await add("b", "sleep");
  await add("c", "step");
  await queue.enqueue(null, { id: "plain", delayMs: 9 * HOUR_MS });
  await db.advance(50_000);
  await add("d", "signals");
  await queue.send("a", "other", null);
  await db.advance(20_000);

  const { jobs } = await queue.list();
  const waits = jobs.map((job) => job.waitingFor.map(({ kind, name }) => `${kind} ${name}`).join());
  const signals = "receive paid,receive gone";
  expect(waits).toEqual([signals, "sleep trial", "step poll", signals, ""]);
  expect(Number(jobs[2]?.waitingFor[0]?.since) - Number(jobs[2]?.addedAt)).toBeLessThan(1000);
  expect(await listed({ waitingFor: "gone" })).toEqual(["a", "d"]);
  expect(await listed({ minWaitMs: 60_000 })).toEqual(["a", "b", "c"]);
  expect(await listed({ waitingFor: "paid", minWaitMs: 60_000 })).toEqual(["a"]);

  await queue.send("a", "paid", null);
  await db.advance(0);
  expect(await listed({ waitingFor: "paid" })).toEqual(["a", "d"]);
  expect(await listed({ waitingFor: "paid", minWaitMs: 60_000 })).toEqual([]);

  await queue.pause();
  await queue.send("d", "paid", null);
  expect(await queue.get("d")).toMatchObject({ state: "waiting", waitingFor: [] });
});

test("a workflow with 150 waits lists the 100 longest", async () => {
  work(async (flow) => {
    const first = flow.receive("first");
    await flow.sleep("rest", 1000);
    await Promise.all([first, ...Array.from({ length: 149 }, (_, at) => flow.receive(`s${at}`))]);
  });
  await add("a");
  await db.advance(2000);

  const { waitingFor = [] } = (await queue.get("a")) ?? {};
  expect([waitingFor.length, waitingFor[0]?.name]).toEqual([100, "first"]);
});

test("a list refuses a name or a duration that no wait can have", async () => {
  for (const options of [{ waitingFor: "paid#2" }, { minWaitMs: -1 }])
    await expect(queue.list(options)).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
});

test("a parent lists the children that it waits for, and its history has their ends", async () => {
  work((flow, ms) =>
    ms === null
      ? Promise.all([1000, 9000].map((each) => flow.child("part", "q", each)))
      : flow.sleep("rest", Number(ms)).then(() => ms),
  );
  await add("a");
  await db.advance(2000);
  expect(await listed({ waitingFor: "part" })).toEqual(["a"]);

  await db.advance(9000);

  const steps = await stepsOf("a");
  expect(steps).toMatchObject(
    [1000, 9000].map((result) => ({ state: "done", result, child: { queue: "q" } })),
  );
  expect(
    steps.map(({ startedAt, endedAt }) => Math.round((Number(endedAt) - Number(startedAt)) / 1000)),
  ).toEqual([1, 9]);
});
