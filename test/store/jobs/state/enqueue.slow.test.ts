/** Tests of the operations that add jobs, and of the commands for people. */

import { expect, test } from "vitest";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import { MAX_WAITING } from "../../../../src/store/jobs/protocol/job-operations.ts";
import type { TransactionOperation } from "../../../../src/store/keys/protocol/transactions.ts";
import { QueueStore } from "../../support/queue-store.ts";

const enqueue = { type: "enqueue", queue: "q", id: "a", data: "1" } as const;
const refused = { type: "increment", key: "text", by: 1 } as const;

function transaction(...then: readonly TransactionOperation[]) {
  return { type: "transaction", when: [], then, else: [] } as const;
}

test("a transaction that is not committed enqueues nothing", async () => {
  const store = new QueueStore();
  const worker = await store.worker({ queue: "r" });
  await store.store.apply({ type: "put", key: "text", value: "" });
  await store.enqueue("a", { data: "1" });
  const jobs = await store.jobs();
  const other = { ...enqueue, queue: "r", key: "k" } as const;
  const then = [enqueue, { ...enqueue, id: "b", delayMs: 5 }, other, refused] as const;
  const aborted = { status: "aborted", branch: "then", failedAt: 3 };
  expect(await store.store.apply(transaction(...then))).toMatchObject(aborted);
  expect(await store.jobs()).toEqual(jobs);
  expect(await store.status()).toMatchObject({ waiting: 1, delayed: 0 });
  expect(await store.running(worker)).toEqual([]);
  const committed = await store.store.apply(transaction(...then.slice(0, 3)));
  const results = ["exists", "added", "added"].map((status) => ({ status }));
  expect(committed).toMatchObject({ status: "committed", results });
  expect(await store.running(worker)).toEqual(["a"]);
});

test("a published message reaches every queue that is subscribed at that moment", async () => {
  const store = new QueueStore();
  const subscribe = (queue: string, isSubscribed: boolean): Promise<unknown> =>
    store.store.apply({ type: "subscribe", topic: "t", queue, isSubscribed });
  const publish = async (id: string): Promise<string> =>
    (await store.store.apply({ type: "publish", topic: "t", id, data: "1" })).status;
  expect(await publish("a")).toBe("ok");
  await subscribe("q", true);
  await subscribe("r", true);
  await subscribe("q", true);
  expect(await publish("b")).toBe("ok");
  await subscribe("r", false);
  await publish("c");
  const idsIn = async (queue: string): Promise<readonly string[]> =>
    (await store.jobs(queue)).map(({ id }) => id);
  expect([await idsIn("q"), await idsIn("r")]).toEqual([["b", "c"], ["b"]]);
});

test("a topic has at most 100 queues", async () => {
  const store = new QueueStore();
  const subscribe = async (queue: string, isSubscribed: boolean = true): Promise<string> =>
    (await store.store.apply({ type: "subscribe", topic: "t", queue, isSubscribed })).status;
  for (let queue = 0; queue < STORE_BOUNDS.subscriptions; queue += 1)
    expect(await subscribe(`${queue}`)).toBe("ok");
  expect(await subscribe("q")).toBe("full");
  expect(await subscribe("7")).toBe("ok");
  await subscribe("7", false);
  expect(await subscribe("q")).toBe("ok");
});

test("a queue has at most 100,000 waiting and delayed jobs, and a transaction that exceeds this changes nothing", async () => {
  const store = new QueueStore();
  const jobs = Array.from({ length: MAX_WAITING - 1 }, (_, job) => {
    return { ...enqueue, id: `${job}`, delayMs: job % 2 };
  });
  while (jobs.length > 0) await store.store.apply(transaction(...jobs.splice(0, 1_024)));
  await store.store.apply({ type: "subscribe", topic: "t", queue: "r", isSubscribed: true });
  await store.store.apply({ type: "subscribe", topic: "t", queue: "q", isSubscribed: true });
  const both = transaction({ ...enqueue, id: "a" }, { ...enqueue, id: "b" });
  expect(await store.store.apply(both)).toMatchObject({
    status: "aborted",
    failedAt: 1,
    cause: { status: "full" },
  });
  expect(await store.enqueue("a")).toBe("added");
  expect(await store.enqueue("b")).toBe("full");
  expect(await store.enqueue("a")).toBe("exists");
  const publish = { type: "publish", topic: "t", id: "b", data: "1" } as const;
  expect((await store.store.apply(publish)).status).toBe("full");
  expect(await store.jobs("r")).toEqual([]);
});

