/**
 * Leader election (sections 5.2 and 5.4.1) with PreVote (thesis 9.6). A server that has recently heard from a leader
 * does not vote: this is called stickiness (thesis 4.2.3).
 *
 * A follower hurries if its leader is gone or silent: it stops being sticky, and asks for pre-votes within milliseconds. The
 * leader may be alive, so a hurrying server still needs the pre-votes of a majority, and keeps its promise (`lease.ts`).
 */

import { assert } from "./assert.ts";
import { isTermDurable, oldestWriteMs, send, sendAfterVote, setTermAndVote } from "./durability.ts";
import { append, isUpToDate, lastEntryId } from "./log.ts";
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
  isHurrying,
  mayHurry,
  OVERDUE_HEARTBEATS,
  setElectionDeadline,
} from "./role.ts";
import { configurationOf, headerTo } from "./state.ts";
import type { RaftState } from "./state.ts";
import type { NodeId } from "./types.ts";

/** Time between the starts of two hurrying voters, as a part of the minimum election timeout. */
const RANK_PART = 0.05;

/** Minimum silence of a leader after which its followers hurry, as a part of the minimum election timeout. */
const SILENCE_PART = 0.3;

/** Time in milliseconds after which a past silence counts half. */
const SILENCE_HALF_LIFE_MS = 120_000;

/**
 * Starts the election timer. It expires at once if no other server can lead: this one is the only voter of the committed
 * configuration and of all later ones, and has not voted for another server in its term.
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
export function onFound(state: RaftState, { configuration }: Input & { type: "found" }): void {
  assert(state.log.lastIndex === 0, "a server founds a cluster only if its log is empty");
  assert(!mayVote(state), "a server founds a cluster only if it belongs to none");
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

/** Hurries if `peer` is the leader of this follower: at once, or when `leaderGraceMs` have passed since its last message. */
export function onPeerGone(state: RaftState, peer: NodeId): void {
  const isLeader = state.role === "follower" && peer === state.leader && mayHurry(state);
  // The time that a process needs to restart says nothing about its pauses.
  if (isLeader || peer === state.suspect?.id) state.suspect = { id: peer, since: -Infinity };
  if (!isLeader) return;
  state.silenceDeadline = state.leaderContact + state.options.leaderGraceMs;
  checkSilence(state);
}

/**
 * Suspects a leader whose heartbeats are overdue, and hurries if it stays silent. The second wait begins only now, so a follower does
 * not take a pause of its own process for the silence of its leader.
 */
export function checkSilence(state: RaftState): void {
  const { leader, now, options } = state;
  if (leader === undefined || now < state.silenceDeadline) return;
  if (state.suspect?.id === leader) return hurry(state, leader);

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

/** Notes a message of `peer`, or a part of one. If it is the suspect, it has only paused. */
export function onSignOfLife(state: RaftState, peer: NodeId): void {
  const { suspect, now } = state;
  if (peer === state.leader) armSilenceTimer(state);
  if (peer !== suspect?.id) return;
  state.suspect = undefined;
  onLeaderPaused(state, now - suspect.since);
}

/** Makes this server more patient, because a leader was silent for `ms`. That is of no use if no election timeout outlasts the pause. */
export function onLeaderPaused(state: RaftState, ms: number): void {
  const { heartbeatIntervalMs, electionTimeoutMs } = state.options;
  if (ms < OVERDUE_HEARTBEATS * heartbeatIntervalMs || ms >= 2 * electionTimeoutMs) return;
  if (ms > recentSilenceMs(state)) state.longestSilence = { ms, at: state.now };
}

function recentSilenceMs({ longestSilence: { ms, at }, now }: RaftState): number {
  return ms * 0.5 ** ((now - at) / SILENCE_HALF_LIFE_MS);
}

/** Gives up on the leader `peer`. The voters start one after the other, in the order of their ids. */
function hurry(state: RaftState, peer: NodeId): void {
  const { options, earlyPreVote } = state;
  const freeAt = Math.max(state.now, state.promisedUntil);
  const rank = otherVoters(state).filter((id) => id !== peer && id < options.id).length;
  state.leader = undefined;
  state.stickyUntil = state.promisedUntil;
  state.hurriesUntil = freeAt + options.electionTimeoutMs;
  setElectionDeadline(state, freeAt + rank * RANK_PART * options.electionTimeoutMs);
  // Its sender gave up a moment earlier, and still waits for a majority.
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
 * Answers a PreVote as if it were a RequestVote, but does not change the term or the vote (thesis 9.6). Only a server that hurries
 * changes its election timer: it starts at once if it is the better candidate, and otherwise leaves the election to the sender.
 */
export function onPreVote(state: RaftState, message: PreVote): void {
  const hasLeader = isSticky(state, message.from);
  if (hasLeader && state.role === "follower") state.earlyPreVote = message;
  const isOpen = mayVote(state) && message.term > state.currentTerm && !hasLeader;
  const isRace = isOpen && isHurrying(state) && state.role !== "candidate";
  const goesFirst = isRace && isBetterCandidate(state, message);
  const voteGranted = isOpen && !goesFirst && isUpToDate(message.lastLog, lastEntryId(state.log));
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
 * Whether this server should campaign instead of the sender: its log is more up-to-date, or both ask for pre-votes with equal logs
 * and it has the lower id. If two pre-candidates granted each other's requests, they would split the vote.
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
    isUpToDate(message.lastLog, lastEntryId(state.log));
  if (voteGranted) {
    if (isFree) state.elections += 1;
    becomeFollower(state, state.currentTerm);
    setTermAndVote(state, state.currentTerm, message.from);
    armElectionTimer(state);
  }
  const header = headerTo(state, message.from);
  sendAfterVote(state, { type: "RequestVoteResponse", ...header, voteGranted });
}

export function onRequestVoteResponse(state: RaftState, message: RequestVoteResponse): void {
  assert(message.term === state.currentTerm, "the message has the current term");
  if (state.role !== "candidate" || !message.voteGranted) return;

  state.votes.add(message.from);
  leadIfElected(state);
}

/**
 * Whether to refuse a vote because there is a leader: this server itself, or one that it has heard from within
 * the minimum election timeout (thesis 4.2.3). Neither a new term nor a restart shortens that time, and `hurry` only
 * if no lease relies on it. A request from that leader is not refused, because a leader that asks for votes has stepped down.
 */
export function isSticky(state: RaftState, candidate: NodeId): boolean {
  if (!state.options.checkQuorum) return false;
  if (state.role === "leader") return true;
  return candidate !== state.lastLeader && state.now < state.stickyUntil;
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
