/**
 * Two kinds of leases let a server answer reads without sending messages. The speeds of the clocks must differ by less than 10 %, because
 * each server measures the time on its own clock. Leases that a state machine grants to its clients are not related to them.
 *
 * **The leader lease** (thesis 6.4.1). A heartbeat can ask for a promise: the follower does not vote for a while, even if it is told
 * that the leader is gone. If a majority has promised, no other server can become leader for that time, and the leader answers reads
 * without another round of heartbeats. Promises delay the election after a crash of the leader. So promises are short, and the leader asks
 * for them only while reads want a leader lease. Members can have different options, so each response says how long its promise lasts. The options
 * can also change in a restart, so that duration is on disk.
 *
 * **Read leases** (Moraru, Andersen and Kaminsky: "Paxos Quorum Leases", 2014). While a member holds one, its log has every committed
 * entry. So its state is current for all data that no later entry of its log changes. The leader can be a holder itself. It keeps three rules:
 *
 * 1. It grants a read lease only to a member that has all committed entries, and then commits only what all holders have stored.
 * 2. A read lease ends within the leader lease, so no other leader can commit meanwhile.
 * 3. It does nothing that would end the leader lease early. It does not vote, hand over, or change the voters.
 */

import { quorumIndex, storedBy } from "./commit.ts";
import { send, sendAfterVote } from "./durability.ts";
import { termAt } from "./log.ts";
import { configurationsSince, has, isVoter, membersOf } from "./membership.ts";
import type { ReadLeaseGrant, ReadLeaseRequest } from "./message.ts";
import { promiseMsOf } from "./options.ts";
import { quorumValue } from "./quorum.ts";
import { configurationOf, headerTo, seedFrom, type Leadership, type RaftState } from "./state.ts";
import type { NodeId } from "./types.ts";

/** The fraction of a promise's duration on which a server relies. The rest is a margin for clocks that run at different speeds. */
const LEASE_PART = 0.9;

/** Time for which a leader keeps renewing its leader lease after the last read that asked for it, in minimum election timeouts. */
const WANTED_FOR_TIMEOUTS = 2;

/**
 * Minimum time between two requests for a read lease, in heartbeat intervals. It is below 1, because an idle server may run only one turn
 * per heartbeat.
 */
const ASK_EVERY = 0.8;

/** Makes the next heartbeats ask for promises, because a read could use a leader lease. */
export function wantLeaderLease({ now, options }: RaftState, leadership: Leadership): void {
  leadership.leaderLeaseWantedUntil = now + WANTED_FOR_TIMEOUTS * options.electionTimeoutMs;
}

/** Whether this server holds a leader lease at the time `now`. */
export function hasLeaderLease(state: Readonly<RaftState>, now: number): boolean {
  return now < leaderLeaseEnd(state, now);
}

/**
 * Returns the time until which this leader relies on a promise of `promiseMs` that was made at `since` or later. The leader's own promise caps
 * it, because followers vote for their last leader at any time.
 */
export function reliedUntil(state: Readonly<RaftState>, since: number, promiseMs: number): number {
  return since + LEASE_PART * Math.min(promiseMs, promiseMsOf(state.options));
}

/** Returns the time at which the leader lease ends, as it is known at `now`. */
function leaderLeaseEnd(state: Readonly<RaftState>, now: number): number {
  const { leadership, options } = state;
  if (leadership === undefined || leadership.hasAskedTarget) return -Infinity;
  const configuration = configurationOf(state);
  // A leader that is no longer a voter has no lease. If only one voter is left, that voter may restart, and then leads at once.
  if (!isVoter(configuration, options.id)) return -Infinity;
  const own = reliedUntil(state, now, Infinity);
  return quorumValue(configuration, (id) =>
    id === options.id ? own : (leadership.progress.get(id)?.promisedUntil ?? -Infinity),
  );
}

