/** The status of a node, with the names of members instead of their ids in the core. */

import { nameOf } from "../core/founding.ts";
import { has, isVoter } from "../core/membership.ts";
import { configurationOf } from "../core/state.ts";
import type { RaftState } from "../core/state.ts";
import type { RaftStatus } from "../core/status.ts";
import type { LeaderHint } from "../errors.ts";
import type { MemberStatus } from "../interfaces/members.ts";
import type { DiskUsage, SpaceLevel } from "../interfaces/storage.ts";
import type { Driver } from "./driver.ts";
import { whyNoLeader } from "./health.ts";
import { describeObstacle } from "./members/members.ts";
import type { Settings } from "./options.ts";

/** Result of `RaftNode.status`. */
export interface NodeStatus extends Omit<RaftStatus, "configuration" | "waitsFor"> {
  readonly clusterId: string;
  /** Random id of the cluster, or `""` if this member has none yet. Another cluster of the same name has another one. */
  readonly clusterUid: string;
  /** Name of the state machine. */
  readonly stateMachine: string;
  /** Address of this member. */
  readonly address: string;
  /** The members of the cluster; empty if this member has no cluster yet. */
  readonly members: readonly MemberStatus[];
  /**
   * Explains to an operator why this member is not admitted to the cluster or has just stepped down, or on the leader, why a change of the members does not
   * go on. Otherwise `undefined`.
   */
  readonly waitingFor: string | undefined;
  /** The leader and its address, if known. A leader names itself. */
  readonly leaderHint: LeaderHint | undefined;
  /** The space on the disk a few seconds ago. `undefined` if the storage does not measure it. */
  readonly disk: DiskUsage | undefined;
  /** The level of the space on the disk. `undefined` if the storage does not measure it. */
  readonly space: SpaceLevel | undefined;
}

export function statusOf(
  driver: Pick<
    Driver<never, never, never>,
    "raft" | "space" | "members" | "leaderHint" | "waitingFor"
  >,
  {
    address,
    clusterId,
    name,
    stateMachineName,
    storage,
  }: Pick<Settings, "address" | "clusterId" | "name" | "stateMachineName" | "storage">,
): NodeStatus {
  const { configuration, votedFor, leader, peers, waitsFor, ...status } = driver.raft.status();
  return {
    ...status,
    id: name,
    votedFor: votedFor && nameOf(votedFor),
    leader: leader && nameOf(leader),
    peers: peers.map((peer) => ({ ...peer, id: nameOf(peer.id) })),
    clusterId,
    clusterUid: configuration.clusterUid,
    stateMachine: stateMachineName,
    address,
    members: driver.members.list(configuration, peers, (id) => driver.space.levelOf(id)),
    waitingFor:
      driver.waitingFor ??
      whyNoLeader(driver.raft.state) ??
      (waitsFor && describeObstacle(waitsFor)) ??
      (isOutside(driver.raft.state) ? `add ${name} to the cluster` : undefined),
    leaderHint: driver.leaderHint,
    disk: storage.diskUsage,
    space: storage.diskUsage && driver.space.level,
  };
}

/**
 * Whether a member has data of the cluster, but does not belong to it, because its addition was cancelled or overwritten. Its
 * own log may still say that it is being added. While a leader sends messages, the member may only have an old part of the log.
 */
function isOutside(state: Readonly<RaftState>): boolean {
  const { log, options, now, leaderContact } = state;
  const configuration = configurationOf(state);
  const isListed = isVoter(configuration, options.id) || has(configuration.learners, options.id);
  return log.lastIndex > 0 && !isListed && now - leaderContact >= options.electionTimeoutMs;
}
