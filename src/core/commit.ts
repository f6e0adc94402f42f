/** The commit index: how a leader computes it and how a server raises it (sections 5.3 and 5.4.2). */

import { assert } from "./assert.ts";
import { sizeOf, tailEntries, termAt } from "./log.ts";
import type { Progress } from "./progress.ts";
import { quorumValue } from "./quorum.ts";
import { timeHolder } from "./slow-holders.ts";
import { configurationOf, type Leadership, type RaftState } from "./state.ts";
import type { LogIndex, NodeId } from "./types.ts";

/**
 * Delay in milliseconds before the leader announces a commit with an extra heartbeat, unless an append has announced it first. Clients may
 * be waiting on a follower for the effect of a command, and the next regular heartbeat would often come much later.
 */
export const NEWS_DELAY_MS = 2;

/** Raises the commit index to `index`. The commit index never decreases, so a lower `index` changes nothing. */
export function advanceCommit(state: RaftState, index: LogIndex): void {
  assert(index <= state.log.lastIndex, "committed entries are in the log");
  state.commitIndex = Math.max(state.commitIndex, index);
}

/**
 * Commits what a majority has, if this server is the leader: "If there exists an N such that N > commitIndex, a
 * majority of matchIndex[i] >= N, and log[N].term == currentTerm: set commitIndex = N" (figure 2; section 5.4.2). The
 * leader counts only the entries that are on its own disk (thesis 10.2.1). It also waits for the holders of read leases.
 */
export function commitOwnTerm(state: RaftState): void {
  const { leadership, log, now } = state;
  if (leadership === undefined) return;
  let index = quorumIndex(state);
  // The leader applies only what it has stored, so its own read lease delays no result.
  for (const [id, holder] of leadership.holders)
    if (id !== state.options.id) timeHolder(state, leadership, holder, storedBy(state, id), index);
  for (const [id, { until }] of leadership.holders)
    if (now < until) index = Math.min(index, storedBy(state, id));
  if (index <= state.commitIndex || termAt(log, index) !== state.currentTerm) return;

  refund(state, leadership, index);
  advanceCommit(state, index);
  leadership.newsDeadline = state.now + NEWS_DELAY_MS;
}

/** Returns the last entry that a majority has stored, as far as this leader knows. */
export function quorumIndex(state: RaftState): LogIndex {
  return quorumValue(configurationOf(state), (id) => storedBy(state, id));
}

/** Returns the last entry that a member has stored, as far as this leader knows. */
export function storedBy({ leadership, log, options }: RaftState, id: NodeId): LogIndex {
  return id === options.id ? log.durableIndex : (leadership?.progress.get(id)?.matchIndex ?? 0);
}

/** Returns the commit index to send to a follower. It is at most the follower's match index, so the follower need not check its log. */
export function commitFor(state: RaftState, { matchIndex }: Progress): LogIndex {
  return Math.min(matchIndex, state.commitIndex);
}

/** Schedules an immediate heartbeat if a follower has stored entries only after their commit was announced to the other followers. */
export function notifyLateFollower(state: RaftState, progress: Progress): void {
  const { leadership, commitIndex, log } = state;
  if (leadership?.newsDeadline !== Infinity || log.lastIndex > commitIndex) return;
  if (progress.sentCommit < commitFor(state, progress)) leadership.newsDeadline = state.now;
}

/** Stops counting the commands up to `upTo` against `maxUncommittedBytes`. */
function refund(state: RaftState, leadership: Leadership, upTo: LogIndex): void {
  const from = Math.max(state.commitIndex, leadership.firstIndex) + 1;
  if (from > upTo) return;
  const entries = tailEntries(state.log, from, upTo, Infinity);
  assert(entries !== undefined, "uncommitted entries of a leader are in memory");
  for (const entry of entries) {
    if (entry.kind === "command") leadership.uncommittedBytes -= sizeOf(entry);
  }
}
