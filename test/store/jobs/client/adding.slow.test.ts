/** Tests of what a client can say about new jobs and their queues, with a cluster of real members. */

import { once } from "node:events";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { Client } from "../../../../src/store/client/client.ts";
import type { Job } from "../../../../src/store/jobs/client/attempt.ts";
import type { Queue } from "../../../../src/store/jobs/client/queue.ts";
import { workflow } from "../../../../src/store/jobs/client/workflow.ts";
import { World } from "../../support/world.ts";

const HOUR = 3_600_000;

let world: World;
let client: Client;
let queue: Queue;

const settle = <Value>(call: Promise<Value>): Promise<Value> => world.cluster.clock.settle(call);
const pass = (durationMs: number = 1_000): Promise<void> => world.cluster.clock.advance(durationMs);

beforeEach(async () => {
  world = await World.start();
  await pass();
  client = world.client("n1");
  queue = client.queue("q");
});

afterEach(() => world.stop());

test("configure changes only what it is given, and null selects the default", async () => {
  await settle(queue.configure({ maxAttempts: 10, maxRunning: 20, backoff: { maxMs: 5_000 } }));
  await settle(queue.configure({ attemptTimeoutMs: 60_000, backoff: { baseMs: 7 } }));
  expect(await settle(client.listQueues())).toMatchObject([
    {
      maxAttempts: 10,
      maxRunning: 20,
      attemptTimeoutMs: 60_000,
      backoff: { baseMs: 7, maxMs: 5_000 },
    },
  ]);

  await settle(queue.configure({ attemptTimeoutMs: null, backoff: null }));
  expect(await settle(client.listQueues())).toMatchObject([
    { maxAttempts: 10, attemptTimeoutMs: undefined, backoff: { baseMs: 1_000, maxMs: HOUR } },
  ]);

  await settle(queue.configure({ backoff: { baseMs: 2 * HOUR } }));
  expect(await settle(client.listQueues())).toMatchObject([{ backoff: { maxMs: 2 * HOUR } }]);
});

test("configure sets the limits for waiting jobs and dead letters together with other settings", async () => {
  await settle(queue.configure({ maxWaiting: 1, maxDeadLetters: 7, maxAttempts: 2 }));
  await settle(queue.configure({ maxRunning: 3 }));
  await settle(queue.enqueue(1));

  await expect(settle(queue.enqueue(2))).rejects.toMatchObject({ code: "RAFT_LIMIT_REACHED" });
  expect(await settle(client.listQueues())).toMatchObject([
    { maxWaiting: 1, maxDeadLetters: 7, maxTotalDeadLetters: 70, maxAttempts: 2, maxRunning: 3 },
  ]);
});

test("a cron job keeps the settings that it is not given, except for its own limit against overlap", async () => {
  const declare = async (overlap: "skip" | "allow"): Promise<unknown> => {
    void world.client("n2").cron("report", "0 0 1 1 *", () => undefined, { overlap });
    await pass();
    return (await settle(client.listQueues()))[0];
  };
  await settle(client.queue("cron/report").configure({ maxAttempts: 2, maxRunning: 7 }));

  expect(await declare("allow")).toMatchObject({ maxAttempts: 2, maxRunning: 7 });
  expect(await declare("skip")).toMatchObject({ maxAttempts: 2, maxRunning: 1 });
  expect(await declare("allow")).toMatchObject({ maxAttempts: 2, maxRunning: 100 });
});

/** Starts a worker. Returns the list of its attempts. */
function record(handle: (job: Job) => unknown = () => undefined, name: string = "q"): Job[] {
  const attempts: Job[] = [];
  void client.queue(name).work((job) => {
    attempts.push(job);
    return handle(job);
  });
  return attempts;
}

const dataOf = (jobs: readonly Job[]): readonly unknown[] => jobs.map(({ data }) => data);
const keysOf = (jobs: readonly Job[]): number =>
  new Set(jobs.map(({ idempotencyKey }) => idempotencyKey)).size;
const failOld = (job: Job): unknown => job.data === "old" && Promise.reject(new Error("no"));
const sleep = (durationMs: number): Promise<void> =>
  new Promise((resolve) => world.cluster.clock.setTimer(durationMs, resolve));

test("jobs with the same id have different idempotency keys, also in the queues of a topic", async () => {
  const lists = [record(() => sleep(500)), record(undefined, "r")];
  for (const name of ["q", "r"]) await settle(client.topic("t").subscribe(name));
  await settle(client.topic("t").publish(1, { id: "customer-12" }));
  await pass(2_000);
  await settle(queue.delete("customer-12"));
  await settle(queue.enqueue(1, { id: "customer-12" }));
  await pass();

  expect(keysOf(lists.flat())).toBe(3);
  expect(lists[0]?.[0]?.idempotencyKey).toMatch(/^\w{8}-\w{4}-4\w{3}-8\w{3}-\w{12}$/);
});

test("a job keeps its idempotency key in all attempts and after redrive", async () => {
  const attempts = record(failOld);
  await settle(queue.enqueue("old", { id: "a", maxAttempts: 2 }));
  await pass(5_000);
  await settle(queue.redrive());
  await pass(10_000);

  expect([attempts.length, keysOf(attempts)]).toEqual([4, 1]);
});

