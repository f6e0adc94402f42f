/** Which peers a member accepts. */

import { expect, test } from "vitest";
import type { LoggedConfiguration } from "../../../src/core/types.ts";
import type { PeerIdentity } from "../../../src/raft/interfaces/transport.ts";
import { refusalOf } from "../../../src/raft/cluster/peer-addresses.ts";

const SELF = { name: "a", nodeId: "a/1", address: "a:1", stateMachine: "counter" };

/** A configuration of cluster `u` in which each letter is a voter. */
function at(index: number, letters: string): LoggedConfiguration {
  const voters = letters.split("").map((name) => ({ id: `${name}/1`, address: `${name}:1` }));
  return {
    index,
    configuration: { clusterUid: "u", voters, votersOutgoing: [], learners: [] },
  };
}

function peer(changes: Partial<PeerIdentity> = {}): PeerIdentity {
  return {
    name: "b",
    nodeId: "b/1",
    clusterUid: "u",
    address: "b:1",
    formatVersion: 1,
    stateMachine: "counter",
    ...changes,
  };
}

function codeOf(
  configurations: readonly LoggedConfiguration[],
  commitIndex: number,
  who: PeerIdentity,
): string | undefined {
  return refusalOf({ configurations, commitIndex }, SELF, who)?.code;
}

test("rule 78: a member accepts every peer of its cluster, also unknown ones, and peers without a cluster", () => {
  const own = [at(1, "ac")];
  expect(codeOf(own, 1, peer())).toBeUndefined();
  expect(codeOf(own, 1, peer({ clusterUid: "" }))).toBeUndefined();
  expect(codeOf(own, 1, peer({ clusterUid: "v" }))).toBe("RAFT_WRONG_CLUSTER");
});

test("a member refuses another one of its name, unless one of their disks replaces the other", () => {
  const [copy, blank] = [peer({ name: "a", nodeId: "a/1" }), { clusterUid: "" }];
  const other = peer({ name: "a", nodeId: "a/2" });
  expect(codeOf([at(1, "ac")], 1, copy)).toBe("RAFT_WRONG_NODE");
  expect(codeOf([at(1, "ac")], 1, { ...other, ...blank })).toBe("RAFT_WRONG_NODE");
  expect(codeOf([at(1, "ac")], 1, other)).toBeUndefined();
  const { index, configuration } = at(2, "ac");
  const learners = [{ id: "a/2", address: "a:2" }];
  const replacing = [{ index, configuration: { ...configuration, learners } }];
  expect(codeOf(replacing, 2, { ...other, ...blank })).toBeUndefined();
});

test("rule 78: a member without a cluster accepts peers of every cluster", () => {
  const { configuration } = at(0, "");
  const blank = [{ index: 0, configuration: { ...configuration, clusterUid: "", voters: [] } }];
  expect(codeOf(blank, 0, peer())).toBeUndefined();
  expect(codeOf(blank, 0, peer({ clusterUid: "v" }))).toBeUndefined();
});

test("only a committed removal of a peer's disk is a reason to refuse the peer", () => {
  const { index, configuration } = at(5, "a");
  const removed = [at(1, "ab"), { index, configuration: { ...configuration, removed: ["b/1"] } }];
  expect(codeOf(removed, 5, peer())).toBe("RAFT_REMOVED");
  expect(codeOf(removed, 4, peer())).toBeUndefined();
  // A new disk under the old name is another member.
  expect(codeOf(removed, 5, peer({ nodeId: "b/2" }))).toBeUndefined();
  // The peer may be added later.
  expect(codeOf([at(1, "ab"), at(5, "a")], 5, peer())).toBeUndefined();
});
