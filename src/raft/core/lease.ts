/**
 * Leases (thesis 6.4.1). A heartbeat can ask for a promise: the follower does not vote within an election timeout, even if it is
 * told that the leader is gone. If a majority has promised, no other server can become leader for that time, and the leader answers
 * reads without another round of heartbeats.
 *
 * Promises delay the election after a crash of the leader. So it only asks for them while reads want a lease.
 *
 * This needs clocks whose speeds differ by less than 10 %, because each server measures the time on its own clock.
 */

import { isVoter } from "./membership.ts";
import { hasQuorum } from "./quorum.ts";
import { configurationOf } from "./state.ts";
import type { Leadership, RaftState } from "./state.ts";

/** The duration of a lease as a part of the minimum election timeout. The rest allows for clocks of different speeds. */
const LEASE_PART = 0.9;

/** Time for which a leader keeps its lease up after a read has wanted it, in minimum election timeouts. */
const WANTED_FOR_TIMEOUTS = 2;

/** Makes the next heartbeats ask for promises, because a read could use a lease. */
export function wantLease({ now, options }: RaftState, leadership: Leadership): void {
  leadership.leaseWantedUntil = now + WANTED_FOR_TIMEOUTS * options.electionTimeoutMs;
}

/**
 * Whether this server holds a lease at the time `now`. The lease starts when a heartbeat is sent, not when it is
 * answered. Without CheckQuorum there is none, because servers then vote at any time.
 */
export function hasLease(state: Readonly<RaftState>, now: number): boolean {
  const { leadership, options } = state;
  if (leadership === undefined || leadership.hasAskedSuccessor || !options.checkQuorum)
    return false;
  const configuration = configurationOf(state);
  // The only voter that is left may restart, and then leads at once.
  if (!isVoter(configuration, options.id)) return false;
  const since = now - LEASE_PART * options.electionTimeoutMs;
  return hasQuorum(
    configuration,
    (id) => id === options.id || (leadership.progress.get(id)?.promisedAt ?? -Infinity) > since,
  );
}
