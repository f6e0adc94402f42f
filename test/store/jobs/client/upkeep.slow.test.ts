/** Tests of full and forgotten queues: their refusals and warnings, and the calls that delete them. */

import { expect, test } from "vitest";
import { silentLogger } from "../../../../src/raft/util/logging.ts";
import { FORMAT_VERSION } from "../../../../src/store/protocol/commands.ts";
import { MAX_WAITING } from "../../../../src/store/jobs/protocol/job-operations.ts";
import { failure, outcome, setUp } from "../../support/client.ts";
import { QueueStore, recordOf } from "../../support/queue-store.ts";
import { abortOf } from "../../support/workers.ts";
import { World } from "../../support/world.ts";

async function fill(store: QueueStore, from: number, to: number, data = "1"): Promise<void> {
  for (let at = from; at < to; at += 1_000) {
    const then = Array.from({ length: Math.min(1_000, to - at) }, (_, offset) => {
      return { type: "enqueue", queue: "q", id: `${1_000_000 + at + offset}`, data } as const;
    });
    await store.store.apply({ type: "transaction", when: [], then, else: [] });
  }
}

/** Returns what the leader logs after this time. */
function warningsAfter({ store }: QueueStore, durationMs: number): string {
  const lines: string[] = [];
  const logger = { ...silentLogger, warn: (line: string) => void lines.push(line) };
  store.time += durationMs;
  store.machine.commandDue({ time: store.time, formatVersion: FORMAT_VERSION, logger });
  return lines.join("\n");
}

test("the leader warns before a subscriber is full, and each refusal names it (pulsar#15659)", async () => {
  const store = new QueueStore();
  for (const queue of ["mail", "q"])
    await store.store.apply({ type: "subscribe", topic: "orders", queue, isSubscribed: true });
  await fill(store, 0, 49_999);
  expect(warningsAfter(store, 10_000)).toBe("");
  await fill(store, 49_999, 50_000);
  expect(warningsAfter(store, 10_000)).toContain('the queue "q" has 50000 waiting');
  expect(warningsAfter(store, 10_000)).toBe("");
  await fill(store, 50_000, MAX_WAITING);
  expect(warningsAfter(store, 10_000)).toContain('the queue "q" has 100000 waiting');

  const publish = { type: "publish", topic: "orders", id: "a", data: "1" } as const;
  expect(await store.store.apply(publish)).toMatchObject({ status: "full", queue: "q" });
  const worker = await store.worker({ queue: "other" });
  await store.enqueue("b", { queue: "other" });
  const [reason] = await store.finish(worker, { claim: 1, type: "done", operations: [publish] });
  expect(reason).toContain('the queue "q", which is subscribed to the topic "orders", is full');
});

test("the errors of a client name the full queue", async () => {
  const { clock, client } = setUp();
  const [old, orders] = [client.queue("old"), client.topic("orders")];
  await outcome(clock, orders.subscribe("old"));
  await outcome(clock, old.enqueueMany(Array.from({ length: MAX_WAITING }, () => ({ data: 0 }))));
  const calls = [
    () => old.enqueue(1),
    () => old.enqueueMany([{ data: 1 }]),
    () => orders.publish(1),
    () => client.transaction(async (tx) => tx.publish("orders", 1)),
  ];
  for (const call of calls) {
    const { code, message } = await failure(clock, call());
    expect(`${code} ${message}`).toMatch(/^RAFT_LIMIT_REACHED .*the queue "old".* is full/);
  }
  await client.close();
});

test("the leader warns at 500 dead letters", async () => {
  const store = new QueueStore();
  const worker = await store.worker({ concurrency: 1 });
  await fill(store, 0, 500);
  for (let claim = 1; claim <= 500; claim += 1) {
    expect(warningsAfter(store, 10_000)).toBe("");
    await store.finish(worker, { claim, type: "dead", reason: "r", isFinal: true });
  }
  expect(warningsAfter(store, 10_000)).toContain('the queue "q" has 500 dead letters');
});

test("the leader warns once an hour about jobs without a worker, until there is one", async () => {
  const store = new QueueStore();
  await store.enqueue("a");
  expect(warningsAfter(store, 0) + warningsAfter(store, 290_000)).toBe("");
  expect(warningsAfter(store, 10_000)).toContain(
    'the queue "q" has had waiting jobs but no worker',
  );
  expect(warningsAfter(store, 3_000_000)).toBe("");
  expect(warningsAfter(store, 600_000)).toContain("no worker");
  await store.worker();
  expect(warningsAfter(store, 3_600_000)).toBe("");
});

