/**
 * Leader election (sections 5.2 and 5.4.1) with PreVote (thesis 9.6). A server that has recently heard from a leader
 * does not vote: this is called stickiness (thesis 4.2.3).
 *
 * A follower starts a fast failover (an early election) if its leader is gone or silent: it stops being sticky, and asks for pre-votes within
 * milliseconds. The leader may be alive, so the follower still needs the pre-votes of a majority, and keeps its promise (`lease.ts`).
 */

import { assert } from "./assert.ts";
import { isTermDurable, oldestWriteMs, send, sendAfterVote, setTermAndVote } from "./durability.ts";
import { append, isUpToDate, lastEntryId, termAt } from "./log.ts";
import { configurationsSince, has, isElectable, isVoter, membersOf } from "./membership.ts";
import type { PreVote, PreVoteResponse, RequestVote, RequestVoteResponse } from "./message.ts";
import { hasQuorum } from "./quorum.ts";
import type { Input } from "./ready.ts";
import {
  armElectionTimer,
  armSilenceTimer,
  becomeCandidate,
  becomeFollower,
  becomeLeader,
  becomePreCandidate,
  isInFastFailover,
  allowsFastFailover,
  OVERDUE_HEARTBEATS,
  setElectionDeadline,
} from "./role.ts";
import { configurationOf, headerTo, type RaftState } from "./state.ts";
import type { EntryId, NodeId } from "./types.ts";

/** Delay between the early elections of two voters that have given up on their leader, as a fraction of the minimum election timeout. */
const RANK_PART = 0.05;

/**
 * Minimum time that a leader must be silent before its followers start an early election, as a fraction of the minimum election timeout.
 */
const SILENCE_PART = 0.3;

/** Factor for the timeout of a candidate that yields. With equal backoff, its shortest timeout is then its rival's longest. */
const YIELD_FACTOR = 2;

/** Half-life in milliseconds with which a follower forgets a past pause of a leader. */
const SILENCE_HALF_LIFE_MS = 120_000;

/**
 * Starts the election timer. The timer expires at once if no other server can lead. For that, this server must have voted for itself in its
 * term, and must be the only voter of the committed configuration and of all later ones.
 */
export function onStart(state: RaftState): void {
  const { commitIndex, configurations, options, votedFor } = state;
  const isAlone = configurationsSince(configurations, commitIndex).every(
    ({ configuration: { voters, votersOutgoing } }) =>
      voters.length === 1 && votersOutgoing.length === 0 && has(voters, options.id),
  );
  armElectionTimer(state);
  if (isAlone && votedFor === options.id) state.electionDeadline = state.now;
}

/**
 * Appends the first configuration of a new cluster. Its first voter starts an election at once: no leader can exist yet,
 * so there is no PreVote. The vote requests wait until the configuration is on disk, like the vote itself.
 */
export function onBootstrap(
  state: RaftState,
  { configuration }: Input & { type: "bootstrap" },
): void {
  assert(state.log.lastIndex === 0, "a server bootstraps a cluster only if its log is empty");
  assert(!mayVote(state), "a server bootstraps a cluster only if it belongs to none");
  becomeFollower(state, Math.max(state.currentTerm, 1));
  const id = { term: 1, index: 1 };
  append(state.log, { kind: "configuration", ...id, time: 0, configuration, encoded: undefined });
  state.configurations = [...state.configurations, { index: id.index, configuration }];
  if (configuration.voters[0]?.id === state.options.id) campaign(state, false);
}

/** The election timer has expired. Starts an election if this server may become leader (section 5.2). */
export function onElectionTimeout(state: RaftState): void {
  assert(state.role !== "leader", "a leader has no election timeout");
  if (!mayCampaign(state)) {
    armElectionTimer(state);
  } else if (state.options.preVote) {
    preCampaign(state);
  } else {
    campaign(state, false);
  }
}

/**
 * Handles a report that `peer` has stopped. If `peer` is this follower's leader, the follower starts an early election as soon as
 * `leaderGraceMs` have passed since the leader's last message.
 */
