/** Tests of workers that are gone, or have given up their lease: no job loses an attempt or a result because of them. */

import { expect, test } from "vitest";
import type { Wait } from "../../../../src/raft/interfaces/waiting.ts";
import type { Client } from "../../../../src/store/client/client.ts";
import { encodeCommand, type StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { TestClient } from "../../support/fake-members.ts";
import { QueueStore } from "../../support/queue-store.ts";
import { abortOf, WorkerWorld } from "../../support/workers.ts";
import { World } from "../../support/world.ts";

/** Returns the commands with which the leader answers if no worker asks for a second. */
function commandsDue({ store, time }: QueueStore): readonly StoreCommand[] {
  const dueAt = (later: number) =>
    store.machine.commandDue({ time: time + later, formatVersion: 1 });
  return [dueAt(0), dueAt(1_000)].filter((command) => command !== undefined);
}

async function enqueue(world: World, client: Client, count: number): Promise<void> {
  for (let n = 0; n < count; n += 1) await world.cluster.clock.settle(client.queue("q").enqueue(n));
}

test("jobs that were never sent to a killed worker run elsewhere at once, and lose no attempt (temporal#1058)", async () => {
  const world = await World.start();
  const { clock } = world.cluster;
  const [healthy, killed] = [world.client("n1"), world.client("n2")];
  const queue = healthy.queue("q");
  await clock.settle(queue.configure({ maxAttempts: 1 }));
  for (const client of [healthy, killed]) void client.queue("q").work(() => undefined);
  await clock.advance(1_000);

  world.kill(killed);
  await enqueue(world, healthy, 20);
  await clock.advance(1_000);

  expect(await clock.settle(queue.status())).toMatchObject({ finished: 20, dead: 0 });
  await world.stop();
});

test("after 16 s without a majority, results count, and new jobs lose no attempt", async () => {
  const world = await World.start();
  const { cluster } = world;
  const { clock } = cluster;
  const client = world.client("n1");
  const queue = client.queue("q");
  await clock.settle(queue.configure({ maxAttempts: 1 }));
  let calls = 0;
  void queue.work(async () => {
    calls += 1;
    await new Promise<void>((resolve) => clock.setTimer(1_000, resolve));
  });
  await enqueue(world, client, 3);
  await clock.advance(100);

  const pairs = cluster.ids.flatMap((from) => cluster.ids.map((to) => [from, to] as const));
  for (const [from, to] of pairs) cluster.network.cut(from, to);
  await clock.advance(16_000);
  cluster.network.healAll();
  await cluster.leader();
  await enqueue(world, client, 10);
  await clock.advance(30_000);

  expect(await clock.settle(queue.status())).toMatchObject({ finished: 13, dead: 0 });
  expect(calls).toBe(13);
  await world.stop();
});

test("the leader takes back only the claims that it has not sent, and sends them no more", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  await store.enqueue("sent");
  await store.claimed(worker);
  await store.enqueue("unsent");

  const commands = commandsDue(store);
  expect(commands).toEqual([{ type: "attendance", workers: [{ ...worker, awayAfter: 1 }] }]);
  expect(await store.running(worker)).toEqual([]);
  await store.store.apply(commands[0] as StoreCommand);

  expect(await store.jobs()).toMatchObject([
    { id: "sent", state: "running", attempt: 1 },
    { id: "unsent", state: "waiting", attempt: 0 },
  ]);
});

test("a new term wakes the query of a worker whose jobs were withheld", async () => {
  const store = new QueueStore();
  const { machine } = store.store;
  const worker = await store.worker();
  await store.enqueue("unsent");
  commandsDue(store);
  let isWoken = false;
  (machine.query({ type: "worker", ...worker, after: 0 }) as Wait).listen(() => (isWoken = true));

  machine.onLeading(1_000);

  expect(isWoken).toBe(true);
});

test("a worker that was away gets jobs again when it asks for them", async () => {
  const store = new QueueStore();
  const worker = await store.worker();
  await store.enqueue("a");
  for (const command of commandsDue(store)) await store.store.apply(command);
  expect(await store.status()).toMatchObject({ waiting: 1, freeWorkers: 0 });

  store.waits = true;
  const asked = store.running(worker);
  await store.store.apply(commandsDue(store)[0] as StoreCommand);

  expect(await asked).toEqual(["a"]);
});

test("only the leader sends claims, and it takes back none of an earlier term", async () => {
  const store = new QueueStore();
  const { machine } = store.store;
  const worker = await store.worker();
  await store.enqueue("a");

  const payload = encodeCommand({ type: "tick" });
  await machine.apply([{ index: store.index + 1, term: 2, time: store.time, payload }]);
  expect(await store.running(worker)).toEqual([]);
  machine.onLeading(3);
  await store.query({ type: "worker", ...worker, after: 1 });

  expect(commandsDue(store)).toMatchObject([{ workers: [{ awayAfter: 1 }] }]);
});

test("a handler that ends after the lease was given up counts as done, unless it has looked at its signal", async () => {
  const world = new WorkerWorld();
  const { clock, members } = world;
  await world.configure({ maxAttempts: 1 });
  world.work((job) =>
    job.id === "reacts"
      ? abortOf(job.signal)
      : new Promise<void>((resolve) => clock.setTimer(15_000, resolve)),
  );
  await world.enqueue("reacts", "completes");
  await clock.advance(100);

  members.stopLeader();
  await clock.advance(60_000);
  members.startLeader();
  await clock.advance(2_000);

  expect(await world.counts()).toEqual({ finished: 1, dead: 1 });
  expect(await world.workers()).toEqual([10]);
  world.end();
});

test("a lease that was given up ends when the cluster is back, so that its lock is free at once", async () => {
  const world = new WorkerWorld();
  const { clock, members } = world;
  const [first, second] = [new TestClient(members), new TestClient(members)];
  const ran = first.lock().run(({ signal }) => abortOf(signal));
  ran.catch(() => undefined);
  await clock.advance(100);

  members.stopLeader();
  await clock.advance(60_000);
  members.startLeader();
  await clock.advance(1_500);

  expect(await clock.settle(second.lock().tryAcquire())).toBeDefined();
  world.end();
});
