/** Log replication on the leader (section 5.3). */

import { assert } from "./assert.ts";
import { clusterTimeNow } from "./cluster-time.ts";
import { commitOwnTerm, notifyLateFollower } from "./commit.ts";
import { send } from "./durability.ts";
import { append, lastAtMost, sizeOf, tailEntries, termAt } from "./log.ts";
import type { AppendEntriesRefusal } from "./message.ts";
import { advanceMatch, becomeProbe, becomeReplicate, becomeSnapshot, sent } from "./progress.ts";
import type { Progress } from "./progress.ts";
import type { Input, CallRefusal } from "./ready.ts";
import { nextEntryId } from "./role.ts";
import { headerTo, type Leadership, type RaftState } from "./state.ts";
import type { Entry, LogIndex } from "./types.ts";

/** Appends the commands of clients to the log of the leader. They are sent at the end of the turn (figure 2). */
export function onPropose(state: RaftState, input: Input & { type: "propose" }): void {
  const first = nextEntryId(state);
  let accepted = 0;
  let refusal: CallRefusal | undefined;
  for (const payload of input.commands) {
    refusal = refusalOf(state);
    if (refusal !== undefined) break;
    appendCommand(state, payload);
    accepted += 1;
  }
  state.outbox.proposed.push({ first, accepted, refusal });
}

/** Sends new entries to each follower, as far as its window allows. Called once at the end of a turn. */
export function replicate(state: RaftState, leadership: Leadership): void {
  for (const progress of leadership.progress.values()) replicateTo(state, progress);
}

/**
 * Records that the follower has all entries up to `matchIndex`, in its log or in its snapshot, and
 * commits what a majority has (figure 2).
 */
export function agreeUpTo(state: RaftState, progress: Progress, matchIndex: LogIndex): void {
  assert(
    matchIndex <= state.log.lastIndex,
    "a follower acknowledges only entries of this leader",
    "any server",
  );
  const news = advanceMatch(progress, matchIndex);
  if (progress.mode === "probe" || (progress.mode === "snapshot" && isInstalled(state, progress)))
    becomeReplicate(progress);
  if (!news) return;
  commitOwnTerm(state);
  notifyLateFollower(state, progress);
}

/**
 * Whether the follower no longer needs the snapshot that is being sent: it has all entries that this leader
 * has compacted, or all that the snapshot includes. If the leader has compacted more entries since,
 * `replicate` sends the next snapshot.
 */
function isInstalled({ log }: RaftState, { matchIndex, snapshot }: Progress): boolean {
  return matchIndex >= Math.min(log.compacted.index, snapshot?.lastIncluded.index ?? Infinity);
}

/** Handles a refused append: "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry" (section 5.3). */
export function onAppendRefused(
  state: RaftState,
  progress: Progress,
  message: AppendEntriesRefusal,
): void {
  const { prevLogIndex, hint } = message;
  if (progress.mode === "snapshot" || prevLogIndex <= progress.matchIndex) return;
  // In probe mode there is one append to answer. Refusals of other appends are late.
  if (progress.mode === "probe" && prevLogIndex !== progress.nextIndex - 1) return;

  const guess = lastAtMost(state.log, hint.index, hint.term);
  const agrees = guess.term <= hint.term && guess.index <= hint.index;
  // If none of the remaining entries can match, continue with a compacted one, so that `replicate` sends a snapshot.
  const next = agrees ? guess.index + 1 : Math.min(hint.index + 1, state.log.compacted.index);
  becomeProbe(progress, Math.min(next, prevLogIndex));
}

/**
 * Finds out whether appends or a probe were lost, by sending an append without entries. The follower
 * refuses it if entries are missing. The entries themselves are not sent again yet, because on a slow
 * connection they may only be late.
 *
 * Does nothing if another append left within the last heartbeat interval. Its response will show what is missing, and
 * an additional append could overtake it and be refused for no reason.
 */
export function probeForLostAppends(state: RaftState, progress: Progress): void {
  if (progress.mode === "snapshot" || progress.matchIndex >= state.log.lastIndex) return;
  if (state.now - progress.sentAt < state.options.heartbeatIntervalMs) return;

  if (progress.nextIndex <= state.log.compacted.index) return sendSnapshot(state, progress);
  sendAppend(state, progress, []);
}

