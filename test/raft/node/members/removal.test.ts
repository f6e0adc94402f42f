/** When a member stops because its cluster has removed it. */

import { expect, test } from "vitest";
import type { RaftState } from "../../../../src/core/state.ts";
import type { LogIndex, LoggedConfiguration } from "../../../../src/core/types.ts";
import { Removal } from "../../../../src/raft/node/member-changes.ts";
import type { Settings } from "../../../../src/raft/node/options.ts";
import { Cluster } from "../../../support/cluster.ts";
import { change, join, membersNamed, namesIn, removed } from "../support/members.ts";
import { watch, Wire } from "../support/outcome.ts";

const ELECTION_TIMEOUT_MS = 500;

function configurationAt(index: LogIndex, ...ids: readonly string[]): LoggedConfiguration {
  const voters = ids.map((id) => ({ id, address: `${id}:1` }));
  return { index, configuration: { clusterUid: "x", voters, votersOutgoing: [], learners: [] } };
}

/** Returns a function that makes a turn of n3 at a time, and returns the code of the error with which n3 must stop. */
function startMember(): (now: number, ...logged: readonly LoggedConfiguration[]) => unknown {
  const driver = { raft: { state: {} as RaftState } };
  const raft = { id: "n3/1", electionTimeoutMs: ELECTION_TIMEOUT_MS };
  const removal = new Removal({ name: "n3", raft } as Settings, driver as never);
  return (now, ...configurations) => {
    const known = { role: "follower", commitIndex: 9, lastApplied: 9, leaderContact: 0 };
    driver.raft.state = { ...known, configurations, now } as Partial<RaftState> as RaftState;
    return removal.onTurn()?.code;
  };
}

const before = configurationAt(1, "n1/1", "n2/1", "n3/1");
const after = configurationAt(5, "n1/1", "n2/1");

test("rule 87: a removed member stops after an election timeout", () => {
  const turn = startMember();
  const { index, configuration } = after;
  const removal = { index, configuration: { ...configuration, removed: ["n3/1"] } };
  expect(turn(1000, before, removal)).toBeUndefined();
  expect(turn(1499, removal)).toBeUndefined();
  expect(turn(1500, removal)).toBe("RAFT_REMOVED");
});

test("rule 87: a configuration without a member does not prove that the member was removed", () => {
  const turn = startMember();
  expect(turn(1000, before, after)).toBeUndefined();
  expect(turn(9000, before, after)).toBeUndefined();
});

test("rules 87 and 90: a new member does not stop if it only has the log up to the cancellation of its first addition", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({
    policy: wire.policy,
    node: { tuning: { maxAppendBytes: 1 } },
  });
  const leader = await cluster.leader();
  await join(cluster, "n4");
  let receivedUpTo = 0;
  wire.fate = (message, _from, to) => {
    if (to !== "n4" || message.type !== "AppendEntries") return [0];
    return (message.entries.at(-1)?.index ?? 0) <= receivedUpTo ? [0] : [];
  };
  const first = watch(leader.changeMembers({ add: membersNamed("n4") }));
  await cluster.clock.until(() => namesIn(leader).includes("n4"));
  const { index } = await cluster.clock.settle(leader.cancelMemberChange());
  await cluster.clock.until(() => first.state === "failed");

  const second = watch(leader.changeMembers({ add: membersNamed("n4") }));
  await cluster.clock.until(() => namesIn(leader).includes("n4"));
  receivedUpTo = index;
  await cluster.clock.until(() => cluster.node("n4").status().lastIndex === index);
  wire.fate = (_, from, to) => ([from, to].includes("n4") ? [] : [0]);
  cluster.crash(leader.id);
  await cluster.clock.advance(10 * ELECTION_TIMEOUT_MS);
  expect(cluster.node("n4").failure).toBeUndefined();
  expect(second.state).not.toBe("done");

  wire.fate = () => [0];
  expect(await change(cluster, { add: membersNamed("n4") })).toEqual(["n1", "n2", "n3", "n4"]);
  await cluster.stop();
});

test("rule 85: a member whose addition was cancelled does not stop, and can be added again with its data", async () => {
  const wire = new Wire();
  wire.fate = (message, from) =>
    from === "n4" && message.type === "AppendEntriesResponse" && message.success ? [] : [0];
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await join(cluster, "n4");
  const n4 = cluster.node("n4");
  const first = watch(leader.changeMembers({ add: membersNamed("n4") }));
  await cluster.clock.until(() => namesIn(n4).includes("n4"));
  await cluster.clock.settle(leader.cancelMemberChange());
  await cluster.clock.until(() => first.state === "failed");
  wire.fate = () => [0];
  // Other changes replace the cancelled one in the log.
  await join(cluster, "n5");
  await change(cluster, { add: membersNamed("n5") });
  await cluster.clock.advance(10 * ELECTION_TIMEOUT_MS);
  expect(n4.failure).toBeUndefined();
  expect(n4.status().waitingFor).toBe("add n4 to the cluster");

  expect(await change(cluster, { add: membersNamed("n4") })).toHaveLength(5);
  await cluster.agreement();
  expect(n4.status().waitingFor).toBeUndefined();
  await cluster.stop();
});

test("rule 87: a member that was removed before it had any data stops, and can be added again with a new disk", async () => {
  const wire = new Wire();
  wire.fate = (message, _from, to) => (to === "n4" && message.type === "AppendEntries" ? [] : [0]);
  const cluster = await Cluster.start({ policy: wire.policy });
  await cluster.leader();
  await join(cluster, "n4");
  const add = membersNamed("n4").map((member) => ({ ...member, learner: true }));
  await change(cluster, { add });
  await change(cluster, { remove: ["n4"] });
  wire.fate = () => [0];
  await removed(cluster, "n4");
  await join(cluster, "n4");
  expect(await change(cluster, { add })).toEqual(["n1", "n2", "n3", "n4"]);
  await cluster.stop();
});
