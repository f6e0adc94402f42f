/**
 * The transitions between the roles of a server (figure 4; pre-candidate: thesis 9.6).
 * `role` changes only in this file.
 *
 * ```
 *   follower --timeout--> pre-candidate --pre-votes of a quorum--> candidate --votes of a quorum--> leader
 *      ^                       |                                      |                               |
 *      +-------- message from a leader, higher term, or no response from a quorum (CheckQuorum) ------+
 * ```
 */

import { assert } from "./assert.ts";
import { clusterTimeNow, firstClusterTime, keepLeaderTime } from "./cluster-time.ts";
import { isTermDurable, setTermAndVote } from "./durability.ts";
import { append, lastEntryId } from "./log.ts";
import { configurationsSince, membersOf } from "./membership.ts";
import { newProgress } from "./progress.ts";
import { draw, type Leadership, type RaftState } from "./state.ts";
import type { EntryId, NodeId, Term } from "./types.ts";

/** Maximum factor by which failed elections extend the election timeout. */
const MAX_BACKOFF = 8;

/** Factor that shortens the election timeout after a server has given up on its leader, so that a split vote costs little time. */
const FAST_FAILOVER_PART = 0.2;

/** Number of heartbeat intervals without a message after which a follower suspects its leader. */
export const OVERDUE_HEARTBEATS = 2;

/** Makes this server a follower in `term`, which must be the current term or a higher one (section 5.1). */
export function becomeFollower(state: RaftState, term: Term): void {
  if (term > state.currentTerm) {
    setTermAndVote(state, term, undefined);
    state.leader = undefined;
  }
  if (state.role !== "follower") {
    if (state.leader === state.options.id) state.leader = undefined;
    state.role = "follower";
    endLeadership(state);
    armElectionTimer(state);
    state.votes.clear();
  }
}

/**
 * Follows `leader`, which has sent a message in the current term, and restarts the election timer (section 5.2). `time` is the
 * leader's cluster time, if the message contains it.
 */
export function followLeader(state: RaftState, leader: NodeId, time = 0): void {
  assert(state.role !== "leader", "a term has at most one leader (Election Safety)", "any server");
  assert(
    state.leader === undefined || state.leader === leader,
    "a term has at most one leader (Election Safety)",
    "any server",
  );
  becomeFollower(state, state.currentTerm);
  state.leader = leader;
  state.leaderContact = state.now;
  state.lastLeader = leader;
  state.stickyUntil = Math.max(state.promisedUntil, state.now + state.options.electionTimeoutMs);
  state.fastFailoverUntil = -Infinity;
  state.earlyPreVote = undefined;
  state.elections = 0;
  keepLeaderTime(state, time);
  armElectionTimer(state);
  armSilenceTimer(state);
}

/** Restarts the timer that detects a silent leader. The timer stays off if the options allow no election before the election timeout. */
export function armSilenceTimer(state: RaftState): void {
  const { heartbeatIntervalMs, leaderGraceMs, electionTimeoutMs } = state.options;
  const isWatched = allowsFastFailover(state) && leaderGraceMs < electionTimeoutMs;
  state.silenceDeadline = isWatched
    ? state.now + OVERDUE_HEARTBEATS * heartbeatIntervalMs
    : Infinity;
}

/**
 * Whether the options allow an early election. It needs `preVote` and `checkQuorum`, because otherwise one broken link could depose a
 * leader.
 */
export function allowsFastFailover({ options }: RaftState): boolean {
  return options.preVote && options.checkQuorum;
}

/** Starts to collect pre-votes. The term and the vote do not change (thesis 9.6). */
export function becomePreCandidate(state: RaftState): void {
  assert(state.role !== "leader", "a leader does not start an election");
  state.role = "pre-candidate";
  state.leader = undefined;
  state.votes.clear();
  armElectionTimer(state);
}

/** Starts a new term with a vote for itself (section 5.2). This vote counts as soon as it is durable. */
export function becomeCandidate(state: RaftState): void {
  assert(state.role !== "leader", "a leader does not start an election");
  state.role = "candidate";
  state.leader = undefined;
  state.votes.clear();
  state.elections += 1;
  setTermAndVote(state, state.currentTerm + 1, state.options.id);
  armElectionTimer(state);
}