/** Asks for a read lease, or for a longer one, unless this server has just done so. */
export function onReading(state: RaftState): void {
  const { leader, leadership, now, options, readLease } = state;
  const isDue = now >= readLease.askedAt + ASK_EVERY * options.heartbeatIntervalMs;
  if (leader === undefined || !isDue) return;
  readLease.askedAt = now;
  if (leadership !== undefined) return extend(state, now, grant(state, leadership, leader));
  const request = { run: seedFrom(options.seed), askedAt: Math.floor(now) };
  sendAfterVote(state, { type: "ReadLeaseRequest", ...headerTo(state, leader), ...request });
}

/** Answers a request for a read lease with a `ReadLeaseGrant`. If the leader refuses the request, it sends no answer. */
export function onReadLeaseRequest(
  state: RaftState,
  { from, run, askedAt }: ReadLeaseRequest,
): void {
  if (state.leadership === undefined) return;
  const durationMs = Math.floor(grant(state, state.leadership, from));
  if (durationMs > 0)
    send(state, { type: "ReadLeaseGrant", ...headerTo(state, from), run, askedAt, durationMs });
}

export function onReadLeaseGrant(
  state: RaftState,
  { run, askedAt, durationMs }: ReadLeaseGrant,
): void {
  // Ignore a grant for an earlier process of this server: its `askedAt` is from another clock.
  if (run === seedFrom(state.options.seed)) extend(state, askedAt, durationMs);
}

/** Extends this server's read lease. The duration counts from the time of the request, because the grant may have been delayed. */
function extend({ readLease }: RaftState, askedAt: number, durationMs: number): void {
  if (durationMs > 0)
    readLease.until = Math.max(readLease.until, askedAt + LEASE_PART * durationMs);
}

/**
 * Grants a read lease to a member that keeps up with the log. Commits then wait for that member. Returns the duration of the lease in
 * milliseconds, or 0 if the member gets none.
 */
function grant(state: RaftState, leadership: Leadership, id: NodeId): number {
  const { now, commitIndex, options } = state;
  if (!mayHold(state, id)) return 0;
  wantLeaderLease(state, leadership);
  const last = leadership.holders.get(id);
  const awaited = quorumIndex(state);
  const pace = last?.pace ?? { quorum: awaited, slowUntil: -Infinity };
  const holder = { until: last?.until ?? -Infinity, askedAt: now, awaited, pace };
  leadership.holders.set(id, holder);
  if (now < pace.slowUntil || isChangingVoters(state, leadership)) return 0;

  // All writes wait for a holder, so it must keep up: it must have stored what a majority had at its last request.
  const isRecent = last !== undefined && now - last.askedAt < options.electionTimeoutMs;
  const stored = storedBy(state, id);
  const until = leaderLeaseEnd(state, now);
  if (stored < (isRecent ? last.awaited : commitIndex) || until <= now) return 0;
  // Until it has committed an entry of its own term, a new leader does not know which entries are committed (section 8).
  if (leadership.transfer !== undefined || termAt(state.log, commitIndex) !== state.currentTerm)
    return 0;

  holder.until = Math.max(holder.until, until);
  leadership.grantedUntil = Math.max(leadership.grantedUntil, until);
  // The leader belongs to the majority that has promised, also after it has stepped down.
  state.lastLeader = options.id;
  state.promisedUntil = Math.max(state.promisedUntil, until);
  state.stickyUntil = Math.max(state.stickyUntil, until);
  // A member that lacks committed entries gets no lease yet. Commits now wait for it, so it catches up and its next request succeeds.
  return stored >= commitIndex ? until - now : 0;
}

/** Whether a change of the voters waits for the end of the read leases, or has not committed its last configuration yet. */
function isChangingVoters(state: RaftState, { noGrantsUntil }: Leadership): boolean {
  const open = configurationsSince(state.configurations, state.commitIndex);
  const isJoint = open.some(({ configuration }) => configuration.votersOutgoing.length > 0);
  return isJoint || state.now < noGrantsUntil;
}

/** Whether `id` may hold a read lease. An only voter grants none to others, because it leads at once after a restart. */
function mayHold(state: RaftState, id: NodeId): boolean {
  const configuration = configurationOf(state);
  const { voters } = configuration;
  return has(voters.length === 1 ? voters : membersOf(configuration), id);
}
