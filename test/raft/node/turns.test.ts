/** Tests when a turn starts at once, and when it waits for the other events of its loop iteration. */

import { expect, onTestFinished, test } from "vitest";
import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";
import { Cluster, type JournalNode } from "../../support/cluster.ts";
import { bytes, Wire } from "./support/outcome.ts";

async function started() {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  onTestFinished(() => cluster.stop());
  const leader = await cluster.leader();
  const [follower, other] = cluster.followersOf(leader) as [JournalNode, JournalNode];
  await cluster.clock.advance(200);
  await cluster.clock.settle();
  const last = (type: PeerMessage["type"], from: JournalNode, to: JournalNode) =>
    wire.of(type, from.id).findLast((each) => each.to === to.state.options.id) as PeerMessage;
  const heartbeat = last("Heartbeat", leader, follower);
  const response = last("HeartbeatResponse", other, leader);
  wire.sent.length = 0;
  /** Delivers a message like one event of a loop iteration: promises run, but no deferred callback. */
  const deliver = async (to: JournalNode, message: PeerMessage): Promise<void> => {
    cluster.server(to.id).transport.handler.onMessage(message);
    await new Promise((resolve) => setImmediate(resolve));
  };
  return { clock: cluster.clock, wire, leader, follower, heartbeat, response, deliver };
}

test("rule 65: only the first message of a loop iteration starts a turn at once", async () => {
  const { clock, wire, follower, heartbeat, deliver } = await started();

  for (const iteration of [0, 1]) {
    for (let count = 0; count < 5; count += 1) await deliver(follower, heartbeat);

    expect(wire.count("HeartbeatResponse")).toBe(5 * iteration + 1);
    await clock.settle();
    expect(wire.count("HeartbeatResponse")).toBe(5 * iteration + 5);
  }
});

test.each([0, 1])(
  "rule 65: the commands of a loop iteration share an append, also if a message arrives after %i of them",
  async (position) => {
    const { clock, wire, leader, response, deliver } = await started();
    const commands: Promise<unknown>[] = [];

    for (const at of [0, 1, 2]) {
      if (at === position) await deliver(leader, response);
      commands.push(leader.propose(bytes("a")));
    }
    await clock.settle(Promise.all(commands));

    expect(wire.of("AppendEntries")).toMatchObject([
      { entries: { length: 3 } },
      { entries: { length: 3 } },
    ]);
  },
);

test("rule 65: after a pause, a follower reads all waiting messages before it gives up its leader", async () => {
  const { clock, wire, leader, follower, heartbeat, response, deliver } = await started();
  const leaders: unknown[] = [];
  clock.leap(10 * follower.state.options.electionTimeoutMs);

  for (const message of [{ ...response, to: heartbeat.to }, heartbeat]) {
    await deliver(follower, message);
    leaders.push(follower.status().leader);
  }
  await clock.settle();

  expect(leaders).toEqual([leader.id, leader.id]);
  expect(wire.sent.filter(({ type }) => type.includes("Vote"))).toEqual([]);
});

test("a member that stops after a message has arrived takes no further turn", async () => {
  const { wire, follower, heartbeat, deliver } = await started();

  const delivered = deliver(follower, heartbeat);
  void follower.stop();
  await delivered;

  expect(wire.sent).toEqual([]);
});