test("a job is deleted in every state, also as a dead letter", async () => {
  const store = new QueueStore();
  const worker = await store.worker({ concurrency: 1 });
  const remove = async (id: string): Promise<string> =>
    (await store.store.apply({ type: "delete-job", queue: "q", id })).status;
  await store.enqueue("running", { key: "k" });
  await store.enqueue("blocked", { key: "k" });
  for (const id of ["first", "middle", "last"]) await store.enqueue(id);
  await store.enqueue("delayed", { delayMs: 9 });
  for (const id of ["blocked", "middle", "delayed"]) expect(await remove(id)).toBe("ok");
  expect(await store.status()).toMatchObject({ waiting: 2, delayed: 0, running: 1 });
  expect(await remove("running")).toBe("ok");
  expect(await store.done(worker, 1)).toBe("lost");
  expect(await store.running(worker)).toEqual(["first"]);
  await store.finish(worker, { claim: 2, type: "dead", reason: "", isFinal: true });
  expect(await store.running(worker)).toEqual(["last"]);
  expect(await remove("first")).toBe("ok");
  expect(await store.dead()).toEqual([]);
  expect(await remove("first")).toBe("not-found");
  expect(await store.enqueue("first")).toBe("added");
});

test("a paused queue starts no jobs until it is resumed", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  await store.store.apply({ type: "pause-queue", queue: "q", isPaused: true });
  await store.enqueue("a");
  expect(await store.running(worker)).toEqual([]);
  expect(await store.status()).toMatchObject({ isPaused: true, waiting: 1 });
  await store.store.apply({ type: "pause-queue", queue: "q", isPaused: false });
  expect(await store.running(worker)).toEqual(["a"]);
});

test("a queue that does not exist cannot be paused, and is not created", async () => {
  const store = new QueueStore();
  const pause = { type: "pause-queue", queue: "q", isPaused: true } as const;
  expect(await store.store.apply(pause)).toMatchObject({ status: "not-found" });
  expect(await store.status()).toBeUndefined();
  await store.enqueue("a");
  expect(await store.store.apply(pause)).toMatchObject({ status: "ok" });
});

test("the lists of queues and jobs show their settings, states and processes, and can be continued", async () => {
  const store = new QueueStore();
  await store.configure({ maxRunning: 1, timeoutMs: 5 });
  const worker = await store.worker();
  const { process } = { process: store.index - 2 };
  for (const id of ["a", "b"]) await store.enqueue(id, { priority: "high" });
  await store.enqueue("c", { queue: "r", delayMs: 4 });
  expect(await store.claimed(worker)).toMatchObject([{ maxAttempts: 5, timeoutMs: 5 }]);
  const job = { time: 0, key: undefined, priority: "high" };
  const idle = { attempt: 0, host: undefined, process: undefined };
  expect(await store.jobs()).toMatchObject([
    { ...job, id: "a", state: "running", attempt: 1, host: "host", process },
    { ...job, id: "b", state: "waiting", ...idle },
  ]);
  const rest = { type: "jobs", queue: "q", after: "a", limit: 1 } as const;
  expect((await store.query(rest)).jobs.map(({ id }) => id)).toEqual(["b"]);
  const next = await store.query({ type: "queues", after: "q", limit: 1 });
  expect(next.queues).toMatchObject([{ name: "r", delayed: 1, maxRunning: 100 }]);
});
