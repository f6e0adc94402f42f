/** Heartbeats (section 5.2), and the other timers of a leader. */

import { assert } from "./assert.ts";
import { clusterTimeNow } from "./cluster-time.ts";
import { advanceCommit, commitFor } from "./commit.ts";
import { send, sendAfterVote } from "./durability.ts";
import { checkHealth, isBusy } from "./health.ts";
import { reliedUntil } from "./lease.ts";
import type { Heartbeat, HeartbeatResponse } from "./message.ts";
import { promiseMsOf } from "./options.ts";
import type { Progress } from "./progress.ts";
import { probeForLostAppends } from "./replication.ts";
import { followLeader } from "./role.ts";
import { headerTo, type Leadership, type RaftState } from "./state.ts";
import { giveUpTransfer } from "./transfer.ts";
import type { LogIndex } from "./types.ts";

/** Returns the time of the leader's next timeout. */
export function leaderDeadline(leadership: Leadership): number {
  const { heartbeatDeadline, newsDeadline, quorumCheckDeadline, transfer } = leadership;
  const deadline = Math.min(heartbeatDeadline, newsDeadline, quorumCheckDeadline);
  return Math.min(deadline, transfer?.deadline ?? Infinity);
}

export function onLeaderTick(state: RaftState, leadership: Leadership): void {
  const { now } = state;
  if (now >= (leadership.transfer?.deadline ?? Infinity)) giveUpTransfer(state, leadership);
  if (now >= leadership.heartbeatDeadline || hasNews(state, leadership))
    leadership.roundWanted = true;
  if (now >= leadership.quorumCheckDeadline) checkHealth(state, leadership);
}

/**
 * Whether an extra heartbeat is due, because a follower has stored committed entries but does not know that they are committed. Returns
 * false while later entries are uncommitted, because their commit will be announced anyway. So a steady load causes no extra heartbeats.
 */
function hasNews(state: RaftState, leadership: Leadership): boolean {
  if (state.now < leadership.newsDeadline) return false;
  leadership.newsDeadline = Infinity;
  if (state.log.lastIndex > state.commitIndex) return false;
  return [...leadership.progress.values()].some(
    (progress) => progress.sentCommit < commitFor(state, progress),
  );
}

/** Sends one round of heartbeats if it is due or if a read needs one. Called once at the end of a turn. */
export function sendHeartbeats(state: RaftState, leadership: Leadership): void {
  if (!leadership.roundWanted) return;
  leadership.roundWanted = false;
  leadership.round += 1;
  leadership.heartbeatDeadline = state.now + state.options.heartbeatIntervalMs;
  leadership.newsDeadline = Infinity;
  const time = clusterTimeNow(state, leadership);
  const promise = state.now < leadership.leaderLeaseWantedUntil;
  for (const progress of leadership.progress.values()) {
    send(state, {
      type: "Heartbeat",
      ...headerTo(state, progress.id),
      leaderCommit: commitFor(state, progress),
      promise,
      round: leadership.round,
      time,
    });
    progress.sentCommit = commitFor(state, progress);
    if (promise) progress.timedHeartbeat ??= { round: leadership.round, sentAt: state.now };
  }
}

/** Advances the commit index without a check of the log. The leader sends only an index up to which the logs match (see `commitFor`). */
export function adoptCommit(state: RaftState, leaderCommit: LogIndex): void {
  assert(
    leaderCommit <= state.log.lastIndex,
    "this server has lost entries that it had acknowledged",
    "this server",
  );
  advanceCommit(state, leaderCommit);
}

/**
 * Follows the leader, adopts its commit index and confirms its round. The response does not wait
 * for entries that are being written.
 */
export function onHeartbeat(state: RaftState, message: Heartbeat): void {
  assert(message.term === state.currentTerm, "the message has the current term");
  followLeader(state, message.from, message.time);
  const promiseMs = message.promise ? promiseMsOf(state.options) : 0;
  state.promisedUntil = Math.max(state.promisedUntil, state.now + promiseMs);
  adoptCommit(state, message.leaderCommit);
  sendAfterVote(state, {
    type: "HeartbeatResponse",
    ...headerTo(state, message.from),
    round: message.round,
    promiseMs,
    busy: isBusy(state),
    ineligible: state.isIneligible,
    lastApplied: state.lastApplied,
  });
  state.isReceiving = false;
}

/** Records that the follower has answered the round, and checks for lost appends. */
export function onHeartbeatResponse(
  state: RaftState,
  progress: Progress,
  message: HeartbeatResponse,
): void {
  progress.round = Math.max(progress.round, message.round);
  const { health, timedHeartbeat } = progress;
  health.lastApplied = message.lastApplied;
  health.isIneligible = message.ineligible;
  health.wasBusy ||= message.busy;
  health.isTransferring ||= message.busy;
  if (timedHeartbeat !== undefined && message.round >= timedHeartbeat.round) {
    const until = reliedUntil(state, timedHeartbeat.sentAt, message.promiseMs);
    progress.promisedUntil = Math.max(progress.promisedUntil, until);
    progress.timedHeartbeat = undefined;
  }
  probeForLostAppends(state, progress);
}
