/** Tests of clients whose cluster is started from older copies of all its disks (kubernetes#118501). */

import { describe, expect, test } from "vitest";
import { RaftClient } from "../../../../src/raft/client/client.ts";
import { withClients } from "../../../../src/raft/server/with-clients.ts";
import type { Client } from "../../../../src/store/client/client.ts";
import { Cluster, type JournalOptions } from "../../../support/cluster.ts";
import { Journal } from "../../../support/journal.ts";
import { restart } from "../../support/copies.ts";
import { World } from "../../support/world.ts";

const ROLLED_BACK = { code: "RAFT_ROLLED_BACK", outcome: "rejected" };

/** Cuts a client off. Returns a function that connects it again. */
function hide(world: World, client: Client): () => void {
  world.kill(client);
  return () => world.cluster.network.healAll();
}

async function write(world: World, client: Client, count: number): Promise<void> {
  for (let n = 0; n < count; n += 1) await world.cluster.clock.settle(client.increment("count"));
}

/** Returns a client that has written 20 times since the copies were made. */
async function start() {
  const world = await World.start();
  const { cluster } = world;
  const client = world.client("n1", { endpoints: ["n1:1", "n2:1", "n3:1"], leaseTtlMs: 60_000 });
  await cluster.clock.settle(client.put("a/old", 1));
  const copies = await restart(cluster);
  await write(world, client, 20);
  const settle = <Value>(promise: Promise<Value>): Promise<Value> => cluster.clock.settle(promise);
  return { world, cluster, client, copies, settle };
}

describe.each([
  { name: "is behind the client", writes: 0, restarts: 0 },
  { name: "has grown past the client in the same term", writes: 60, restarts: 0 },
  { name: "has grown past the client in later terms", writes: 20, restarts: 3 },
])("a cluster that was rolled back and $name", ({ writes, restarts }) => {
  async function rollBack({ world, cluster, client, copies }: Awaited<ReturnType<typeof start>>) {
    const show = hide(world, client);
    await restart(cluster, copies);
    const other = world.client("n2");
    await cluster.clock.settle(other.put("a/new", 3));
    for (let round = 0; round <= restarts; round += 1) {
      if (round > 0) await restart(cluster);
      await write(world, other, writes);
    }
    show();
    return other;
  }

  test.each<[string, (client: Client) => Promise<unknown>]>([
    ["write", (client) => client.put("a/late", 1)],
    ["read", (client) => client.get("count")],
    ["lease read", (client) => client.get("count", { consistency: "lease" })],
    ["lock", (client) => client.lock("l").acquire()],
    ["worker", (client) => client.queue("q").work(() => undefined)],
    ["election", (client) => client.election("e").run(() => undefined)],
  ])("refuses a %s, and all later calls except for the status", async (_, call) => {
    const setup = await start();
    const { client, settle } = setup;

    const other = await rollBack(setup);

    await expect(settle(call(client))).rejects.toMatchObject(ROLLED_BACK);
    await expect(settle(client.put("a/late", 1))).rejects.toMatchObject(ROLLED_BACK);
    const local = client.get("count", { consistency: "local" });
    await expect(settle(local)).rejects.toMatchObject(ROLLED_BACK);
    expect((await settle(other.get("a/late"))).value).toBeUndefined();
    expect(await settle(client.waitForLeader())).toMatchObject({ role: "leader" });
  });

  test("makes a cache and a watch load all keys again, and follow them", async () => {
    const setup = await start();
    const { cluster, client, settle } = setup;
    await settle(client.put("a/gone", 2));
    const cache = await settle(client.cache({ prefix: "a/" }));
    const watch = client.watch({ prefix: "a/" });
    await settle(watch.next());
    const next = watch.next();

    const other = await rollBack(setup);

    // The old connection is silent until the poll times out.
    await cluster.clock.until(() => !cache.has("a/gone"), 15_000);
    expect([...cache.keys()]).toEqual(["a/new", "a/old"]);
    const changes = [{ key: "a/new" }, { key: "a/old" }];
    expect((await settle(next)).value).toMatchObject({ type: "state", changes });
    await settle(cache.reached((await settle(other.put("a/new", 4))).index));
    expect(cache.get("a/new")).toBe(4);
  });

  test("takes a held lock away, and its holder cannot release that of another client", async () => {
    const setup = await start();
    const { world, cluster, client, settle } = setup;
    const held = await settle(client.lock("l").acquire());

    const other = await rollBack(setup);
    await settle(other.lock("l").acquire());

    await cluster.clock.until(() => held.signal.aborted, 25_000);
    expect(() => held.token).toThrow(/replaced or rolled back/);
    await settle(held.release());
    expect(await settle(world.client("n3").lock("l").tryAcquire())).toBeUndefined();
  });
});

test("a client of another state machine notices a rollback, although snapshots have replaced the log since then", async () => {
  const cluster: Cluster = Cluster.prepare({
    node: () => ({
      ...(withClients(new Journal(), { clock: cluster.clock }) as JournalOptions),
      snapshot: { everyEntries: 10, keepEntries: 0 },
    }),
  });
  const { clock, network, random } = cluster;
  for (const id of cluster.ids) await cluster.boot(id);
  const connect = (name: string): RaftClient =>
    RaftClient.connect({ endpoints: ["n1:1"], link: network.clientLink(name), clock, random });
  const propose = async (client: RaftClient, count: number): Promise<void> => {
    for (let n = 0; n < count; n += 1) await clock.settle(client.propose(Uint8Array.of(65)));
  };
  const [early, late] = [connect("early"), connect("late")];
  await propose(early, 5);
  const copies = await restart(cluster);
  await propose(late, 5);

  await restart(cluster, copies);
  await propose(connect("new"), 100);
  await restart(cluster);

  expect((await cluster.leader()).status().firstIndex).toBeGreaterThan(50);
  await expect(clock.settle(late.read())).rejects.toMatchObject(ROLLED_BACK);
  await propose(early, 1);
});

describe("no rollback is reported", () => {
  test.each(["follower", "leader"])("at a %s that was cut off and lags", async (role) => {
    const { world, cluster, settle } = await start();
    await cluster.agreement();
    const leader = await cluster.leader();
    const lagging = role === "leader" ? leader : cluster.followersOf(leader)[0];
    const id = lagging?.id ?? "";
    cluster.cutOff(id);
    const endpoints = cluster.ids.map((each) => `${each}:1`);
    const client = world.client(id, { endpoints });
    await cluster.leader(lagging);
    await write(world, client, 5);

    for (const other of cluster.ids) if (other !== id) cluster.crash(other);

    expect((await settle(client.get("count", { consistency: "local" }))).value).toBe(20);
    const timeout = { code: "RAFT_TIMEOUT" };
    await expect(settle(client.get("count", { consistency: "lease" }))).rejects.toMatchObject(
      timeout,
    );
    await expect(settle(client.put("k", 1))).rejects.toMatchObject(timeout);
    cluster.network.healAll();
    for (const other of cluster.ids) if (other !== id) await cluster.boot(other);
    expect((await settle(client.increment("count"))).value).toBe(26);
  });

  test("after more elections than the members keep marks for", async () => {
    const { world, cluster, client, settle } = await start();
    const other = world.client("n2");

    for (let round = 0; round < 40; round += 1) {
      await settle((await cluster.leader()).transferLeadership());
      await write(world, other, 4);
    }
    await restart(cluster);

    expect((await settle(client.increment("count"))).value).toBe(181);
  });
});
