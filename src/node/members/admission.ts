/** Decides which peers a member refuses, and returns the facts on which the peers decide the same. */

import { activeConfiguration, has, isRemoved, membersOf } from "../../core/membership.ts";
import type { RaftState } from "../../core/state.ts";
import type { PeerIdentity, PeerRefusal } from "../../interfaces/transport.ts";
import type { Settings } from "../options.ts";

/** Returns the cluster that the member belongs to according to its disk, or `""` if there is none. */
export function clusterUidOf({ configurations, log }: Readonly<RaftState>): string {
  return log.durableIndex > 0 ? activeConfiguration(configurations).clusterUid : "";
}

/** Returns the introduction of a member for its peers. */
export function introductionOf(
  state: Readonly<RaftState>,
  {
    name,
    address,
    raft,
    formatVersion,
    stateMachineName,
  }: Pick<Settings, "name" | "address" | "raft" | "formatVersion" | "stateMachineName">,
): PeerIdentity {
  return {
    name,
    nodeId: raft.id,
    clusterUid: clusterUidOf(state),
    address,
    formatVersion,
    stateMachine: stateMachineName,
  };
}

/** Returns the reason why two members cannot belong to one cluster, if they have different state machines. */
export function otherStateMachine(
  self: Pick<PeerIdentity, "name" | "address" | "stateMachine">,
  { name, address, stateMachine = self.stateMachine }: PeerIdentity,
): PeerRefusal | undefined {
  if (stateMachine === self.stateMachine) return undefined;
  const reason =
    `${self.name} at ${self.address} runs the state machine "${self.stateMachine}", but ${name} at ${address} runs ` +
    `"${stateMachine}": correct the address or the program of one of them`;
  return { code: "RAFT_WRONG_STATE_MACHINE", reason };
}

/**
 * Returns the reason why the member `self` refuses a peer, or `undefined` if it accepts the peer. It accepts all peers of its
 * cluster, even unknown ones, because its own configuration may be old. It also accepts members without a cluster, which
 * ask whether there is one. A member without a cluster accepts all peers with its state machine, because any of them may admit it.
 */
export function refusalOf(
  { configurations, commitIndex }: Pick<RaftState, "configurations" | "commitIndex">,
  self: Pick<PeerIdentity, "name" | "nodeId" | "address" | "stateMachine">,
  peer: PeerIdentity,
): PeerRefusal | undefined {
  const mismatch = otherStateMachine(self, peer);
  if (mismatch !== undefined) return mismatch;
  const isKnown = configurations.some(({ configuration }) =>
    has(membersOf(configuration), peer.nodeId),
  );
  // While one disk replaces the other, both members have the same name.
  const isOtherDisk = peer.nodeId !== self.nodeId && (peer.clusterUid !== "" || isKnown);
  if (peer.name === self.name && !isOtherDisk) {
    const reason = `the members at ${self.address} and ${peer.address} are both called ${self.name}`;
    return { code: "RAFT_WRONG_NODE", reason };
  }
  const { clusterUid } = activeConfiguration(configurations);
  if (clusterUid === "") return undefined;
  if (peer.clusterUid !== "" && peer.clusterUid !== clusterUid) {
    const reason =
      `${self.name} at ${self.address} and ${peer.name} at ${peer.address} belong to different clusters ` +
      `(${clusterUid} and ${peer.clusterUid}): correct the address or the data folder of one of them`;
    return { code: "RAFT_WRONG_CLUSTER", reason };
  }
  if (!isRemoved(configurations, commitIndex, peer.nodeId)) return undefined;
  return { code: "RAFT_REMOVED", reason: `${peer.name} was removed from the cluster` };
}
