/** Tests how long clients with default settings wait when their leader dies. Disks, network and time are simulated. */

import { expect, test } from "vitest";
import type { ClientLink } from "../../../../src/raft/interfaces/transport.ts";
import { ASKS_NOBODY } from "../../support/client.ts";
import { World } from "../../support/world.ts";

/** Returns a link that counts its connections and frames. It drops frames after the first 1,000, so that a loop without a pause ends. */
function countingLink({ cluster }: World, name: string) {
  const inner = cluster.network.clientLink(name);
  const counts = { connections: 0, frames: 0 };
  const link: ClientLink = {
    async connect(...parts) {
      const connection = await inner.connect(...parts);
      const send = connection.send.bind(connection);
      counts.connections += 1;
      connection.send = (frame) => (++counts.frames > 1000 ? undefined : send(frame));
      return connection;
    },
    close: () => inner.close(),
  };
  return { link, counts };
}

test("a write succeeds within 100 ms of each kill of the leader, while clients watch, work and are registered", async () => {
  const world = await World.start();
  const { cluster } = world;
  const { clock } = cluster;
  const writer = world.client("n1");
  const caches = [];
  for (const id of cluster.ids) {
    const client = world.client(id);
    caches.push(await clock.settle(client.cache({ prefix: "k" })));
    await clock.settle(client.register("service", { address: `${id}:80` }));
    void client
      .queue("mail")
      .work(() => undefined)
      .catch(() => undefined);
  }

  for (let kill = 1; kill <= 6; kill += 1) {
    // A member that has just started keeps the promises that it may have made before.
    await clock.advance(1500 + 170 * kill);
    await clock.settle(writer.put("k", "before"));
    await clock.settle(writer.queue("mail").enqueue(kill));
    const { id } = await cluster.leader();
    const killedAt = clock.now();
    await cluster.kill(id);
    await clock.settle(writer.put("k", kill));

    expect(clock.now() - killedAt).toBeLessThan(100);
    await clock.advance(50);
    expect(caches.map((cache) => cache.get("k"))).toEqual([kill, kill, kill]);
    await cluster.boot(id);
  }
  await world.stop();
});

test("a write succeeds within 1.2 s after the host of the leader has died silently", async () => {
  const world = await World.start();
  const { cluster } = world;
  const { clock } = cluster;
  const { id } = await cluster.leader();
  const inner = cluster.network.clientLink("writer");
  let isDead = false;
  const link: ClientLink = {
    connect: (address, handler, signal) => {
      const onFrame = (frame: Uint8Array): void => {
        if (!isDead || address !== `${id}:1`) handler.onFrame(frame);
      };
      return inner.connect(address, { onFrame, onClose: (e) => handler.onClose(e) }, signal);
    },
    close: () => inner.close(),
  };
  const writer = world.client(id, { link });
  await clock.settle(writer.put("k", "before"));

  isDead = true;
  cluster.cutOff(id);
  const diedAt = clock.now();
  await clock.settle(writer.put("k", "after"));

  expect(clock.now() - diedAt).toBeLessThan(1200);
  await world.stop();
});

test("the pings of many waiting clients cause few rounds of heartbeats", async () => {
  const world = await World.start();
  const { clock } = world.cluster;
  const leader = await world.cluster.leader();
  for (let count = 0; count < 50; count += 1) {
    await clock.settle(world.client(leader.id).cache({ prefix: "k" }));
    await clock.advance(10);
  }

  const before = leader.state.leadership?.round ?? NaN;
  await clock.advance(1000);

  // There are 100 pings, and 20 regular rounds.
  expect((leader.state.leadership?.round ?? NaN) - before).toBeLessThanOrEqual(40);
  await world.stop();
});

test("a watch that continues after an index of another client waits until its member has reached that index", async () => {
  const world = await World.start();
  const { cluster } = world;
  const leader = await cluster.leader();
  const behind = cluster.followersOf(leader)[0]?.id ?? "";
  const writer = world.client(leader.id);
  await cluster.clock.settle(writer.put("k", 0));
  cluster.cutOff(behind);
  const { index } = await cluster.clock.settle(writer.put("k", 1));
  await cluster.clock.settle(writer.put("k", 2));

  const events = world.client(behind).watch({ key: "k", after: index });

  const { value } = await cluster.clock.settle(events.next());
  expect(value).toMatchObject({ type: "changes", changes: [{ value: 2 }] });
  await world.stop();
});

test("a worker asks with pauses while a new leader cannot send jobs yet", async () => {
  let isSlow: (() => boolean) | undefined;
  const world = await World.start({ diskMs: () => (isSlow?.() === true ? 2000 : 0) });
  const { cluster } = world;
  const { clock } = cluster;
  const { id } = await cluster.leader();
  const { link, counts } = countingLink(world, "client 0");
  const worker = world.client(id, { link });
  const handled: unknown[] = [];
  void worker.queue("q").work(({ data }) => void handled.push(data));
  await clock.advance(1500);
  world.kill(worker);
  await clock.settle(world.client(id).queue("q").enqueue("job"));
  await clock.advance(100);

  // The first entry of the next leader takes two seconds.
  await cluster.kill(id);
  isSlow = () => cluster.running.some(({ node }) => node.status().role === "leader");
  cluster.network.healAll();
  await clock.advance(1900);

  expect(handled).toEqual([]);
  expect(counts.frames).toBeLessThan(120);
  isSlow = undefined;
  await clock.advance(3000);
  expect(handled).toEqual(["job"]);
  await world.stop();
});

test.each([
  ["disks need 3 s", { diskMs: 3000, lineMs: 0 }],
  ["members are 200 ms apart", { diskMs: 100, lineMs: 200 }],
])("a client keeps its connection if %s", async (_, slow) => {
  let delays = { diskMs: 0, lineMs: 0 };
  const timing = { electionTimeoutMs: 10_000, heartbeatIntervalMs: 1000 };
  const world = await World.start({
    diskMs: () => delays.diskMs,
    policy: () => [delays.lineMs],
    timing,
  });
  const { clock } = world.cluster;
  const { link, counts } = countingLink(world, "writer");
  const client = world.client((await world.cluster.leader()).id, { link, ...ASKS_NOBODY });
  await clock.settle(client.cache({ prefix: "k" }));

  delays = slow;
  for (const value of [1, 2, 3]) await clock.settle(client.put("k", value));
  await clock.advance(5000);

  expect(counts.connections).toBe(1);
  await world.stop();
});

test("a client with default settings works with members that need 1.4 s for a round trip", async () => {
  let lineMs = 0;
  const timing = { electionTimeoutMs: 10_000, heartbeatIntervalMs: 1000 };
  const world = await World.start({ policy: () => [lineMs], timing });
  const { clock } = world.cluster;
  const { link, counts } = countingLink(world, "writer");
  const client = world.client((await world.cluster.leader()).id, { link, ...ASKS_NOBODY });

  lineMs = 700;
  await clock.settle(client.put("k", 0));
  const { connections } = counts;
  for (const value of [1, 2, 3]) await clock.settle(client.put("k", value));

  expect(counts.connections).toBe(connections);
  await world.stop();
});
