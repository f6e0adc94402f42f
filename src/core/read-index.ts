/**
 * Linearizable reads without a log entry (section 8; ReadIndex, thesis 6.4), on the leader.
 *
 * For each read the leader remembers its commit index and sends a round of heartbeats. If a majority answers this
 * round, the server was still the leader after the read had arrived. The remembered index then includes every entry
 * that was committed before the read. A read that allows it skips the round while the leader lease lasts.
 *
 * A follower's request counts as that follower's confirmation, because it was sent after the read had arrived and has the current term. So
 * the read needs no round if the follower and the leader form a majority.
 *
 * A client in the follower's process can bring this `Confirmation` itself, which saves two messages. It looks up the follower's
 * term after the read has begun. If the leader has the same term when the read arrives, neither of the two had voted in a later term when
 * the read began. They are a majority, so there was no later leader then. No clock takes part in this, and the read may be delayed for any time.
 */

import { commitFor } from "./commit.ts";
import { send } from "./durability.ts";
import { forwardRead } from "./forwarded-reads.ts";
import { hasLeaderLease, wantLeaderLease } from "./lease.ts";
import { termAt } from "./log.ts";
import type { ReadIndex } from "./message.ts";
import { hasQuorum, quorumValue } from "./quorum.ts";
import type { Input } from "./ready.ts";
import { configurationOf, headerTo } from "./state.ts";
import type { Leadership, PendingRead, RaftState } from "./state.ts";
import type { LogIndex, NodeId, Term, Confirmation } from "./types.ts";

export function onRead(state: RaftState, input: Input & { type: "read" }): void {
  const { leadership, options, outbox } = state;
  const { batch, lease } = input;
  if (leadership === undefined) {
    forwardRead(state, batch, lease);
  } else if (leadership.reads.length >= options.maxPendingReads) {
    outbox.reads.push({ batch, index: undefined, refusal: "overloaded" });
  } else {
    if (lease) wantLeaderLease(state, leadership);
    leadership.reads.push({ batch, peer: undefined, lease, index: undefined, round: Infinity });
  }
}

/** Handles a follower's request for a read index in the same way as a read on the leader. A server that no longer leads does not answer. */
export function onReadIndex(state: RaftState, { from: peer, request, lease }: ReadIndex): void {
  const { leadership, options } = state;
  if (leadership === undefined) return;
  if (leadership.reads.length >= options.maxPendingReads) {
    answerPeer(state, leadership, peer, request, 0);
  } else {
    if (lease) wantLeaderLease(state, leadership);
    leadership.reads.push({ request, peer, lease, index: undefined, round: Infinity });
  }
}

/**
 * Answers the new reads that need no round, and starts one heartbeat round for the others. Called at the end
 * of each turn.
 */
export function startReads(state: RaftState, leadership: Leadership): void {
  if (leadership.reads.at(-1)?.index !== undefined || leadership.reads.length === 0) return;
  // Until it has committed an entry of its own term, a new leader does not know which
  // entries are committed (section 8).
  if (termAt(state.log, state.commitIndex) !== state.currentTerm) return;

  const isLeaseEnough = hasLeaderLease(state, state.now);
  const { commitIndex } = state;
  leadership.reads = leadership.reads.filter((read) => {
    if (read.index !== undefined) return true;
    if ((read.lease && isLeaseEnough) || isMajorityWith(state, read.peer)) {
      answer(state, leadership, read, commitIndex);
      return false;
    }
    leadership.roundWanted = true;
    read.index = commitIndex;
    read.round = leadership.round + 1;
    return true;
  });
}

/**
 * Returns the term for a `Confirmation` by this server, or `undefined` if its leader would need further confirmations. Clients must see a new
 * result before any message of the same turn is sent.
 */
export function termToConfirm(state: RaftState): Term | undefined {
  const isEnough = state.role === "follower" && isMajorityWith(state, state.leader);
  return isEnough ? state.currentTerm : undefined;
}

/** Returns the read index if `confirmation` confirms this server as the leader. Otherwise the read needs a round of heartbeats. */
export function confirmedIndex(state: RaftState, confirmation: Confirmation): LogIndex | undefined {
  const { role, currentTerm, commitIndex, log } = state;
  if (role !== "leader" || confirmation.term !== currentTerm) return undefined;
  const knowsCommitted = termAt(log, commitIndex) === currentTerm;
  return knowsCommitted && isMajorityWith(state, confirmation.id) ? commitIndex : undefined;
}

function isMajorityWith(state: RaftState, peer: NodeId | undefined): boolean {
  if (peer === undefined) return false;
  return hasQuorum(configurationOf(state), (id) => id === state.options.id || id === peer);
}

/** Answers the reads whose round a majority has confirmed, in the order of their arrival. */
export function confirmReads(state: RaftState, leadership: Leadership): void {
  const { reads, round, progress } = leadership;
  if (reads[0]?.index === undefined) return;
  const confirmed = quorumValue(configurationOf(state), (id) =>
    id === state.options.id ? round : (progress.get(id)?.round ?? 0),
  );
  while (reads[0]?.index !== undefined && reads[0].round <= confirmed) {
    answer(state, leadership, reads[0], reads[0].index);
    reads.shift();
  }
}

function answer(
  state: RaftState,
  leadership: Leadership,
  read: PendingRead,
  index: LogIndex,
): void {
  if (read.peer !== undefined) answerPeer(state, leadership, read.peer, read.request, index);
  else state.outbox.reads.push({ batch: read.batch, index, refusal: undefined });
}

/** Sends the read index to a follower, unless it is no longer a member. */
function answerPeer(
  state: RaftState,
  leadership: Leadership,
  peer: NodeId,
  request: number,
  index: LogIndex,
): void {
  const progress = leadership.progress.get(peer);
  if (progress === undefined) return;
  send(state, {
    type: "ReadIndexResponse",
    ...headerTo(state, peer),
    request,
    index,
    leaderCommit: commitFor(state, progress),
  });
}
