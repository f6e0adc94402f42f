/** Tests of workers. The members execute real commands, but the test decides which calls are lost. */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { afterEach, expect, test } from "vitest";
import type { JobEvent } from "../../../../src/store/jobs/client/attempt.ts";
import { TestClient } from "../../support/fake-members.ts";
import { abortOf, finishesOf, WorkerWorld } from "../../support/workers.ts";

let world: WorkerWorld;

function start(): WorkerWorld {
  world = new WorkerWorld();
  return world;
}

afterEach(() => world.end());

/** Never settles. */
const forever = (): Promise<never> => new Promise(() => undefined);

test("a job runs again until its handler returns", async () => {
  const { clock, events } = start();
  const worker = world.work((job) => {
    if (job.attempt < 3) throw new Error(`no ${job.attempt}`);
    return job.data;
  });
  await world.enqueue("a");
  await clock.advance(60_000);
  expect(events).toEqual([
    "started a 1",
    "failed a 1 no 1",
    "started a 2",
    "failed a 2 no 2",
    "started a 3",
    "done a 3 [object Object]",
  ]);
  expect(await world.counts()).toEqual({ finished: 1 });
  worker.stop();
  await clock.advance(10);
  expect(await worker.ended).toBe("resolved");
  expect(worker.client.clock.timers).toBe(0);
});

test("a worker whose event loop was blocked for longer than the TTL does not finish the job, and works again (bullmq#3183)", async () => {
  const { clock, events } = start();
  const gate = new AbortController();
  const first = world.work(
    (job, tx) => {
      tx.increment("first");
      return job.id === "a" ? abortOf(gate.signal).then(() => 1) : 3;
    },
    { concurrency: 1 },
  );
  await world.enqueue("a");
  await clock.advance(10);
  first.client.clock.pause();
  const second = world.work((_, tx) => tx.increment("second"));
  await clock.advance(20_000);
  expect(world.valueOf("second")).toBe(1);
  // The handler returns before any timer or signal has told it that the job is lost.
  gate.abort();
  await clock.settle();
  first.client.clock.resume();
  await clock.advance(3_000);
  expect(events).toEqual([
    "started a 1",
    "started a 2",
    "done a 2",
    expect.stringContaining("lost a 1 1 the job was"),
  ]);
  second.stop();
  await clock.advance(10);
  await world.enqueue("b");
  await clock.advance(10);
  expect(world.valueOf("first")).toBe(1);
  expect(await world.counts()).toEqual({ finished: 2 });
});

test("a healthy worker runs a job for an hour, and only once (pg-boss#238)", async () => {
  const { clock, members, events } = start();
  world.work((job) => new Promise((resolve) => clock.setTimer(3_600_000, () => resolve(job.id))));
  world.work(() => "other");
  await world.enqueue("a");
  for (let change = 0; change < 100; change += 1) {
    await clock.advance(30_000);
    members.stopLeader();
    await clock.advance(5_000);
    members.startLeader();
  }
  await clock.advance(600_000);
  expect(events).toEqual(["started a 1", "done a 1 a"]);
});

test("the jobs of a worker that is killed run elsewhere after the TTL (graphile/worker#222)", async () => {
  const { clock, events } = start();
  const killed = world.work(forever);
  await world.enqueue("a", "b");
  await clock.advance(10);
  killed.client.clock.pause();
  world.work((job) => job.id);
  await clock.advance(14_000);
  expect(events).toHaveLength(2);
  await clock.advance(3_000);
  expect(events.slice(2).toSorted()).toEqual([
    "done a 2 a",
    "done b 2 b",
    "started a 2",
    "started b 2",
  ]);
});

test("a worker whose event loop was blocked does not start a job that it has lost in the meantime", async () => {
  const { clock, members, events } = start();
  const blocked = world.work((job) => job.id);
  const finishes = finishesOf(blocked.client);
  members.fateOf = (call) => (call === "renew-lease" ? "lost" : "done");
  // The event loop is blocked while a renewal waits for its answer.
  await clock.advance(6_000);
  blocked.client.clock.pause();
  await world.enqueue("a");
  await clock.advance(8_000);
  expect(await world.jobs()).toEqual(["a running 1"]);
  blocked.client.clock.resume();
  members.fateOf = () => "done";
  await clock.advance(5_000);
  // The first claim was returned, and the job has started with the next lease.
  expect(events).toEqual(["started a 1", "done a 1 a"]);
  expect(finishes.flat().map(({ type }) => type)).toEqual(["returned", "done"]);
});

