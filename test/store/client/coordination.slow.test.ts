/** Tests of locks, elections and services with a cluster of real members. */

import { expect, test } from "vitest";
import { Client } from "../../../src/store/client/client.ts";
import type { HeldLock } from "../../../src/store/locks/client/locks.ts";
import { onAbort } from "../../../src/raft/util/scope.ts";
import { World } from "../support/world.ts";

/** Resolves when the signal aborts. */
function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => onAbort(signal, resolve));
}

/** Waits until the cluster has the newest format version. */
async function start(): Promise<World> {
  const world = await World.start();
  await world.cluster.clock.advance(1_000);
  return world;
}

test("a client keeps its lock when the leader is killed, and the next one gets it afterwards (consul#1162)", async () => {
  const world = await start();
  const { cluster } = world;
  const { clock } = cluster;
  const [a, b] = [world.client("n1"), world.client("n2")];
  const lock = await clock.settle(a.lock("l").acquire());
  let next: HeldLock | undefined;
  void b
    .lock("l")
    .run(async (held) => {
      next = held;
      await aborted(held.signal);
    })
    .catch(() => undefined);
  for (let kill = 0; kill < 6; kill += 1) {
    const leader = cluster.running.find(({ node }) => node.status().role === "leader");
    cluster.crash(leader?.id ?? "");
    await clock.advance(4_000);
    await cluster.boot(leader?.id ?? "");
    await clock.advance(2_000);
  }
  const { token } = lock;
  expect(next).toBeUndefined();
  await clock.settle(lock.release());
  await clock.until(() => next !== undefined, 100);
  expect(next?.token).toBeGreaterThan(token);
  expect(await world.stop()).toBe(0);
});

test("a resource that checks tokens refuses a client that was cut off and lost its lock (etcd#10811)", async () => {
  const world = await start();
  const { clock } = world.cluster;
  const [a, b] = [world.client("n1", { leaseTtlMs: 2_000 }), world.client("n2")];
  const first = await clock.settle(a.lock("l").acquire());
  const { token } = first;
  world.kill(a);
  const second = await clock.settle(b.lock("l").acquire());
  expect(second.token).toBeGreaterThan(token);
  expect(first.signal.aborted).toBe(true);
  expect(() => first.token).toThrow("is lost");
  expect(await world.stop()).toBe(0);
});

test("after 30 seconds without a majority, one client leads, and its function runs once (microsoft/etcd3#158)", async () => {
  const world = await start();
  const { cluster } = world;
  const { clock } = cluster;
  let [calls, running] = [0, 0];
  const shutdown = new AbortController();
  const elections = ["a", "b"].map((value, at) =>
    world
      .client(cluster.ids[at] ?? "")
      .election("cron", { value })
      .run(
        async ({ signal }) => {
          calls += 1;
          running += 1;
          await aborted(signal);
          running -= 1;
        },
        { signal: shutdown.signal },
      ),
  );
  const values: unknown[] = [];
  const follow = async (client: Client): Promise<void> => {
    for await (const value of client.election("cron").watch()) values.push(value);
  };
  void follow(world.client("n3"));
  await clock.advance(2_000);
  expect([calls, running]).toEqual([1, 1]);
  for (const id of cluster.ids) cluster.cutOff(id);
  await clock.advance(30_000);
  expect([calls, running]).toEqual([1, 0]);
  cluster.network.healAll();
  await clock.advance(20_000);
  expect([calls, running]).toEqual([2, 1]);
  shutdown.abort();
  await clock.settle(Promise.all(elections));
  await clock.advance(100);
  expect(running).toBe(0);
  expect(values.filter((value) => value !== undefined).length).toBe(2);
  expect(values.at(-1)).toBeUndefined();
  expect(await world.stop()).toBe(0);
});

test("pick stops returning an instance at once if it closes its client, and after the TTL if it is killed (eureka-js-client#123)", async () => {
  const world = await start();
  const { clock } = world.cluster;
  const [a, b, user] = [world.client("n1"), world.client("n2"), world.client("n3")];
  await clock.settle(a.register("thumbnails", { address: "10.0.0.7:80" }));
  await clock.settle(b.register("thumbnails", { address: "10.0.0.8:80", load: () => 3 }));
  const service = await clock.settle(user.service("thumbnails"));
  const pick = (): string | undefined => service.pick()?.address;
  await clock.advance(60_000);
  expect(pick()).toBe("10.0.0.7:80");
  await clock.settle(a.close());
  await clock.advance(10);
  expect(pick()).toBe("10.0.0.8:80");
  world.kill(b);
  await clock.advance(9_000);
  expect(pick()).toBe("10.0.0.8:80");
  await clock.advance(7_000);
  expect(pick()).toBeUndefined();
  expect(await world.stop()).toBe(0);
});

test("a key that belongs to a lease is deleted when the lease is released", async () => {
  const world = await start();
  const { clock } = world.cluster;
  const client = world.client("n1");
  const lease = await clock.settle(client.grantLease({ ttlMs: 2_000 }));
  await clock.settle(client.put("online/7", "yes", { lease }));
  await clock.advance(60_000);
  expect((await clock.settle(client.get("online/7"))).value).toBe("yes");
  await clock.settle(lease.release());
  expect((await clock.settle(client.get("online/7"))).value).toBeUndefined();
  expect(await world.stop()).toBe(0);
});

test("a client refuses an invalid TTL of its lease", () => {
  const options = { endpoints: ["n1:1"], leaseTtlMs: 1_000 };
  expect(() => Client.connect(options)).toThrow(
    "leaseTtlMs must be a whole number from 2000 to 2073600000, not 1000",
  );
});
