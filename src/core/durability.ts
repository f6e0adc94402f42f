/**
 * Writes to disk, and the messages that wait for them: persistent state is "updated on stable storage
 * before responding to RPCs" (figure 2).
 *
 * Writes are numbered and become durable in order. A message that depends on persistent state is held back until the
 * write with that state is durable. The driver can therefore send every message that `takeReady` returns at once.
 */

import { assert } from "./assert.ts";
import { tailEntries, truncateFrom } from "./log.ts";
import { withoutFrom } from "./membership.ts";
import type { AppendEntriesSuccess, Message } from "./message.ts";
import { promiseMsOf } from "./options.ts";
import type { RaftState } from "./state.ts";
import type { HardState, LogIndex, NodeId, SnapshotMeta, Term, Write } from "./types.ts";

/**
 * Sends a message that depends on no write: a PreVote, or a request of a leader, whose
 * term is durable since its election.
 */
export function send(state: RaftState, message: Message): void {
  state.outbox.messages.push(message);
}

/** Sends a message that shows the term or the vote, as soon as both are durable (figure 2). */
export function sendAfterVote(state: RaftState, message: Message): void {
  hold(state, message, state.durability.voteWrite);
}

/**
 * Sends a message that acknowledges entries or a snapshot, as soon as all changes up to now are durable. The handler
 * that calls this may have changed nothing itself: the entries can be part of an earlier write that is still in flight.
 */
export function sendAfterLog(state: RaftState, message: Message): void {
  const { issued } = state.durability;
  hold(state, message, isWritePending(state) ? issued + 1 : issued);
}

/** Sets the term and the vote, which both go into the next write. No other function changes them. */
export function setTermAndVote(state: RaftState, term: Term, votedFor: NodeId | undefined): void {
  assert(term >= state.currentTerm, "the current term never decreases");
  assert(Number.isSafeInteger(term), "a term is an integer below 2^53");
  assert(
    term > state.currentTerm || state.votedFor === undefined || state.votedFor === votedFor,
    "a vote does not change within a term",
  );
  if (term === state.currentTerm && votedFor === state.votedFor) return;
  state.currentTerm = term;
  state.votedFor = votedFor;
  state.durability.hardStateChanged = true;
  state.durability.voteWrite = state.durability.issued + 1;
}

/** Removes the entries from `index` on, and the configurations that they contain. */
export function truncateLog(state: RaftState, index: LogIndex): void {
  assert(index > state.commitIndex, "a committed entry is never removed", "any server");
  const { durability } = state;
  truncateFrom(state.log, index);
  state.configurations = withoutFrom(state.configurations, index);
  // A removed entry can come back with the same term and index. It is then durable only after
  // the write that appends it again.
  for (const write of durability.inFlight) write.lastIndex = Math.min(write.lastIndex, index - 1);
  durability.unissuedFrom = Math.min(durability.unissuedFrom, index);
  if (index <= durability.storedLast) {
    durability.truncateFrom = Math.min(durability.truncateFrom ?? index, index);
  }
}

/**
 * Adds the switch to `snapshot` to the next write. The caller has already emptied the log,
 * which continues after the snapshot.
 */
export function switchToSnapshot(
  state: RaftState,
  snapshot: SnapshotMeta,
  oldCommit: LogIndex,
): void {
  const { durability } = state;
  const { index } = snapshot.lastIncluded;
  // Above the old commit index, the stored entries may differ from those in the snapshot.
  // They no longer count as durable.
  state.log.durableIndex = Math.min(state.log.durableIndex, oldCommit);
  for (const write of durability.inFlight) write.lastIndex = Math.min(write.lastIndex, oldCommit);
  durability.unissuedFrom = index + 1;
  durability.truncateFrom = durability.storedLast > index ? index + 1 : undefined;
  durability.snapshot = snapshot;
  durability.compacted = true;
}

/** Whether there are changes that no write contains yet. */
function isWritePending(state: RaftState): boolean {
  const {
    hardStateChanged,
    truncateFrom: cut,
    snapshot,
    compacted,
    unissuedFrom,
  } = state.durability;
  return (
    hardStateChanged ||
    cut !== undefined ||
    snapshot !== undefined ||
    compacted ||
    unissuedFrom <= state.log.lastIndex
  );
}

