/**
 * Passes committed entries to the state machine: "If commitIndex > lastApplied: increment lastApplied, apply
 * log[lastApplied] to state machine" (figure 2). Each task is a range of entries that are on this server's
 * disk, or a snapshot. The next task starts only after the last one has ended, so a snapshot is never restored
 * while entries are being applied.
 */

import { assert } from "./assert.ts";
import { tailEntries } from "./log.ts";
import type { ApplyTask } from "./ready.ts";
import type { RaftState } from "./state.ts";
import type { LogIndex } from "./types.ts";

/** Returns the next task for the state machine; `undefined` if it is busy or has nothing to do. */
export function nextApplyTask(state: RaftState): ApplyTask | undefined {
  const { snapshot, log, lastApplied, commitIndex, options } = state;
  if (state.applying !== undefined) return undefined;

  // After a restart, and after a snapshot from the leader has replaced the log.
  const { index } = snapshot.lastIncluded;
  if (index > lastApplied) {
    if (log.durableIndex < index) return undefined;
    state.applying = index;
    return { type: "restore", snapshot };
  }

  const readable = Math.min(commitIndex, log.durableIndex);
  if (readable <= lastApplied) return undefined;
  const from = lastApplied + 1;
  const entries = tailEntries(log, from, readable, options.maxApplyBytes);
  const to = entries === undefined ? readable : from + entries.length - 1;
  state.applying = to;
  return { type: "entries", from, to, entries };
}

/**
 * Records that the state machine has finished its task. The state machine may have applied only some of the entries. It has applied none if
 * they were compacted before it could read them.
 */
export function onApplied(state: RaftState, index: LogIndex): void {
  assert(state.applying !== undefined, "the input `applied` answers an ApplyTask");
  assert(
    index >= state.lastApplied && index <= state.applying,
    "lastApplied stays within the range of the task and never decreases",
  );
  state.applying = undefined;
  state.lastApplied = index;
}