/**
 * Makes this server the leader and appends a no-op entry. Earlier entries are committed
 * together with it (section 5.4.2).
 */
export function becomeLeader(state: RaftState): void {
  assert(state.role === "candidate", "only a candidate becomes leader");
  assert(state.votedFor === state.options.id, "a leader has voted for itself");
  assert(isTermDurable(state), "a candidate's own vote is durable before it becomes leader");
  state.role = "leader";
  state.leader = state.options.id;
  state.electionDeadline = Infinity;
  state.fastFailoverUntil = -Infinity;
  state.elections = 0;
  state.leadership = newLeadership(state);
  append(state.log, {
    kind: "no-op",
    ...nextEntryId(state),
    time: clusterTimeNow(state, state.leadership),
    encoded: undefined,
  });
}

/** Starts the election timer with a new random timeout between one and two times the minimum (section 5.2), times `factor`. */
export function armElectionTimer(state: RaftState, factor = 1): void {
  const part = isInFastFailover(state) ? FAST_FAILOVER_PART : 1;
  const timeoutMs = state.options.electionTimeoutMs * part * backoffOf(state) * factor;
  setElectionDeadline(state, state.now + timeoutMs * (1 + draw(state)));
}

/**
 * Sets the election timer to `deadline`, or to the end of this server's promise not to vote if that is later. A candidate would break the
 * promise by voting for itself.
 */
export function setElectionDeadline(state: RaftState, deadline: number): void {
  state.electionDeadline = Math.max(deadline, state.promisedUntil);
}

/** Whether this server has recently given up on its leader, and knows no other one yet. */
export function isInFastFailover({ now, fastFailoverUntil }: RaftState): boolean {
  return now <= fastFailoverUntil;
}

/**
 * Returns the factor for the election timeout. It doubles with each election that has failed, because on overloaded hosts the
 * votes may take longer than the timeout (section 5.6). Voters wait longer, too: otherwise they would interrupt the candidate.
 * A pre-candidate needs no more time, because it also counts the responses to its earlier requests.
 */
function backoffOf({ role, elections }: RaftState): number {
  return role === "pre-candidate" ? 1 : Math.min(MAX_BACKOFF, 2 ** Math.max(0, elections - 1));
}

/** Returns the term and the index of the next entry that this leader appends. */
export function nextEntryId(state: RaftState): EntryId {
  return { term: state.currentTerm, index: state.log.lastIndex + 1 };
}

function newLeadership(state: RaftState): Leadership {
  const { options, now, log } = state;
  const last = lastEntryId(log).index;
  // This includes members that a change has removed, but that may not know it yet. `forgetRemoved` drops them.
  const others = configurationsSince(state.configurations, state.commitIndex)
    .flatMap(({ configuration }) => membersOf(configuration))
    .filter(({ id }) => id !== options.id);
  return {
    firstIndex: last + 1,
    clusterTimeAtStart: firstClusterTime(state),
    startedAt: now,
    progress: new Map(others.map(({ id }) => [id, newProgress(id, last)])),
    // Due immediately, so that all members learn about the new leader.
    heartbeatDeadline: now,
    newsDeadline: Infinity,
    quorumCheckDeadline: now + options.electionTimeoutMs,
    checkedApplied: state.lastApplied,
    idleApplyChecks: 0,
    isCrowded: false,
    round: 0,
    roundWanted: false,
    leaderLeaseWantedUntil: -Infinity,
    holders: new Map(),
    grantedUntil: -Infinity,
    noGrantsUntil: -Infinity,
    reads: [],
    transfer: undefined,
    hasAskedTarget: false,
    uncommittedBytes: 0,
    catchUp: undefined,
  };
}

/**
 * Drops the leader's state and refuses this server's waiting reads. Followers refuse their own reads when they notice the new term or get
 * no answer. The driver keeps track of proposed commands.
 */
function endLeadership(state: RaftState): void {
  for (const read of state.leadership?.reads ?? []) {
    if (read.peer !== undefined) continue;
    state.outbox.reads.push({ batch: read.batch, index: undefined, refusal: "not leader" });
  }
  state.leadership = undefined;
}
