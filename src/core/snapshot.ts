/**
 * Snapshots (section 7): taken by this server, installed from a leader, or sent to a follower.
 * The driver transfers their bytes.
 */

import { assert } from "./assert.ts";
import { advanceCommit } from "./commit.ts";
import { sendAfterLog, switchToSnapshot } from "./durability.ts";
import { compactTo, resetTo, termAt } from "./log.ts";
import { configurationAt, configurationsSince } from "./membership.ts";
import type { InstallSnapshot, InstallSnapshotResponse } from "./message.ts";
import { becomeProbe, type Progress } from "./progress.ts";
import type { Input } from "./ready.ts";
import { agreeUpTo } from "./replication.ts";
import { becomeFollower, followLeader } from "./role.ts";
import { headerTo, type RaftState } from "./state.ts";
import type { LogIndex, SnapshotMeta } from "./types.ts";

/**
 * Switches to a snapshot that this server has taken, and compacts the log in the same write. Ignores an older snapshot. A snapshot at the
 * same index replaces the current snapshot, because the state may have been repaired.
 */
export function onSnapshotTaken(state: RaftState, input: Input & { type: "snapshotTaken" }): void {
  const { id, index, time } = input;
  assert(index <= state.lastApplied, "a snapshot contains only applied entries");
  if (index < state.snapshot.lastIncluded.index) return;

  const term = termAt(state.log, index);
  assert(term !== undefined, "applied entries after the last snapshot are in the log");
  state.snapshot = {
    id,
    lastIncluded: { term, index },
    time,
    configuration: configurationAt(state.configurations, index),
  };
  state.configurations = configurationsSince(state.configurations, index);
  state.durability.snapshot = state.snapshot;
  compact(state, Math.min(input.compactTo, index));
}

/** Installs a snapshot from the leader (figure 13). All its chunks are already staged on disk. */
export function onInstallSnapshot(state: RaftState, message: InstallSnapshot): void {
  assert(message.term === state.currentTerm, "the message has the current term");
  followLeader(state, message.from);

  const { lastIncluded } = message.snapshot;
  const ownTerm = termAt(state.log, lastIncluded.index);
  assert(
    lastIncluded.index > state.commitIndex ||
      ownTerm === undefined ||
      ownTerm === lastIncluded.term,
    "a snapshot has the same terms as the committed entries of this server",
    "any server",
  );
  if (lastIncluded.index > state.commitIndex) {
    // If the log contains the last included entry, it has everything that the snapshot has, so it is kept and the
    // snapshot is not needed (figure 13, step 6).
    if (ownTerm === lastIncluded.term) advanceCommit(state, lastIncluded.index);
    else install(state, message);
  }
  const response: InstallSnapshotResponse = {
    type: "InstallSnapshotResponse",
    ...headerTo(state, message.from),
    // The leader has all committed entries (section 5.4.3).
    matchIndex: state.commitIndex,
  };
  sendAfterLog(state, response);
}

/** Begins a new cluster with the state of an old one. The term and the snapshot go into one write. */
export function onBootstrapFrom(state: RaftState, snapshot: SnapshotMeta): void {
  assert(state.log.lastIndex === 0, "a server begins with a backup only if its log is empty");
  becomeFollower(state, Math.max(state.currentTerm, snapshot.lastIncluded.term));
  install(state, { snapshot });
}

export function onInstallSnapshotResponse(
  state: RaftState,
  progress: Progress,
  message: InstallSnapshotResponse,
): void {
  // 0 is the response to a request with a lower term. It says nothing about the log.
  if (message.matchIndex > 0) agreeUpTo(state, progress, message.matchIndex);
}

/**
 * Handles the end of a snapshot transfer. After a success, replication continues after the snapshot. After a failure, the leader probes the
 * follower's log.
 */
export function onSnapshotSent(state: RaftState, input: Input & { type: "snapshotSent" }): void {
  const progress = state.leadership?.progress.get(input.peer);
  if (progress?.mode !== "snapshot" || progress.snapshot?.id !== input.id) return;

  const { index } = progress.snapshot.lastIncluded;
  becomeProbe(progress, input.delivered ? index + 1 : progress.matchIndex + 1);
  if (input.delivered) progress.health.idleChecks = 0;
  // The follower may still be installing the snapshot. The next heartbeat response triggers a probe.
  progress.paused = true;
}

/** Replaces the whole log with the snapshot (figure 13, step 7), in one durable write. */
function install(state: RaftState, message: Pick<InstallSnapshot, "snapshot">): void {
  const { snapshot } = message;
  const oldCommit = state.commitIndex;
  resetTo(state.log, snapshot);
  state.snapshot = snapshot;
  state.configurations = [snapshot.configuration];
  state.commitIndex = snapshot.lastIncluded.index;
  switchToSnapshot(state, snapshot, oldCommit);
}

function compact(state: RaftState, index: LogIndex): void {
  if (index <= state.log.compacted.index) return;
  compactTo(state.log, index);
  state.durability.compacted = true;
}