function refusalOf(state: RaftState): CallRefusal | undefined {
  const { leadership, options } = state;
  if (leadership === undefined) return "not leader";
  if (leadership.transfer !== undefined) return "transferring";
  // The size of the new command does not count. Otherwise a steady stream of small commands could keep a large one out forever.
  return leadership.uncommittedBytes >= options.maxUncommittedBytes ? "overloaded" : undefined;
}

function appendCommand(state: RaftState, payload: Uint8Array): void {
  const { leadership } = state;
  assert(leadership !== undefined, "only a leader appends commands");
  const entry: Entry = {
    kind: "command",
    payload,
    term: state.currentTerm,
    index: state.log.lastIndex + 1,
    time: clusterTimeNow(state, leadership),
    encoded: undefined,
  };
  append(state.log, entry);
  leadership.uncommittedBytes += sizeOf(entry);
}

function replicateTo(state: RaftState, progress: Progress): void {
  const { log, options } = state;
  while (hasWindow(state, progress) && progress.nextIndex <= log.lastIndex) {
    if (progress.nextIndex <= log.compacted.index) return sendSnapshot(state, progress);
    const entries = tailEntries(log, progress.nextIndex, log.lastIndex, options.maxAppendBytes);
    if (entries === undefined) return readFromStorage(state, progress);
    sendAppend(state, progress, entries);
  }
}

function hasWindow(state: RaftState, progress: Progress): boolean {
  const { maxInflightAppends, maxInflightBytes } = state.options;
  switch (progress.mode) {
    case "probe":
      return !progress.paused && progress.reading === undefined;
    case "replicate":
      return (
        progress.inflight.length < Math.min(progress.window, maxInflightAppends) &&
        progress.inflightBytes < maxInflightBytes &&
        progress.reading === undefined
      );
    case "snapshot":
      return false;
  }
}

/** Sends `entries`, which start at `nextIndex`. An empty list only checks that the follower has the entry before `nextIndex`. */
function sendAppend(state: RaftState, progress: Progress, entries: readonly Entry[]): void {
  const index = progress.nextIndex - 1;
  const term = termAt(state.log, index);
  assert(term !== undefined, "the leader knows the term of the entry before nextIndex");
  send(state, {
    type: "AppendEntries",
    ...headerTo(state, progress.id),
    prevLog: { term, index },
    leaderCommit: state.commitIndex,
    entries,
  });
  progress.sentAt = state.now;
  progress.sentCommit = Math.min(state.commitIndex, index + entries.length);
  if (entries.length > 0) {
    let bytes = 0;
    for (const entry of entries) bytes += sizeOf(entry);
    sent(progress, index + entries.length, bytes);
  }
}

/** Asks the driver to read entries that are no longer in memory. */
function readFromStorage(state: RaftState, progress: Progress): void {
  const { log, options, outbox, currentTerm } = state;
  progress.reading = progress.nextIndex;
  outbox.readEntries.push({
    peer: progress.id,
    term: currentTerm,
    from: progress.nextIndex,
    to: Math.min(log.tailFirst - 1, log.durableIndex),
    maxBytes: options.maxAppendBytes,
  });
}

/** Sends entries that the storage has read, if the follower still needs them. */
export function onEntriesRead(state: RaftState, input: Input & { type: "entriesRead" }): void {
  const { request, entries } = input;
  const progress = state.leadership?.progress.get(request.peer);
  if (progress === undefined || request.term !== state.currentTerm) return;
  if (progress.reading !== request.from) return;

  progress.reading = undefined;
  // If the entries have been compacted in the meantime, `replicate` sends a snapshot at the end of this turn.
  if (entries === undefined || progress.nextIndex !== request.from) return;
  if (request.from <= state.log.compacted.index) return;
  for (const [at, { index, term }] of entries.entries()) {
    const isWritten = index === request.from + at && termAt(state.log, index) === term;
    assert(isWritten, "the storage returns the entries that were written");
  }
  sendAppend(state, progress, entries);
}

/** Asks the driver to send the snapshot, because the entries that the follower needs have been compacted (section 7). */
function sendSnapshot(state: RaftState, progress: Progress): void {
  const { snapshot, outbox, currentTerm, log } = state;
  assert(
    snapshot.lastIncluded.index >= log.compacted.index,
    "compacted entries are part of the snapshot",
  );
  becomeSnapshot(progress, snapshot);
  outbox.sendSnapshots.push({ peer: progress.id, term: currentTerm, snapshot });
}
