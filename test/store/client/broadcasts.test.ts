/** Tests channels that are not durable under faults. `channels.slow.test.ts` has what both kinds share. */

import { expect, onTestFinished, test } from "vitest";
import { limitsReached } from "../../../src/raft/util/bounds.ts";
import { STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import { take } from "../support/channels.ts";
import { World } from "../support/world.ts";

async function setUp() {
  const world = await World.start();
  onTestFinished(async () => {
    await world.stop();
  });
  const { cluster } = world;
  const { clock } = cluster;
  const leader = await cluster.leader();
  const endpoints = cluster.ids.map((id) => `${id}:1`);
  const [sender, receiver] = [world.client("", { endpoints }), world.client("", { endpoints })];
  const publish = (data: string, name = "c") =>
    sender.channel(name, { durable: false }).publish(data);
  const subscribe = (name = "c") =>
    clock.settle(receiver.channel(name, { durable: false }).subscribe());
  await clock.settle(publish("too early"));
  return { cluster, clock, leader, sender, publish, subscribe, events: await subscribe() };
}

test("a message needs no log entry, and the durable channel of its name is another one", async () => {
  const { clock, leader, sender, publish, events } = await setUp();
  const durable = await clock.settle(sender.channel("c").subscribe());
  const { lastIndex } = leader.status();

  await clock.settle(publish("a"));
  expect(leader.status().lastIndex).toBe(lastIndex);
  await clock.settle(Promise.all([sender.channel("c").publish("b"), publish("c")]));

  expect(await clock.settle(take(events, 2))).toEqual(["a", "c"]);
  expect(await clock.settle(take(durable, 1))).toEqual(["b"]);
  expect(() => sender.channel("c", { durable: "no" as never })).toThrow("durable");
});

test("a new leader gives a waiting subscriber a gap, and accepts the next message of an idle publisher", async () => {
  const { clock, leader, publish, events } = await setUp();
  const first = take(events, 1);
  await clock.advance(100);

  await clock.settle(leader.transferLeadership());

  expect(await clock.settle(first)).toEqual(["gap"]);
  await clock.settle(publish("a"));
  expect(await clock.settle(take(events, 1))).toEqual(["a"]);
});

test("a subscription does not begin in the term of a leader that is cut off", async () => {
  const { cluster, clock, leader, publish, subscribe } = await setUp();
  for (const { id } of cluster.followersOf(leader)) cluster.network.cut(leader.id, id);

  const events = await subscribe();
  await cluster.leader(leader);
  await clock.advance(5000);
  await clock.settle(publish("a"));

  expect(await clock.settle(take(events, 1))).toEqual(["a"]);
});

test("a leader without a majority delivers a message, but its outcome is unknown and it is not repeated", async () => {
  const { cluster, clock, leader, publish, events } = await setUp();
  for (const { id } of cluster.followersOf(leader)) cluster.network.cut(leader.id, id);

  const failure = publish("a").catch((error: unknown) => error);

  expect(await clock.settle(take(events, 1))).toEqual(["a"]);
  expect(await clock.settle(failure)).toMatchObject({
    code: "RAFT_OWNERSHIP_LOST",
    outcome: "unknown",
  });
  await clock.settle(publish("b"));
  expect(await clock.settle(take(events, 2))).toEqual(["gap", "b"]);
});

test("a message arrives once although its answer is lost", async () => {
  const { cluster, clock, leader, publish, events } = await setUp();
  cluster.network.cut(leader.id, "client 0");

  const sent = publish("a");
  expect(await clock.settle(take(events, 1))).toEqual(["a"]);
  await clock.advance(5000);
  cluster.network.healAll();
  await clock.settle(Promise.all([sent, publish("b")]));

  expect(await clock.settle(take(events, 1))).toEqual(["b"]);
});

test("a subscriber that is 8 MiB behind gets a gap, and that of a quiet channel gets none", async () => {
  const { clock, publish, subscribe, events } = await setUp();
  const quiet = await subscribe("quiet");

  for (let n = 0; n < 33; n += 1) await clock.settle(publish("x".repeat(260_000)));

  expect(await clock.settle(take(events, 1))).toEqual(["gap"]);
  await clock.settle(Promise.all([publish("a"), publish("b", "quiet")]));
  expect(await clock.settle(Promise.all([take(events, 1), take(quiet, 1)]))).toEqual([
    ["a"],
    ["b"],
  ]);
});

test("the leader counts a forgotten broadcast, also if it has dropped its messages before", async () => {
  const usual = { ...STORE_BOUNDS };
  onTestFinished(() => void Object.assign(STORE_BOUNDS, usual));
  Object.assign(STORE_BOUNDS, { broadcasts: 3, broadcastsLength: 1 });
  const { clock, publish } = await setUp();
  const before = limitsReached.get("broadcasts") ?? 0;

  for (const data of ["a", "b", "c"]) await clock.settle(publish(data));

  expect(limitsReached.get("broadcasts")).toBe(before + 1);
});
