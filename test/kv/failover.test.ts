/** Tests how long clients with default settings wait when their leader dies. Disks, network and time are simulated. */

import { expect, test } from "vitest";
import type { ClientLink } from "../../src/interfaces/transport.ts";
import { World } from "./support/world.ts";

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

test("a write succeeds within 1.2 s after the machine of the leader has died silently", async () => {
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
