/** Tests channels, which send messages to all clients. */

import { expect, onTestFinished, test } from "vitest";
import type { PlainValue } from "../../../src/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { take } from "../support/channels.ts";
import { World } from "../support/world.ts";

const MAX_LENGTH = 256 * 1024;

const KINDS = [{ durable: true }, { durable: false }];

test("all subscribers get the messages of all publishers in one order, also while the leader is killed", async () => {
  await using db = await testCluster();
  const clients = [db, db.connect(), db.connect()];
  await db.channel("news").publish("too early");
  const all = await Promise.all(clients.map((each) => each.channel("news").subscribe()));
  const taken = Promise.all(all.map((events) => take(events, 900)));

  const sent: Promise<void>[] = [];
  for (let n = 0; n < 300; n += 1) {
    sent.push(...clients.map((each, from) => each.channel("news").publish([from, n])));
    if (n === 150) await db.killLeader();
    else if (n % 20 === 0) await db.get("pause");
  }
  await Promise.all(sent);

  const [first = [], ...others] = (await taken) as number[][][];
  expect(others).toEqual([first, first]);
  for (const from of clients.keys())
    expect(first.filter(([each]) => each === from).map(([, n]) => n)).toEqual([
      ...Array(300).keys(),
    ]);
});

test.each(KINDS)(
  "a message is copied by the call, and arrives as the same plain data (%o)",
  async (kind) => {
    await using db = await testCluster();
    const channel = db.channel("odd", kind);
    const events = await channel.subscribe();
    const deep = JSON.parse("[".repeat(100) + "]".repeat(100)) as PlainValue;
    const messages = ["", "a\nb", null, deep, { z: new Date(5), a: Uint8Array.of(10), $bytes: 1 }];
    const changing = { n: 1 };

    const sent = [...messages, changing].map((each) => channel.publish(each));
    changing.n = 2;
    await Promise.all(sent);

    expect(await take(events, 6)).toEqual([...messages, { n: 1 }]);
    for (const wrong of [undefined, new Map()])
      await expect(channel.publish(wrong as never)).rejects.toMatchObject({
        code: "RAFT_INVALID_COMMAND",
      });
  },
);

test.each(KINDS)(
  "a channel gets no messages of one with a similar name, and leaves no key behind (%o)",
  async (kind) => {
    await using db = await testCluster();
    const names = ["a", "a/b", "a%2Fb", "/".repeat(256)];
    const all = await Promise.all(names.map((name) => db.channel(name, kind).subscribe()));

    for (const name of names.toReversed()) await db.channel(name, kind).publish(name);
    await db.advance(11_000);
    for (const name of names) await db.channel(name, kind).publish("end");

    expect(await Promise.all(all.map((events) => take(events, 2)))).toEqual(
      names.map((name) => [name, "end"]),
    );
    await db.advance(11_000);
    expect((await db.range()).entries).toEqual([]);
    for (const name of ["", "x".repeat(257), "\ud800"])
      expect(() => db.channel(name, kind)).toThrow("the name of a channel");
  },
);

test.each(KINDS)(
  "a subscription ends with its signal, also within one write, and with its client (%o)",
  async (kind) => {
    await using db = await testCluster();
    const [stop, other] = [new AbortController(), db.connect()];
    const events = await db.channel("c", kind).subscribe({ signal: stop.signal });
    const ofOther = await other.channel("c", kind).subscribe();
    await Promise.all([1, 2].map((n) => db.channel("c", kind).publish(n)));

    await take(events, 1);
    stop.abort();
    await take(ofOther, 2);
    await other.close();

    expect([(await events.next()).done, (await ofOther.next()).done]).toEqual([true, true]);
    await expect(other.channel("c", kind).publish(3)).rejects.toMatchObject({
      code: "RAFT_STOPPED",
    });
  },
);

test.each(KINDS)(
  "the largest messages arrive, and a larger one or a flood is rejected without an effect (%o)",
  async (kind) => {
    await using db = await testCluster();
    const channel = db.channel("large", kind);
    const events = await channel.subscribe();
    const largest = "€".repeat(MAX_LENGTH - 2);
    const taken = take(events, 32);

    await expect(channel.publish(`${largest}x`)).rejects.toMatchObject({ code: "RAFT_TOO_LARGE" });
    const flood = await Promise.allSettled(
      Array.from({ length: 33 }, () => channel.publish(largest)),
    );
    await channel.publish("end");

    const overloaded = { reason: { code: "RAFT_OVERLOADED", outcome: "rejected" } };
    expect(flood.slice(30)).toMatchObject([{ status: "fulfilled" }, overloaded, overloaded]);
    expect((await taken).map((each) => each === largest || each)).toEqual([
      ...Array<boolean>(31).fill(true),
      "end",
    ]);
  },
);

test("a subscriber that falls behind gets a gap, and then the newer messages", async () => {
  const world = await World.start({}, () => ({ watchHistoryBytes: 2 ** 20 }));
  onTestFinished(async () => {
    await world.stop();
  });
  const { clock } = world.cluster;
  const db = world.client((await world.cluster.leader()).id);
  const channel = db.channel("busy");
  const events = await clock.settle(channel.subscribe());

  for (let n = 0; n < 10; n += 1) await clock.settle(channel.publish("x".repeat(200_000)));
  expect(await clock.settle(take(events, 1))).toEqual(["gap"]);
  await clock.settle(db.put("_channel/busy/stranger", 5));
  await clock.settle(channel.publish("later"));

  expect(await clock.settle(take(events, 2))).toEqual(["gap", "later"]);
});

test.each([
  ["too many messages", `${"0\n".repeat(16_384)}0`],
  ["too long a message", JSON.stringify("x".repeat(MAX_LENGTH))],
])("a value with %s for a publisher is a gap", async (_, lines) => {
  await using db = await testCluster();
  const channel = db.channel("news");
  const events = await channel.subscribe();

  await db.put("_channel/news/stranger", lines);
  await channel.publish("later");

  expect(await take(events, 2)).toEqual(["gap", "later"]);
});