export function onPeerGone(state: RaftState, peer: NodeId): void {
  const isLeader = state.role === "follower" && peer === state.leader && allowsFastFailover(state);
  // The time that a process needs to restart says nothing about its pauses.
  if (isLeader || peer === state.suspect?.id) state.suspect = { id: peer, since: -Infinity };
  if (!isLeader) return;
  state.silenceDeadline = state.leaderContact + state.options.leaderGraceMs;
  checkSilence(state);
}

/**
 * Checks in two steps whether the leader is silent. When heartbeats are overdue, marks the leader as suspect and waits again. If the leader
 * stays silent, starts an early election. The second wait keeps a follower from mistaking a pause of its own process for a silent leader.
 */
export function checkSilence(state: RaftState): void {
  const { leader, now, options } = state;
  if (leader === undefined || now < state.silenceDeadline) return;
  if (state.suspect?.id === leader) return startFastFailover(state, leader);

  const overdueMs = OVERDUE_HEARTBEATS * options.heartbeatIntervalMs;
  const limitMs = Math.max(
    overdueMs + options.heartbeatIntervalMs,
    SILENCE_PART * options.electionTimeoutMs,
    options.leaderGraceMs,
    2 * recentSilenceMs(state),
  );
  state.suspect = { id: leader, since: now - overdueMs };
  state.silenceDeadline =
    limitMs < options.electionTimeoutMs ? state.suspect.since + limitMs : Infinity;
}

/** Whether this follower should tolerate its leader's silence, because a large state may be blocking the leader. */
export function excusesLeader({
  leader,
  suspect,
  now,
  leaderContact,
  graceMs,
}: RaftState): boolean {
  const isGone = leader === undefined || (suspect?.id === leader && suspect.since === -Infinity);
  return !isGone && now < leaderContact + graceMs;
}

/** Records that a message, or part of a message, has arrived from `peer`. If `peer` is the suspected leader, clears the suspicion. */
export function onSignOfLife(state: RaftState, peer: NodeId): void {
  const { suspect, now } = state;
  if (peer === state.leader) armSilenceTimer(state);
  if (peer !== suspect?.id) return;
  state.suspect = undefined;
  onLeaderPaused(state, now - suspect.since);
}

/**
 * Records that a leader has paused for `ms`, so that this server waits longer before it gives up on a silent leader. Ignores a pause that
 * is longer than any election timeout.
 */
export function onLeaderPaused(state: RaftState, ms: number): void {
  const { heartbeatIntervalMs, electionTimeoutMs } = state.options;
  if (ms < OVERDUE_HEARTBEATS * heartbeatIntervalMs || ms >= 2 * electionTimeoutMs) return;
  if (ms > recentSilenceMs(state)) state.longestSilence = { ms, at: state.now };
}

function recentSilenceMs({ longestSilence: { ms, at }, now }: RaftState): number {
  return ms * 0.5 ** ((now - at) / SILENCE_HALF_LIFE_MS);
}

/** Gives up on the leader `peer` and schedules an early election. The voters start their elections one after the other, ordered by id. */
function startFastFailover(state: RaftState, peer: NodeId): void {
  const { options, earlyPreVote } = state;
  const freeAt = Math.max(state.now, state.promisedUntil);
  const rank = otherVoters(state).filter((id) => id !== peer && id < options.id).length;
  state.leader = undefined;
  state.stickyUntil = state.promisedUntil;
  state.fastFailoverUntil = freeAt + options.electionTimeoutMs;
  setElectionDeadline(state, freeAt + rank * RANK_PART * options.electionTimeoutMs);
  // Answer the PreVote that was refused earlier. Its sender gave up on the leader a moment sooner, and still waits for a majority.
  if (earlyPreVote !== undefined) onPreVote(state, earlyPreVote);
}

