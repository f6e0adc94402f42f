/**
 * Cluster time: how long the cluster has had a leader, in milliseconds. Every entry carries it, so all members agree on it.
 *
 * A leader counts on its own monotonic clock. Its heartbeats contain the result, so that its successor also counts the time in
 * which nothing was written. Only the time of the newest leader counts: a leader that is cut off keeps counting while its
 * successor is being elected, so its own time can be too high if it leads again.
 */

import { lastEntryId } from "./log.ts";
import type { Leadership, RaftState } from "./state.ts";

/**
 * Keeps `time` if it is the highest cluster time of the current term's leader so far. Forgets the time of an older leader, even
 * if it is higher.
 */
export function keepLeaderTime({ leaderTime, currentTerm }: RaftState, time: number): void {
  if (leaderTime.term < currentTerm) {
    leaderTime.term = currentTerm;
    leaderTime.time = 0;
  }
  leaderTime.time = Math.max(leaderTime.time, time);
}

/**
 * Returns the cluster time at which this server starts to count if it becomes leader now. A time from heartbeats only counts if
 * the last entry is from the same leader. Otherwise that leader may lack the last entry, and its time can be higher than that of the entry.
 * A lease that the entry has renewed would then end early.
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
