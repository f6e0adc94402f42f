/** The status of a core as plain data, for monitoring. */

import { obstacleOf, type Obstacle } from "./change.ts";
import { isStalled } from "./health.ts";
import type { Progress } from "./progress.ts";
import { configurationOf, type RaftState } from "./state.ts";
import type { Configuration, LogIndex, NodeId, Role, Term } from "./types.ts";

/** The state of replication from the leader to one other member. */
export interface PeerStatus {
  readonly id: NodeId;
  /**
   * `probe`: the leader looks for the last entry that both logs contain. `replicate`: it sends entries without waiting
   * for each response. `snapshot`: it sends a snapshot.
   */
  readonly mode: "probe" | "replicate" | "snapshot";
  /** The member's log is known to match the leader's log up to here. */
  readonly matchIndex: LogIndex;
  /** The next entry that the leader will send. */
  readonly nextIndex: LogIndex;
  /** Whether the member has responded since the leader's last quorum check (thesis 6.2). */
  readonly active: boolean;
  /** Whether the member responds, but has made no progress for three election timeouts: entries do not reach it, or its disk hangs. */
  readonly stalled: boolean;
  /** Number of entries that the leader has and the member is not known to have. */
  readonly entriesBehind: number;
  /** Time since the member's last response in milliseconds; `undefined` if none has arrived since the election. */
  readonly lastContactMs: number | undefined;
}

/** The status of a core at one moment. An index is 0 if there is no such entry yet. */
export interface RaftStatus {
  readonly id: NodeId;
  readonly role: Role;
  readonly currentTerm: Term;
  /** The candidate that got this server's vote in `currentTerm`. */
  readonly votedFor: NodeId | undefined;
  /** The leader of `currentTerm`; `undefined` while it is unknown. */
  readonly leader: NodeId | undefined;
  /** The last entry that is known to be committed. */
  readonly commitIndex: LogIndex;
  /** The last entry that the state machine has applied. */
  readonly lastApplied: LogIndex;
  /** The last entry of the log. It may not be on disk yet. */
  readonly lastIndex: LogIndex;
  /** The last entry that is on this server's disk. */
  readonly durableIndex: LogIndex;
  /** The first entry that has not been compacted. */
  readonly firstIndex: LogIndex;
  /** The last entry that the snapshot includes. */
  readonly snapshotIndex: LogIndex;
  /** The last configuration in the log, committed or not (section 6). */
  readonly configuration: Configuration;
  /**
   * The reason why the membership change in progress is waiting. `undefined` if no change is waiting, or if this server is not the leader.
   */
  readonly waitsFor: Obstacle | undefined;
  /** All other members; empty if this server is not the leader. */
  readonly peers: readonly PeerStatus[];
}

export function statusOf(state: RaftState): RaftStatus {
  const { log, options } = state;
  return {
    id: options.id,
    role: state.role,
    currentTerm: state.currentTerm,
    votedFor: state.votedFor,
    leader: state.leader,
    commitIndex: state.commitIndex,
    lastApplied: state.lastApplied,
    lastIndex: log.lastIndex,
    durableIndex: log.durableIndex,
    firstIndex: log.compacted.index + 1,
    snapshotIndex: state.snapshot.lastIncluded.index,
    configuration: configurationOf(state),
    waitsFor: obstacleOf(state),
    peers: [...(state.leadership?.progress.values() ?? [])].map((peer) =>
      peerStatusOf(state, peer),
    ),
  };
}

function peerStatusOf(state: RaftState, progress: Progress): PeerStatus {
  const { log, now } = state;
  const { id, mode, matchIndex, nextIndex, active, heardAt } = progress;
  const entriesBehind = log.lastIndex - matchIndex;
  const lastContactMs = heardAt === -Infinity ? undefined : now - heardAt;
  const stalled = isStalled(state, progress);
  return { id, mode, matchIndex, nextIndex, active, stalled, entriesBehind, lastContactMs };
}