test("each step of each workflow has its own idempotency key, which its undo gets, too", async () => {
  const [ran, undone]: [string[], string[]] = [[], []];
  const steps = workflow(async (_, flow) => {
    for (const name of ["flight", "hotel"]) {
      const book = ({ idempotencyKey }: { readonly idempotencyKey: string }): void => {
        ran.push(idempotencyKey);
        if (name === "hotel") throw new Error("no room");
      };
      await flow.step(name, book, { undo: (step) => undone.push(step.idempotencyKey) });
    }
  });
  void queue.work(steps);
  for (const trip of [1, 2]) {
    await settle(queue.enqueue(trip, { id: "a", maxAttempts: 1 }));
    await pass();
    await settle(queue.delete("a"));
  }

  expect(new Set(ran).size).toBe(4);
  expect(undone.toSorted()).toEqual(ran.toSorted());
});

test("the attempts, the back-off and the time limit of a job replace those of its queue", async () => {
  await settle(queue.configure({ backoff: { baseMs: 10, maxMs: 10 } }));
  const attempts = record(({ signal }) => once(signal, "abort"));
  const limits = { maxAttempts: 2, backoff: { baseMs: 10_000 }, attemptTimeoutMs: 100 };
  await settle(queue.enqueue({}, limits));
  await pass(4_000);
  expect(attempts).toHaveLength(1);
  await pass(10_000);
  expect(attempts).toHaveLength(2);
  expect(await settle(queue.status())).toMatchObject({ dead: 1 });
});

test("reschedule changes only the time of a job that has not started", async () => {
  const attempts = record(() => sleep(2_000));
  await settle(queue.enqueue("a", { id: "a", delayMs: HOUR }));
  await settle(queue.enqueue("b", { id: "b", delayMs: 500 }));

  expect(await settle(queue.reschedule("b", { delayMs: 5_000 }))).toBe(true);
  expect(await settle(queue.reschedule("a", { delayMs: 0 }))).toBe(true);
  await pass();
  expect(dataOf(attempts)).toEqual(["a"]);
  expect(await settle(queue.reschedule("a", { delayMs: 0 }))).toBe(false);
  expect(await settle(queue.reschedule("c", { at: new Date(0) }))).toBe(false);
  await pass(5_000);
  expect(dataOf(attempts)).toEqual(["a", "b"]);
  await expect(queue.reschedule("a", {} as never)).rejects.toThrow("either delayMs or at");
});

test("all calls that add a job return its id", async () => {
  const attempts = record();
  await settle(client.topic("t").subscribe("q"));
  const ids = [
    (await settle(queue.enqueue(1))).id,
    (await settle(client.topic("t").publish(2))).id,
    ...(await settle(client.transaction((tx) => [tx.enqueue("q", 3), tx.publish("t", 4)]))),
  ];
  await pass();
  expect(attempts.map(({ id }) => id)).toEqual(ids);
});

test("enqueueMany adds jobs in parts of 1,000 or 1 MiB, and none if one is invalid", async () => {
  const small = Array.from({ length: 1_001 }, (_, at) => ({
    data: at % 1_000,
    id: `${at % 1_000}`,
  }));
  const large = Array.from({ length: 100 }, () => ({ data: "x".repeat(16_000) }));
  await expect(queue.enqueueMany([...small, { data: 1, key: "" }])).rejects.toThrow("jobs[1001]: ");
  expect(await settle(queue.status())).toMatchObject({ waiting: 0 });

  const added = await settle(queue.enqueueMany([...small, ...large]));

  expect(new Set(added.map(({ index }) => index)).size).toBe(3);
  expect(added.slice(999, 1_001)).toMatchObject([
    { id: "999", status: "added" },
    { id: "0", status: "exists", state: "waiting" },
  ]);
  expect(await settle(queue.status())).toMatchObject({ waiting: 1_100 });
  expect(await settle(queue.enqueueMany([]))).toEqual([]);
});

test("enqueueMany says how many jobs it has added if it fails after the first part", async () => {
  const ending = new AbortController();
  void queue.work(() => ending.abort());
  await pass();
  const jobs = Array.from({ length: 4_000 }, (_, data) => ({ data }));

  await expect(settle(queue.enqueueMany(jobs, { signal: ending.signal }))).rejects.toMatchObject({
    code: "RAFT_ABORTED",
    outcome: "unknown",
    message: expect.stringMatching(/the first \d000 of 4000 jobs/) as string,
  });
});

test.each([
  { type: "enqueue", queue: "q", data: 1, delay: 5 },
  { type: "publish", topic: "t", data: 1, delayMs: 5 },
  { type: "put", key: "k", value: 1, ttl: 5 },
])("a transaction refuses an option that $type does not have", async (operation) => {
  const call = async (): Promise<unknown> => client.transaction({ then: [operation as never] });
  await expect(settle(call())).rejects.toThrow("is not an option");
});

test.each([
  [101, 1],
  [11, 16_000],
])(
  "a transaction with %i messages of %i characters for 100 queues is refused",
  async (count, length) => {
    const topic = client.topic("t");
    await settle(Promise.all(Array.from({ length: 100 }, (_, at) => topic.subscribe(`q${at}`))));
    const publish = (messages: number): Promise<void> =>
      client.transaction((tx) => {
        for (let at = 0; at < messages; at += 1) tx.publish("t", "x".repeat(length));
      });

    await expect(settle(publish(count))).rejects.toMatchObject({
      code: "RAFT_TOO_LARGE",
      message: expect.stringContaining('the topic "t"') as string,
    });
    await settle(publish(count - 1));
    expect(await settle(client.queue("q7").status())).toMatchObject({ waiting: count - 1 });
  },
);
