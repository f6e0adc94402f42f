/** Tests of watches in a cluster of real nodes whose members fail. Disks, network and time are simulated. */

import { expect, test } from "vitest";
import { durableTables } from "../../../../src/tables/durable.ts";
import type { Client } from "../../../../src/store/client/client.ts";
import type { WatchEvent } from "../../../../src/store/watch/client/watch.ts";
import { TestDisk } from "../../../tables/support.ts";
import { World } from "../../support/world.ts";

/** Follows the key `n`, whose value increases by 1 with each write. */
class Counter {
  /** The values that have arrived, and the number of times that the state has. */
  readonly values: number[] = [];
  states = 0;
  last = 0;

  constructor(client: Client) {
    void this.#follow(client);
  }

  async #follow(client: Client): Promise<void> {
    for await (const event of client.watch({ key: "n" })) this.#receive(event);
  }

  #receive({ type, changes }: WatchEvent): void {
    if (type === "state") this.states += 1;
    for (const { value } of changes) {
      this.values.push(Number(value));
      this.last = Number(value);
    }
  }
}

test("busy and waiting readers miss nothing in a rolling restart", async () => {
  const disks: Record<string, TestDisk> = {};
  const world = await World.start({ timing: { snapshot: { everyEntries: 3 } } }, (id, clock) => ({
    tables: durableTables((disks[id] ??= new TestDisk()).store(), clock),
  }));
  const { cluster } = world;
  const { clock } = cluster;
  const db = world.client("n1");
  const channel = db.channel<string>("news");
  const [busy, waiting] = [await clock.settle(channel.subscribe()), new Counter(db)];
  await clock.advance(100);
  const sent = [];
  for (const id of [...cluster.ids, ...cluster.ids]) {
    // The log replays only the messages after the last snapshot.
    for (const data of [`${id} a`, `${id} b`]) {
      await clock.settle(channel.publish(data));
      sent.push(data);
    }
    await cluster.shutDown(id);
    await cluster.boot(id);
  }
  for (const data of sent)
    expect((await clock.settle(busy.next())).value).toEqual({ type: "message", data });
  await clock.settle(db.increment("n"));
  await clock.until(() => waiting.last === 1, 2000);
  expect(waiting.states).toBe(1);
  expect(await world.stop()).toBe(0);
});

test("a watch continues when its member restarts (nats.go#1094)", async () => {
  const world = await World.start();
  const { cluster } = world;
  const writer = world.client("n1");
  await cluster.clock.settle(writer.waitForLeader());
  const counters = cluster.ids.map((id) => new Counter(world.client(id)));
  await cluster.clock.advance(100);
  for (const id of [...cluster.ids, ...cluster.ids]) {
    await cluster.shutDown(id);
    await cluster.clock.settle(writer.increment("n"));
    await cluster.boot(id);
    await cluster.clock.settle(writer.increment("n"));
  }
  await cluster.clock.until(() => counters.every(({ last }) => last === 12), 2000);
  const expected = Array.from({ length: 12 }, (_, n) => n + 1);
  expect(counters.map(({ values }) => values)).toEqual([expected, expected, expected]);
  expect(counters.map(({ states }) => states)).toEqual([1, 1, 1]);
  expect(await world.stop()).toBe(0);
});

test("a watch leaves a member that is cut off from the others", async () => {
  const world = await World.start();
  const { cluster } = world;
  const counters = cluster.ids.map((id) => new Counter(world.client(id)));
  await cluster.clock.advance(100);
  for (const id of cluster.ids) {
    cluster.cutOff(id);
    const writer = world.client(id === "n1" ? "n2" : "n1");
    const { value } = await cluster.clock.settle(writer.increment("n"));
    await cluster.clock.until(() => counters.every(({ last }) => last === value), 14_000);
    cluster.network.healAll();
    await cluster.clock.advance(2000);
  }
  expect(counters.map(({ values }) => values)).toEqual([
    [1, 2, 3],
    [1, 2, 3],
    [1, 2, 3],
  ]);
  expect(await world.stop()).toBe(0);
});

test("the state includes an acknowledged write, although the first member is cut off and lacks it", async () => {
  const world = await World.start();
  const { cluster } = world;
  for (const id of cluster.ids) {
    const writer = world.client(id === "n1" ? "n2" : "n1");
    cluster.cutOff(id);
    const { value } = await cluster.clock.settle(writer.increment("n"));
    const events = world.client(id).watch({ key: "n" });
    const state = (await cluster.clock.settle(events.next())).value as WatchEvent;
    expect(state.changes).toMatchObject([{ value }]);
    cluster.network.healAll();
    await cluster.clock.advance(2000);
  }
  expect(await world.stop()).toBe(0);
});