/** Starts an election: a new term, a vote for itself and, as soon as both are durable, vote requests (section 5.2). */
export function campaign(state: RaftState, leadershipTransfer: boolean): void {
  becomeCandidate(state);
  for (const to of otherVoters(state)) {
    sendAfterVote(state, {
      type: "RequestVote",
      ...headerTo(state, to),
      lastLog: lastEntryId(state.log),
      leadershipTransfer,
    });
  }
}

/**
 * Whether this server may start an election: it is an electable voter, its disk responds,
 * and no snapshot is being installed.
 */
export function mayCampaign(state: RaftState): boolean {
  const { configurations, commitIndex, options, snapshot, log } = state;
  return (
    isElectable(configurations, commitIndex, options.id) &&
    snapshot.lastIncluded.index <= log.durableIndex &&
    oldestWriteMs(state) < options.electionTimeoutMs
  );
}

/**
 * Counts the candidate's own vote if it is durable. If it counted earlier, the server could win a term, crash, and win
 * the same term again with another log.
 */
export function onVoteDurable(state: RaftState): void {
  if (state.role !== "candidate" || !isTermDurable(state)) return;
  state.votes.add(state.options.id);
  leadIfElected(state);
}

/**
 * Answers a PreVote as if it were a RequestVote, but does not change the term or the vote (thesis 9.6). The election timer changes only if
 * this server has given up on its leader. The server then campaigns at once if it is the better candidate, and otherwise yields to the
 * sender.
 */
export function onPreVote(state: RaftState, message: PreVote): void {
  const isExcused = message.from !== state.leader && excusesLeader(state);
  const hasLeader = isExcused || isSticky(state, message.from);
  if (hasLeader && state.role === "follower") state.earlyPreVote = message;
  const isOpen = mayVote(state) && message.term > state.currentTerm && !hasLeader;
  const isRace = isOpen && isInFastFailover(state) && state.role !== "candidate";
  const goesFirst = isRace && isBetterCandidate(state, message);
  const voteGranted = isOpen && !goesFirst && isUpToDate(message.lastLog, requiredEntry(state));
  if (goesFirst) {
    setElectionDeadline(state, state.now);
  } else if (isRace && voteGranted) {
    becomeFollower(state, state.currentTerm);
    armElectionTimer(state);
  }
  sendAfterVote(state, {
    type: "PreVoteResponse",
    ...headerTo(state, message.from),
    term: voteGranted ? message.term : state.currentTerm,
    voteGranted,
  });
}

/**
 * Whether this server should campaign instead of the sender of a PreVote. The more up-to-date log wins. If the logs are equal and both
 * servers are pre-candidates, the lower id wins. Two pre-candidates that granted each other's requests would split the vote.
 */
function isBetterCandidate(state: RaftState, { from, lastLog }: PreVote): boolean {
  const own = lastEntryId(state.log);
  if (!mayCampaign(state) || !isUpToDate(own, lastLog)) return false;
  return !isUpToDate(lastLog, own) || (state.role === "pre-candidate" && state.options.id < from);
}

export function onPreVoteResponse(state: RaftState, message: PreVoteResponse): void {
  if (state.role !== "pre-candidate") return;
  if (!message.voteGranted || message.term !== state.currentTerm + 1) return;

  state.votes.add(message.from);
  campaignIfPreVoted(state);
}

/**
 * Answers a RequestVote. A voter votes for one candidate per term, whose log must be up-to-date (figure 2). The term does
 * not matter for stickiness: this server may have learned the new term from another message.
 */
export function onRequestVote(state: RaftState, message: RequestVote): void {
  assert(message.term === state.currentTerm, "the message has the current term");
  const isFree =
    state.votedFor === undefined && (message.leadershipTransfer || !isSticky(state, message.from));
  const voteGranted =
    mayVote(state) &&
    (isFree || state.votedFor === message.from) &&
    isUpToDate(message.lastLog, requiredEntry(state));
  if (voteGranted) {
    if (isFree) state.elections += 1;
    becomeFollower(state, state.currentTerm);
    setTermAndVote(state, state.currentTerm, message.from);
    armElectionTimer(state);
  } else if (shouldYield(state, message)) armElectionTimer(state, YIELD_FACTOR);
  const header = headerTo(state, message.from);
  sendAfterVote(state, { type: "RequestVoteResponse", ...header, voteGranted });
}

