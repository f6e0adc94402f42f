/** Tests the whole key-value store: a client and three nodes, with a network and disks in memory. */
// @module-tag slow

import { expect, test } from "vitest";
import { Client } from "../../../src/store/client/client.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { RaftNode } from "../../../src/raft/node/node.ts";
import { MemoryDisk, memoryStorage } from "../../../src/raft/storage/memory.ts";
import { MemoryNetwork } from "../../../src/raft/transport/memory.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const IDS = ["n1", "n2", "n3"];

test("a replicated store survives a crash of its leader and applies each write once", async () => {
  const clock = new ManualClock();
  const network = new MemoryNetwork({
    clock,
    policy: () => [5],
  });
  const members = IDS.map((id) => ({ id, address: `${id}:1` }));
  let seed = 0.1;
  const nodes = members.map(({ id, address }) =>
    RaftNode.start({
      id,
      members,
      storage: memoryStorage(new MemoryDisk()),
      transport: network.transport(address),
      clock,
      random: () => (seed = (seed * 7.3 + 0.17) % 1),
      ...kvStore({ clock }),
    }),
  );
  await clock.settle();
  const running = new Map((await Promise.all(nodes)).map((node) => [node.id, node]));
  const endpoints = members.map(({ address }) => address);
  const link = network.clientLink("client");
  const client = Client.connect({ endpoints, link, clock, random: () => 0.5 });

  const leader = await during(clock, client.waitForLeader());
  const before = Array.from({ length: 100 }, () => client.increment("n"));
  await during(clock, Promise.all(before));
  const across = Array.from({ length: 100 }, () => client.increment("n"));
  // The leader has received the calls, and its messages to the followers are in flight.
  await clock.advance(3);
  network.crash(leader.id);
  const results = await during(clock, Promise.all(across));
  const { value } = await during(clock, client.get("n"));
  const next = await during(clock, client.waitForLeader());

  expect(value).toBe(200);
  const values = results.map((result) => result.value).toSorted((a, b) => (a ?? 0) - (b ?? 0));
  expect(values).toEqual(Array.from({ length: 100 }, (_, n) => 101 + n));
  expect(next.id).not.toBe(leader.id);
  expect(next.members.map(({ id }) => id)).toEqual(IDS);

  await during(clock, client.close());
  await during(clock, Promise.all([...running.values()].map((node) => node.stop())));
  expect(clock.timers).toBe(0);
});

/** Advances the clock until the call has settled. */
async function during<Value>(clock: ManualClock, call: Promise<Value>): Promise<Value> {
  const progress = { isSettled: false };
  const watched = call.finally(() => (progress.isSettled = true));
  watched.catch(() => undefined);
  for (let n = 0; n < 2000 && !progress.isSettled; n++) await clock.advance(10);
  if (!progress.isSettled) throw new Error("not settled within 20 s");
  return watched;
}
