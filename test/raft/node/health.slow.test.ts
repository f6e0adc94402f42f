/** Tests of members on a network that passes heartbeats, but loses large messages (k3s-io/k3s #5101). */

import { expect, test } from "vitest";
import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";
import { encodeMessage } from "../../../src/raft/transport/messages.ts";
import { Cluster } from "../../support/cluster.ts";
import { bytes, watch, Wire } from "./support/outcome.ts";

const LARGE = bytes("x".repeat(4096));

const isLarge = (message: PeerMessage): boolean =>
  Buffer.concat(encodeMessage(message)).length > 1400;

/** Starts a cluster. The links of the member that `choose` returns then lose large messages. */
async function withWrongMtu(choose: (leader: string) => string) {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await cluster.agreement();
  const broken = choose(leader.id);
  wire.fate = (message, from, to) => ([from, to].includes(broken) && isLarge(message) ? [] : [0]);
  return { cluster, leader, broken };
}

test("rule 104: a leader that cannot replicate steps down, says why and is not ready, and the others go on", async () => {
  const { cluster, leader } = await withWrongMtu((id) => id);

  watch(leader.propose(LARGE));
  await cluster.clock.until(() => leader.status().role !== "leader", 2500);

  const why = `${leader.id} has given up the leadership of term 2, because its entries make no progress`;
  expect(cluster.log).toContainEqual(expect.stringContaining(why));
  expect(leader.status().waitingFor).toContain(why);
  const next = await cluster.leader();
  expect(next).not.toBe(leader);
  await cluster.clock.settle(Promise.all([next.propose(LARGE), next.propose(bytes("small"))]));
  const ready = watch(leader.ready());
  await cluster.clock.advance(20_000);
  expect([next.status().role, ready.state]).toEqual(["leader", "pending"]);
  await cluster.stop();
});

test("rule 104: the leader names a follower that large messages do not reach, and logs it once", async () => {
  const { cluster, leader, broken } = await withWrongMtu((id) => (id === "n3" ? "n2" : "n3"));

  await cluster.clock.settle(leader.propose(LARGE));
  await cluster.clock.advance(10_000);

  const { members } = leader.status();
  expect(members.filter(({ stalled }) => stalled).map(({ id }) => id)).toEqual([broken]);
  expect(cluster.log.filter((line) => line.includes("stores no entries"))).toHaveLength(1);
  await cluster.stop();
});

test("rule 104: a leader stays while the follower that it needs receives a snapshot slowly", async () => {
  const wire = new Wire();
  const node = { snapshot: { everyEntries: 10, keepEntries: 0 } };
  const cluster = await Cluster.startWithout("n3", { policy: wire.policy, node });
  const leader = await cluster.leader();
  for (let n = 0; n < 160; n += 1)
    await cluster.clock.settle(leader.propose(bytes("x".repeat(100_000))));
  wire.fate = ({ type }) => [type === "SnapshotChunk" ? 400 : 0];
  await cluster.boot("n3");
  await cluster.clock.until(() => wire.count("SnapshotChunkResponse") > 0);
  cluster.crash(leader.id === "n1" ? "n2" : "n1");
  const startedAt = cluster.clock.now();

  await cluster.clock.settle(leader.propose(bytes("needs n3")));

  expect(cluster.clock.now() - startedAt).toBeGreaterThan(12_000);
  expect(cluster.log.filter((line) => line.includes("given up"))).toEqual([]);
  await cluster.stop();
});
