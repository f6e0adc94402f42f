/** Tests of code that blocks the event loop: the client never joins short pieces of it into one long block. */

import { afterEach, expect, test } from "vitest";
import { WorkerWorld } from "../../support/workers.ts";
import { World } from "../../support/world.ts";

let world: WorkerWorld | undefined;

function start(): WorkerWorld {
  world = new WorkerWorld();
  return world;
}

afterEach(() => world?.end());

function idsUpTo(count: number): readonly string[] {
  return Array.from({ length: count }, (_, at) => `job ${at}`);
}

test.each([2_000, 4_900])(
  "30 handlers that each block for %i ms run once (bullmq#1028)",
  async (blockMs) => {
    const workers = start();
    await workers.enqueue(...idsUpTo(30));
    let calls = 0;
    workers.work(async () => {
      await Promise.resolve();
      calls += 1;
      workers.clock.leap(blockMs);
    });
    await workers.clock.advance(300_000);
    expect({ calls, ...(await workers.counts()) }).toEqual({ calls: 30, finished: 30 });
  },
);

test("the timeoutMs of a job starts with its handler, and not while it waits for other handlers", async () => {
  const workers = start();
  const { clock } = workers;
  await workers.configure({ timeoutMs: 1_000, maxAttempts: 1 });
  await workers.enqueue(...idsUpTo(5));
  workers.work(async ({ id }) => {
    if (id === "job 4") await new Promise<void>((resolve) => clock.setTimer(900, resolve));
    else clock.leap(900);
  });
  await clock.advance(60_000);
  expect(await workers.counts()).toEqual({ finished: 5 });
});

test("a worker that stops returns the jobs whose handlers have not started", async () => {
  const workers = start();
  await workers.enqueue(...idsUpTo(3));
  const worker = workers.work(() => {
    workers.clock.leap(2_000);
    worker.stop();
  });
  await workers.clock.advance(10_000);
  expect(await workers.jobs()).toEqual(["job 1 waiting 0", "job 2 waiting 0"]);
});

test.each(["call", "lock", "watch"] as const)(
  "a client keeps its lease if ten pieces of code wait for a %s, and then block for 2 s each",
  async (kind) => {
    const members = await World.start();
    const { clock } = members.cluster;
    const client = members.client("n1");
    const held = await clock.settle(client.lock("l").acquire());
    const waits = {
      call: () => client.get("k"),
      lock: () => client.lock("shared", { mode: "read" }).acquire(),
      watch: () => client.watch({ key: "k" }).next(),
    };

    const pieces = idsUpTo(10).map(async () => {
      await waits[kind]();
      clock.leap(2_000);
    });
    await clock.settle(Promise.all(pieces), 120_000);
    await clock.advance(100);

    expect(held.signal.aborted).toBe(false);
    await members.stop();
  },
);

test("the default time limit of a transaction leaves out the time in which other handlers block", async () => {
  const members = await World.start();
  const { clock } = members.cluster;
  const client = members.client("n1");
  const queue = client.queue("q");
  await clock.settle(queue.enqueueMany(idsUpTo(10).map((id) => ({ id, data: 1, maxAttempts: 1 }))));

  void queue.work(async ({ id }) => {
    await client.transaction(async (tx) => {
      await tx.get(id);
      clock.leap(2_000);
      tx.put(id, 1);
    });
  });
  await clock.advance(60_000);

  expect(await clock.settle(queue.status())).toMatchObject({ finished: 10, dead: 0 });
  await members.stop();
});
