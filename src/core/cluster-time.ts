/**
 * Cluster time: how long the cluster has had a leader, in milliseconds. Every entry carries it, so all members agree on it.
 * Leases end by this time, so a new leader neither ends them early (etcd#15247) nor starts their TTL again (etcd#9395).
 *
 * A leader measures this time on its own monotonic clock. It sends the time in its heartbeats, so that the next leader also counts periods
 * without writes. Only the newest leader's time is valid. A disconnected leader keeps counting while the next leader is being elected, so its
 * own time can be too high if it leads again.
 */

import { lastEntryId } from "./log.ts";
import type { Leadership, RaftState } from "./state.ts";

/**
 * Records a cluster time from the current term's leader, if it is the highest so far. Discards the time of an older leader, even if that
 * time is higher.
 */
export function keepLeaderTime({ leaderTime, currentTerm }: RaftState, time: number): void {
  if (leaderTime.term < currentTerm) {
    leaderTime.term = currentTerm;
    leaderTime.time = 0;
  }
  leaderTime.time = Math.max(leaderTime.time, time);
}

/**
 * Returns the cluster time at which this server would start if it became leader now. A time from heartbeats is used only if the same leader
 * wrote the last entry. Another leader may lack that entry, and may have a higher time than the entry. With that time, a lease in the state machine that the
 * entry has renewed would end early.
 */
export function firstClusterTime({ leaderTime, log }: RaftState): number {
  const isFromSameLeader = leaderTime.term === lastEntryId(log).term;
  return isFromSameLeader ? Math.max(leaderTime.time, log.lastTime) : log.lastTime;
}

/** Returns the cluster time of this leader, in milliseconds. */
export function clusterTimeNow(
  state: RaftState,
  { clusterTimeAtStart, startedAt }: Leadership,
): number {
  const time = clusterTimeAtStart + Math.floor(state.now - startedAt);
  keepLeaderTime(state, time);
  return time;
}