test("if the lease is lost, the signal aborts, the result changes nothing, and the worker registers again", async () => {
  const { clock, members, events } = start();
  const reasons: unknown[] = [];
  const worker = world.work(async ({ signal, attempt }, tx) => {
    if (attempt === 2) return "again";
    tx.put("k", 1);
    await abortOf(signal);
    reasons.push(signal.reason);
    return "late";
  });
  await world.enqueue("a");
  await clock.advance(10);
  members.fateOf = (call) => (call === "renew-lease" ? "lost" : "done");
  await clock.advance(13_600);
  members.fateOf = () => "done";
  expect(reasons).toMatchObject([{ code: "RAFT_OWNERSHIP_LOST" }]);
  await clock.advance(5_000);
  expect(events).toEqual([
    "started a 1",
    "failed a 1 late this process was blocked, or did not reach the cluster for too long",
    "started a 2",
    "done a 2 again",
  ]);
  expect(world.valueOf("k")).toBeUndefined();
  worker.stop();
  await clock.advance(10);
  expect(await worker.ended).toBe("resolved");
});

test("handlers that ignore the loss of their jobs count towards the concurrency until they end", async () => {
  const { clock, members } = start();
  let running = 0;
  let most = 0;
  const ends: (() => void)[] = [];
  world.work(
    async () => {
      running += 1;
      most = Math.max(most, running);
      await new Promise<void>((resolve) => ends.push(resolve));
      running -= 1;
    },
    { concurrency: 4 },
  );
  await world.enqueue("a", "b", "c", "d", "e", "f", "g", "h");
  for (let loss = 0; loss < 3; loss += 1) {
    await clock.advance(10);
    ends.splice(0, 2).forEach((end) => end());
    await clock.advance(10);
    members.fateOf = (call) => (call === "renew-lease" ? "lost" : "done");
    await clock.advance(16_000);
    members.fateOf = () => "done";
    await clock.advance(5_000);
    expect(running).toBe(4);
  }
  expect(most).toBe(4);
  expect(await world.workers()).toEqual([0]);
  let changes = 0;
  members.fateOf = (call) => {
    changes += call === "work" ? 1 : 0;
    return "done";
  };
  ends.splice(0).forEach((end) => end());
  await clock.advance(10);
  expect(await world.workers()).toEqual([4]);
  expect(changes).toBe(1);
});

test("a worker that loses its lease before it is registered tries again", async () => {
  const { clock, members, events } = start();
  const worker = world.work((job) => job.id);
  members.fateOf = (call) => (call === "grant-lease" ? "done" : "lost");
  await clock.advance(14_000);
  members.fateOf = () => "done";
  await world.enqueue("a");
  await clock.advance(3_000);
  expect(events).toEqual(["started a 1", "done a 1 a"]);
  worker.stop();
  await clock.advance(10);
  expect(await worker.ended).toBe("resolved");
});

test("the writes of a handler take effect together with the end of the job, or not at all", async () => {
  const { clock, events } = start();
  await world.configure({ maxAttempts: 2 });
  world.work((job, tx) => {
    tx.put(`${job.id}/started`, 1);
    tx.enqueue("q", {}, { id: `after ${job.id}`, delayMs: 1e6 });
    if (job.id === "throws") throw new Error("no");
    if (job.id === "refused") tx.append("number", "text");
    if (job.id === "dead") job.deadLetter("no address");
    tx.put("number", 1);
  });
  await world.enqueue("a");
  await clock.advance(10);
  await world.enqueue("throws", "refused", "dead");
  await clock.advance(10_000);
  expect(world.valueOf("a/started")).toBe(1);
  for (const id of ["throws", "refused", "dead"])
    expect(world.valueOf(`${id}/started`)).toBeUndefined();
  expect(await world.jobs()).toEqual(["after a delayed 0"]);
  const refused = 'tx.append("number") was refused: the value of the key has another type';
  expect(events.filter((event) => !event.startsWith("started")).toSorted()).toEqual([
    "dead dead 1 no address",
    `dead refused 2 ${refused}`,
    "dead throws 2 no",
    "done a 1",
    `failed refused 1 ${refused}`,
    "failed throws 1 no",
  ]);
});