/** Returns the next write, which has all unwritten changes. Returns `undefined` if nothing has changed, or if too many writes are in flight. */
export function takeWrite(state: RaftState): Write | undefined {
  const { durability, log, options } = state;
  if (durability.inFlight.length >= options.maxWritesInFlight || !isWritePending(state))
    return undefined;

  durability.issued += 1;
  const write: Write = {
    sequence: durability.issued,
    hardState: hardStateOf(state),
    truncateFrom: durability.truncateFrom,
    entries: unissuedEntries(state),
    snapshot: durability.snapshot,
    compactTo: durability.compacted ? log.compacted : undefined,
  };
  durability.inFlight.push({
    sequence: durability.issued,
    issuedAt: state.now,
    lastIndex: log.lastIndex,
  });
  durability.unissuedFrom = log.lastIndex + 1;
  durability.storedLast = log.lastIndex;
  durability.hardStateChanged = false;
  durability.truncateFrom = undefined;
  durability.snapshot = undefined;
  durability.compacted = false;
  return write;
}

/** Records that the write `sequence` and all earlier writes are durable. Sends the messages that waited for them. */
export function onPersisted(state: RaftState, sequence: number): void {
  const { durability, log } = state;
  assert(
    sequence > durability.durable && sequence <= durability.issued,
    "each write that was issued completes once",
  );
  durability.durable = sequence;
  while ((durability.inFlight[0]?.sequence ?? Infinity) <= sequence) {
    log.durableIndex = Math.max(log.durableIndex, durability.inFlight.shift()?.lastIndex ?? 0);
  }
  release(state);
}

/** Whether the current term and the vote are on disk. Until then, no message may contain the term. */
export function isTermDurable({ durability }: Readonly<RaftState>): boolean {
  return durability.durable >= durability.voteWrite;
}

/** Returns the time for which the oldest write has been in flight, in milliseconds; 0 without a write. */
export function oldestWriteMs({ durability, now }: RaftState): number {
  return now - (durability.inFlight[0]?.issuedAt ?? now);
}

/**
 * Holds a message back until the write `after` is durable. A message replaces a similar one to the same receiver that
 * waits for the same write, so the number of waiting messages stays small even if the disk is slow.
 */
function hold(state: RaftState, message: Message, after: number): void {
  const { durability, currentTerm: term } = state;
  if (after <= durability.durable) return send(state, message);
  const at = durability.held.findIndex(
    (held) => held.after === after && held.term === term && isSameKind(held.message, message),
  );
  const earlier = at === -1 ? undefined : durability.held[at]?.message;
  if (earlier === undefined) durability.held.push({ message, after, term });
  else durability.held[at] = { message: newer(earlier, message), after, term };
}

function release(state: RaftState): void {
  const { durability } = state;
  const waiting: typeof durability.held = [];
  for (const held of durability.held) {
    if (held.term !== state.currentTerm) continue;
    if (held.after <= durability.durable) send(state, held.message);
    else waiting.push(held);
  }
  durability.held = waiting;
}

function isSameKind(earlier: Message, message: Message): boolean {
  return (
    earlier.to === message.to &&
    earlier.type === message.type &&
    isAcknowledgement(earlier) === isAcknowledgement(message)
  );
}

/**
 * Returns which of two messages to keep, usually the later one. For acknowledgements and heartbeat responses, the higher match index or
 * round wins, because the requests may have been reordered.
 */
function newer(earlier: Message, later: Message): Message {
  const isLess = isAcknowledgement(earlier)
    ? isAcknowledgement(later) && later.matchIndex < earlier.matchIndex
    : earlier.type === "HeartbeatResponse" &&
      later.type === "HeartbeatResponse" &&
      later.round < earlier.round;
  return isLess ? earlier : later;
}

function isAcknowledgement(message: Message): message is AppendEntriesSuccess {
  return message.type === "AppendEntriesResponse" && message.success;
}

function hardStateOf(state: RaftState): HardState {
  const { currentTerm, votedFor, commitIndex, options, promisedUntil, now } = state;
  // An earlier process with other options may have made a longer promise.
  const promiseMs = Math.max(promiseMsOf(options), Math.round(promisedUntil - now));
  return { currentTerm, votedFor, commitIndex, promiseMs };
}

function unissuedEntries({ log, durability }: RaftState): Write["entries"] {
  if (durability.unissuedFrom > log.lastIndex) return [];
  const entries = tailEntries(log, durability.unissuedFrom, log.lastIndex, Infinity);
  assert(entries !== undefined, "entries that are not on disk yet are in memory");
  return entries;
}
