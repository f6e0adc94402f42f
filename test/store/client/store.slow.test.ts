/** Tests the whole key-value store: a client and three nodes, with a network and disks in memory. */

import { expect, test } from "vitest";
import { Client } from "../../../src/store/client/client.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { Cluster } from "../../support/cluster.ts";
import { outcome } from "../support/client.ts";

const IDS = ["n1", "n2", "n3"];

test("a replicated store survives a crash of its leader and applies each write once", async () => {
  const cluster = await Cluster.start({
    policy: () => [5],
    node: (_, clock) => kvStore({ clock }),
  });
  const { clock, network } = cluster;
  const client = Client.connect(cluster.clientOptions());

  const leader = await outcome(clock, client.waitForLeader());
  const before = Array.from({ length: 100 }, () => client.increment("n"));
  await outcome(clock, Promise.all(before));
  const across = Array.from({ length: 100 }, () => client.increment("n"));
  // The leader has received the calls, and its messages to the followers are in flight.
  await clock.advance(3);
  network.crash(leader.id);
  const results = await outcome(clock, Promise.all(across));
  const { value } = await outcome(clock, client.get("n"));
  const next = await outcome(clock, client.waitForLeader());

  expect(value).toBe(200);
  const values = results.map((result) => result.value).toSorted((a, b) => (a ?? 0) - (b ?? 0));
  expect(values).toEqual(Array.from({ length: 100 }, (_, n) => 101 + n));
  expect(next.id).not.toBe(leader.id);
  expect(next.members.map(({ id }) => id)).toEqual(IDS);

  await outcome(clock, client.close());
  await cluster.stop();
  // The last messages arrive.
  await clock.advance(5);
  expect(clock.timers).toBe(0);
});