test("the reason of a failed job has the causes of its error, and the event has the error itself", async () => {
  const { clock } = start();
  const refused = new AggregateError(
    [new Error("::1 refuses"), new Error("127.0.0.1 refuses")],
    "",
  );
  const cycle = new Error("again");
  cycle.cause = cycle;
  const errors: Readonly<Record<string, unknown>> = {
    fetch: new TypeError("fetch failed", { cause: refused }),
    cycle,
    text: "a text",
    object: { code: 7 },
    nothing: undefined,
  };
  const found: unknown[] = [];
  const onEvent = (event: unknown): void => void found.push((event as JobEvent).error);
  subscribe("quorate:job", onEvent);
  await world.configure({ maxAttempts: 1 });
  world.work((job) => {
    throw errors[job.id];
  });
  await world.enqueue(...Object.keys(errors));
  await clock.advance(1_000);
  unsubscribe("quorate:job", onEvent);
  expect(found).toEqual(expect.arrayContaining([errors["fetch"], errors["object"]]));
  const { found: letters } = await world.members.store.jobs.deadLetters.between("q", 0, Infinity);
  expect(Object.fromEntries(letters.map(([, { id, reason }]) => [id, reason]))).toEqual({
    fetch: "fetch failed: ::1 refuses, 127.0.0.1 refuses",
    cycle: "again",
    text: "a text",
    object: "{ code: 7 }",
    nothing: "no reason was given",
  });
});

test("a job whose writes are too large fails, and does not affect those that end at the same moment", async () => {
  const { clock, events } = start();
  const worker = world.work((job, tx) => {
    const writes = job.id === "b" ? 1_024 : 400;
    for (let n = 0; n < writes; n += 1) tx.increment(`n/${job.id}`);
    if (job.id === "c") for (let n = 0; n < 700; n += 1) tx.increment("c");
  });
  const finishes = finishesOf(worker.client);
  await world.enqueue("a", "b", "c", "d", "e");
  await clock.advance(10);
  expect(finishes.length).toBeGreaterThan(1);
  expect(["a", "b", "d", "e"].map((id) => world.valueOf(`n/${id}`))).toEqual([
    400, 1_024, 400, 400,
  ]);
  const text = "a transaction must have at most 1024 conditions and operations, not 1025";
  expect(events).toContain(`failed c 1 ${text}`);
});

test("jobs that end at the same moment are finished with one command", async () => {
  const { clock } = start();
  const gate = new AbortController();
  const worker = world.work(() => abortOf(gate.signal));
  const finishes = finishesOf(worker.client);
  await world.enqueue("a", "b", "c");
  await clock.advance(10);
  gate.abort();
  await clock.advance(10);
  expect(finishes).toHaveLength(1);
  expect(await world.counts()).toEqual({ finished: 3 });
});

test("an attempt that takes longer than the time limit of the queue has failed, and its handler keeps its place until it ends", async () => {
  const { clock, events } = start();
  await world.configure({ timeoutMs: 5_000, baseMs: 1, maxMs: 1 });
  const gate = new AbortController();
  world.work((job) => job.attempt > 1 || abortOf(gate.signal), { concurrency: 2 });
  await world.enqueue("a");
  // The retry waits for the handler until graceMs has passed.
  await clock.advance(14_500);
  expect(events).toEqual(["started a 1"]);
  await clock.advance(1_000);
  const late = "the attempt took longer than 5000 ms, its time limit";
  expect(events).toEqual(["started a 1", `failed a 1 ${late}`, "started a 2", "done a 2 true"]);
  expect(await world.workers()).toEqual([1]);
  gate.abort();
  await clock.advance(10);
  expect(await world.workers()).toEqual([2]);
});

test("a poll that returns a job twice starts it once", async () => {
  const { clock, events, members } = start();
  const client = new TestClient(members);
  const { wait } = client;
  client.wait = (query, options, timeline) => wait({ ...query, after: 0 }, options, timeline);
  world.work(() => abortOf(new AbortController().signal), {}, client);
  await world.enqueue("a");
  await clock.advance(10);
  expect(events).toEqual(["started a 1"]);
  client.wait = wait;
  await clock.advance(60_000);
  expect(events).toEqual(["started a 1"]);
});
