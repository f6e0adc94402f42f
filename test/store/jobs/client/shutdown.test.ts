/** Tests of workers that stop: no job is lost, and no attempt counts that the worker has ended. */

import { afterEach, expect, test } from "vitest";
import { workflow } from "../../../../src/store/jobs/client/workflow.ts";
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

/** Returns the state of a promise. */
async function stateOf(promise: Promise<string>): Promise<string> {
  return Promise.race([
    promise,
    new Promise<string>((resolve) => setImmediate(resolve, "pending")),
  ]);
}

test("a worker that stops lets its handlers run for graceMs, and starts no more jobs (bullmq#3017)", async () => {
  const { clock, events } = start();
  const worker = world.work(
    () => new Promise((resolve) => clock.setTimer(5_000, () => resolve("sent"))),
    { concurrency: 1 },
  );
  await world.enqueue("a", "b");
  await clock.advance(1_000);
  worker.stop();
  await clock.advance(3_990);
  expect(await stateOf(worker.ended)).toBe("pending");
  await clock.advance(20);
  expect(await stateOf(worker.ended)).toBe("resolved");
  expect(events).toEqual(["started a 1", "done a 1 sent"]);
  expect(await world.jobs()).toEqual(["b waiting 0"]);
  expect(await world.workers()).toEqual([]);
  expect(worker.client.clock.timers).toBe(0);
});

test("after graceMs, a worker aborts its handlers and returns their jobs without counting the attempt (bullmq#3017)", async () => {
  const { clock, events } = start();
  const reasons: unknown[] = [];
  const worker = world.work(async ({ signal }, tx) => {
    tx.put("k", 1);
    await abortOf(signal);
    reasons.push(signal.reason);
    return "ignored";
  });
  await world.enqueue("a", "b");
  await clock.advance(10);
  worker.stop();
  await clock.advance(9_990);
  expect(reasons).toEqual([]);
  await clock.advance(20);
  expect(reasons).toMatchObject([{ code: "RAFT_STOPPED" }, { code: "RAFT_STOPPED" }]);
  expect(await stateOf(worker.ended)).toBe("resolved");
  expect(await world.jobs()).toEqual(["a waiting 0", "b waiting 0"]);
  expect(world.valueOf("k")).toBeUndefined();
  expect(events).toContain("lost a 1 ignored the worker has stopped");
});

test("a step that has run out of time leaves no timer after its client has closed", async () => {
  const { clock } = start();
  const stuck = workflow((_, flow) => flow.step("stuck", forever, { attemptTimeoutMs: 100 }));
  const { client } = world.work(stuck, { graceMs: 60_000 });
  await world.enqueue("a");
  await clock.advance(200);

  await clock.settle(client.leases.close());
  await clock.advance(2000);

  expect(client.clock.timers).toBe(0);
});

test("a handler that never settles does not keep its worker or its job", async () => {
  const { clock } = start();
  const worker = world.work(forever, { graceMs: 0 });
  await world.enqueue("a");
  await clock.advance(10);
  worker.stop();
  await clock.advance(900);
  expect(await stateOf(worker.ended)).toBe("pending");
  await clock.advance(200);
  expect(await stateOf(worker.ended)).toBe("resolved");
  expect(await world.jobs()).toEqual(["a waiting 0"]);
  expect(worker.client.clock.timers).toBe(0);
});

test("a job that is assigned to a worker after it has stopped runs elsewhere at once", async () => {
  const { clock, members, events } = start();
  const worker = world.work((job) => (job.id === "a" ? forever() : job.id), {
    concurrency: 2,
    graceMs: 60_000,
  });
  const finishes = finishesOf(worker.client);
  await world.enqueue("a");
  await clock.advance(10);
  // The members learn late that the worker stops.
  members.fateOf = (call) => (call === "work" ? "late" : "done");
  worker.stop();
  await clock.advance(10);
  await world.enqueue("b");
  await clock.advance(10);
  expect(await world.jobs()).toEqual(["a running 1", "b running 1"]);
  members.fateOf = () => "done";
  members.deliverLate();
  await clock.advance(10);
  expect(await world.jobs()).toEqual(["a running 1", "b waiting 0"]);
  world.work((job) => job.id);
  await clock.advance(10);
  expect(events).toEqual(["started a 1", "started b 1", "done b 1 b"]);
  expect(finishes).toHaveLength(1);
});

test.each(["grant-lease", "work"] as const)(
  "a worker that is stopped before the answer to %s leaves nothing, even if the command arrives later",
  async (name) => {
    const { clock, members } = start();
    members.fateOf = (call) => (call === name ? "late" : "done");
    const worker = world.work(() => "unexpected");
    await clock.advance(10);
    worker.stop();
    await clock.advance(10);
    expect(await stateOf(worker.ended)).toBe("resolved");
    members.deliverLate();
    await world.enqueue("a");
    await clock.advance(10);
    expect(await world.workers()).toEqual([]);
    expect(await world.jobs()).toEqual(["a waiting 0"]);
  },
);

test("a client that is closed returns the jobs of its workers without counting the attempt", async () => {
  const { clock, events } = start();
  const worker = world.work(({ signal }) => abortOf(signal));
  await world.enqueue("a");
  await clock.advance(10);
  const closed = worker.client.close();
  await clock.advance(10);
  await closed;
  expect(await stateOf(worker.ended)).toBe("resolved");
  expect(await world.jobs()).toEqual(["a waiting 0"]);
  expect(events).toEqual(["started a 1", "lost a 1 the client was closed"]);
  expect(worker.client.clock.timers).toBe(0);
});

test("a handler can close its own client", async () => {
  const { clock, members } = start();
  const client = new TestClient(members);
  const worker = world.work(() => client.close(), {}, client);
  await world.enqueue("a", "b");
  await clock.advance(2_000);
  expect(await stateOf(worker.ended)).toBe("resolved");
  expect(await world.jobs()).toEqual(["a waiting 0", "b waiting 0"]);
});

test("a worker stops within a few seconds after graceMs, even if the cluster is unavailable", async () => {
  const { clock, members, events } = start();
  const worker = world.work(({ id }) => (id === "a" ? "sent" : forever()), { graceMs: 1_000 });
  await clock.advance(10);
  members.fateOf = (call) => (call === "finish" || call === "leave" ? "late" : "done");
  await world.enqueue("a", "b");
  await clock.advance(10);
  worker.stop();
  await clock.advance(6_100);
  expect(await stateOf(worker.ended)).toBe("resolved");
  // The result of the job still counts if it arrives before the end of the lease.
  members.deliverLate();
  await clock.advance(10);
  expect(await world.counts()).toEqual({ finished: 1, waiting: 1 });
  expect(events).toContain("done a 1 sent");
});

test("a worker waits for a cluster that is unavailable, and rejects if the members do not support queues", async () => {
  const { clock, members } = start();
  members.stopLeader();
  const worker = world.work((job) => job.id);
  await clock.advance(60_000);
  members.startLeader();
  await world.enqueue("a");
  await clock.advance(2_000);
  expect(await world.counts()).toEqual({ finished: 1 });
  expect(await stateOf(worker.ended)).toBe("pending");
  const client = new TestClient(members);
  const { call } = client;
  client.call = (command, options) =>
    command.type !== "work"
      ? call(command, options)
      : Promise.reject(
          Object.assign(new Error("update all members"), { code: "RAFT_FORMAT_VERSION" }),
        );
  const refused = world.work(() => 1, {}, client);
  await clock.advance(3_000);
  expect(await stateOf(refused.ended)).toBe("rejected: Error: update all members");
});