/**
 * Whether this candidate should let a rival campaign first. It does so if the rival's log is up-to-date, but the rival is no voter in this
 * server's configuration. Such a rival gets no vote requests from this server, so this server could stay a moment ahead and spoil each of its
 * elections. PreVote makes this unnecessary, because a server that cannot win then does not raise the term.
 */
function shouldYield(state: RaftState, { from, lastLog }: RequestVote): boolean {
  if (state.role !== "candidate" || state.options.preVote) return false;
  return !isVoter(configurationOf(state), from) && isUpToDate(lastLog, lastEntryId(state.log));
}

export function onRequestVoteResponse(state: RaftState, message: RequestVoteResponse): void {
  assert(message.term === state.currentTerm, "the message has the current term");
  if (state.role !== "candidate" || !message.voteGranted) return;

  state.votes.add(message.from);
  leadIfElected(state);
}

/**
 * Whether to refuse a vote because a leader exists (thesis 4.2.3). That is the case if this server leads, or has heard from a leader within
 * the minimum election timeout. A new term or a restart does not shorten that time. A fast failover shortens it only if no leader lease relies on it. A
 * request from the last leader is not refused, because a leader that asks for votes has stepped down. Without CheckQuorum, only a promise
 * from before a restart counts.
 */
export function isSticky(state: RaftState, candidate: NodeId): boolean {
  const { checkQuorum } = state.options;
  if (state.role === "leader") return checkQuorum;
  const until = checkQuorum ? state.stickyUntil : state.promisedUntil;
  return candidate !== state.lastLeader && state.now < until;
}

/**
 * Returns the entry that a candidate's log must match or exceed to get this server's vote. That is the last one (section 5.4.1). But a
 * server that is not electable requires only its committed entries. Otherwise it could block the only possible candidate forever, if that
 * candidate's joint configuration needs its vote.
 *
 * This is safe. Its acknowledgement of a later entry counts only in a joint configuration that follows the entry, so a majority of the old
 * voters has the entry, too. A candidate without the entry also lacks that configuration, and needs a majority of the old voters.
 */
function requiredEntry({ configurations, commitIndex, options, log }: RaftState): EntryId {
  if (isElectable(configurations, commitIndex, options.id)) return lastEntryId(log);
  const term = termAt(log, commitIndex);
  assert(term !== undefined, "the term of the last committed entry is known");
  return { term, index: commitIndex };
}

/** Whether this server belongs to a cluster. A server with an empty disk must not help to elect a leader. */
function mayVote(state: RaftState): boolean {
  return configurationOf(state).voters.length > 0;
}

function preCampaign(state: RaftState): void {
  becomePreCandidate(state);
  const lastLog = lastEntryId(state.log);
  for (const to of otherVoters(state)) {
    send(state, { type: "PreVote", ...headerTo(state, to), term: state.currentTerm + 1, lastLog });
  }
  state.votes.add(state.options.id);
  campaignIfPreVoted(state);
}

function campaignIfPreVoted(state: RaftState): void {
  if (hasQuorum(configurationOf(state), (id) => state.votes.has(id))) campaign(state, false);
}

function leadIfElected(state: RaftState): void {
  if (!state.votes.has(state.options.id)) return;
  if (hasQuorum(configurationOf(state), (id) => state.votes.has(id))) becomeLeader(state);
}

/**
 * Returns the other voters. A voter may not have received its configuration yet, but
 * answers vote requests all the same.
 */
function otherVoters(state: RaftState): NodeId[] {
  const configuration = configurationOf(state);
  return membersOf(configuration)
    .map(({ id }) => id)
    .filter((id) => id !== state.options.id && isVoter(configuration, id));
}
