/** Handling of AppendEntries by a follower (figure 2; section 5.3). */

import { assert } from "./assert.ts";
import { advanceCommit } from "./commit.ts";
import { sendAfterLog, sendAfterVote, truncateLog } from "./durability.ts";
import { append, lastAtMost, termAt } from "./log.ts";
import type { AppendEntries, AppendEntriesResponse } from "./message.ts";
import { followLeader } from "./role.ts";
import { headerTo, type RaftState } from "./state.ts";
import type { Entry, LogIndex } from "./types.ts";

export function onAppendEntries(state: RaftState, message: AppendEntries): void {
  assert(message.term === state.currentTerm, "the message has the current term");
  followLeader(state, message.from);

  const { prevLog, entries } = message;
  if (prevLog.index < state.commitIndex) {
    // A late duplicate, or a leader that does not know our log yet. The leader has all committed entries
    // (section 5.4.3), so the logs match at least up to our commit index.
    return acknowledge(state, message, state.commitIndex);
  }
  if (termAt(state.log, prevLog.index) !== prevLog.term) {
    return refuse(state, message);
  }
  for (const entry of entries) appendUnlessThere(state, entry);

  // Not the last index of the log: later entries may be from an old leader and differ from those of this one.
  const matchIndex = prevLog.index + entries.length;
  advanceCommit(state, Math.min(message.leaderCommit, matchIndex));
  acknowledge(state, message, matchIndex);
}

/**
 * Appends an entry unless the log already has it (figure 2, receiver steps 3 and 4). Removes entries only if the terms differ: a late
 * message that contains fewer entries than the log must not shorten it.
 */
function appendUnlessThere(state: RaftState, entry: Entry): void {
  if (entry.index <= state.log.lastIndex) {
    if (termAt(state.log, entry.index) === entry.term) return;
    truncateLog(state, entry.index);
  }
  append(state.log, entry);
  if (entry.kind === "configuration") {
    const { index, configuration } = entry;
    state.configurations = [...state.configurations, { index, configuration }];
  }
}

function acknowledge(state: RaftState, message: AppendEntries, matchIndex: LogIndex): void {
  const response: AppendEntriesResponse = {
    type: "AppendEntriesResponse",
    ...headerTo(state, message.from),
    success: true,
    matchIndex,
  };
  sendAfterLog(state, response);
}

/**
 * Refuses the entries. The hint is the last entry of this log that can match the leader's log. It lets the leader skip whole terms instead
 * of single entries (end of section 5.3).
 */
function refuse(state: RaftState, message: AppendEntries): void {
  const { index, term } = message.prevLog;
  assert(
    index > state.commitIndex,
    "a leader has all committed entries (Leader Completeness)",
    "any server",
  );
  sendAfterVote(state, {
    type: "AppendEntriesResponse",
    ...headerTo(state, message.from),
    success: false,
    prevLogIndex: index,
    hint: lastAtMost(state.log, index, term),
  });
}