test.each([
  ["1,000 small jobs", 1_200, "0", 1_000],
  ["1 MiB of large jobs", 100, `"${"x".repeat(16_382)}"`, 64],
])(
  "one command deletes at most %s, and later jobs do not prolong the call",
  async (_, total, data, count) => {
    const store = new QueueStore();
    await fill(store, 0, total, data);
    const command = { type: "empty-queue", queue: "q", withBegun: false } as const;
    const next = { after: `${999_999 + count}`, until: `${999_999 + total}` };
    expect(await store.store.apply(command)).toMatchObject({ count, next });
    await store.enqueue("later");
    const rest = await store.store.apply({ ...command, ...next });
    expect(rest).toMatchObject({ count: total - count, next: undefined });
    expect(await store.jobs()).toMatchObject([{ id: "later" }]);
  },
);

test("empty keeps running jobs and workflows that have started a step", async () => {
  const store = new QueueStore();
  const worker = await store.worker({ concurrency: 1 });
  for (const id of ["workflow", "running", "waiting"]) await store.enqueue(id);
  await store.finish(worker, recordOf(1));
  await store.fail(worker, 1);
  await store.enqueue("delayed", { delayMs: 5_000 });
  const result = await store.store.apply({ type: "empty-queue", queue: "q", withBegun: false });
  expect(result).toMatchObject({ count: 2, kept: 1 });
  expect(await store.jobs()).toMatchObject([{ id: "running" }, { id: "workflow" }]);
});

test("a reader of dead letters gets those of a queue that was removed and created again", async () => {
  const store = new QueueStore();
  let after = 0;
  for (const id of ["old", "new"]) {
    const worker = await store.worker();
    await store.enqueue(id);
    await store.finish(worker, { claim: 1, type: "dead", reason: "r", isFinal: true });
    const list = await store.query({ type: "dead-letters", queue: "q", after, wait: false });
    expect(list.letters).toMatchObject([{ id }]);
    after = list.position;
    await store.store.apply({ type: "leave", ...worker });
    await store.store.apply({ type: "delete-job", queue: "q", id });
    await store.store.apply({ type: "remove-queue", queue: "q" });
    expect(await store.status()).toBeUndefined();
  }
});

test("destroy aborts running jobs, starts no others, and deletes everything of this queue alone", async () => {
  const world = await World.start();
  const { clock } = world.cluster;
  await clock.advance(1_000);
  const client = world.client("n1");
  for (const queue of ["old", "other"]) {
    await clock.settle(client.topic("orders").subscribe(queue));
    await clock.settle(client.schedule(queue, { everyMs: 86_400_000, queue }));
  }
  const old = client.queue("old");
  for (const id of ["done", "dead", "running", "waiting"])
    await clock.settle(old.enqueue({}, { id }));
  const seen: string[] = [];
  const shutdown = new AbortController();
  const working = old.work(
    async (job) => {
      seen.push(job.id);
      if (job.id === "dead") return job.deadLetter("r");
      if (job.id !== "running") return;
      await abortOf(job.signal);
      seen.push("aborted");
    },
    { concurrency: 1, signal: shutdown.signal },
  );
  await clock.advance(1_000);

  expect(await clock.settle(old.destroy())).toBe(true);
  await clock.advance(1_000);
  expect(seen).toEqual(["done", "dead", "running", "aborted"]);
  const counts = { waiting: 0, running: 0, dead: 0, finished: 0, isPaused: false };
  expect(await clock.settle(old.get("done"))).toBeUndefined();
  expect(await clock.settle(old.status())).toMatchObject(counts);
  expect(await clock.settle(client.listSubscriptions())).toEqual([
    { topic: "orders", queue: "other" },
  ]);
  expect(await clock.settle(client.listSchedules())).toMatchObject([{ name: "other" }]);

  shutdown.abort();
  await clock.settle(working);
  expect(await clock.settle(old.destroy())).toBe(true);
  expect(await clock.settle(old.destroy())).toBe(false);
  expect(await world.stop()).toBe(0);
});
