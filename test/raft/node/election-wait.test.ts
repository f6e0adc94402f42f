/** Tests of calls that reach a member just after it has lost its leader. */

import { expect, test } from "vitest";
import { Cluster } from "../../support/cluster.ts";

test("calls during an election succeed on the new leader, and name it on the other member", async () => {
  const cluster = await Cluster.start({ diskMs: () => 5 });
  const former = await cluster.leader();
  await cluster.clock.advance(1000);
  const others = cluster.followersOf(former);
  await cluster.kill(former.id);
  await cluster.clock.until(() => others.every(({ state }) => state.leader === undefined));

  const writes = Promise.allSettled(others.map((node) => node.propose(Buffer.from(node.id))));
  await cluster.clock.settle(Promise.all(others.map((node) => node.read(undefined))));

  const { id } = await cluster.leader();
  const refused = { status: "rejected", reason: { code: "RAFT_NOT_LEADER", leader: { id } } };
  expect(await writes).toMatchObject(
    others.map((node) => (node.id === id ? { status: "fulfilled" } : refused)),
  );
  await cluster.stop();
});

test("a member that is cut off delays calls only in the first 250 ms without a leader, and never a local read", async () => {
  const cluster = await Cluster.start();
  const { clock } = cluster;
  const node = cluster.node((await cluster.leader()).id === "n1" ? "n2" : "n1");
  await clock.settle(node.ready());
  cluster.cutOff(node.id);
  await clock.until(() => node.state.leader === undefined);
  const lostAt = clock.now();
  const endOf = (call: Promise<unknown>): Promise<number> =>
    clock.settle(call.catch(() => undefined)).then(() => Math.round(clock.now() - lostAt));

  const local = await endOf(node.read(undefined, { consistency: "local" }));
  const first = await endOf(node.propose(Buffer.from("first")));
  const second = await endOf(node.propose(Buffer.from("second")));

  expect([local, first, second]).toEqual([0, 250, 250]);
  await cluster.stop();
});
