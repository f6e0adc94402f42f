/**
 * The invariants of one server: what must be true for each state (`checkState`) and for each step (`checkStep`). They
 * are the properties of figure 3 that a single server can check, and the consistency of its own data.
 *
 * `checkState` runs at the end of each turn, also in production, so its cost does not depend on the length of the log.
 */

import { assert } from "./assert.ts";
import { isTermDurable } from "./durability.ts";
import { lastEntryId, termAt } from "./log.ts";
import type { Progress } from "./progress.ts";
import type { Leadership, RaftState } from "./state.ts";
import type { LogIndex, NodeId, Role, Term } from "./types.ts";

/** The parts of a state that `checkStep` compares with the next state. */
export interface StateSummary {
  readonly role: Role;
  readonly currentTerm: Term;
  readonly votedFor: NodeId | undefined;
  readonly leader: NodeId | undefined;
  readonly commitIndex: LogIndex;
  readonly lastApplied: LogIndex;
  readonly snapshotIndex: LogIndex;
  readonly compactedIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly durable: number;
  readonly match: ReadonlyMap<NodeId, LogIndex>;
}

/** Returns the parts of a state that `checkStep` needs after the next step. */
export function summarize(state: RaftState): StateSummary {
  return {
    role: state.role,
    currentTerm: state.currentTerm,
    votedFor: state.votedFor,
    leader: state.leader,
    commitIndex: state.commitIndex,
    lastApplied: state.lastApplied,
    snapshotIndex: state.snapshot.lastIncluded.index,
    compactedIndex: state.log.compacted.index,
    lastIndex: state.log.lastIndex,
    durable: state.durability.durable,
    match: matchIn(state),
  };
}

function matchIn({ leadership }: RaftState): ReadonlyMap<NodeId, LogIndex> {
  const match = new Map<NodeId, LogIndex>();
  if (leadership === undefined) return match;
  for (const { id, matchIndex } of leadership.progress.values()) match.set(id, matchIndex);
  return match;
}

/** Throws an `InvariantViolation` if the state is inconsistent. */
export function checkState(state: RaftState): void {
  checkLog(state);
  checkDurability(state);
  checkRole(state);
}

/** Throws an `InvariantViolation` if no single step can lead from the state `before` to this one. */
export function checkStep(before: StateSummary, state: RaftState): void {
  const sameTerm = state.currentTerm === before.currentTerm;
  assert(state.currentTerm >= before.currentTerm, "currentTerm never decreases");
  assert(
    !sameTerm || before.votedFor === undefined || state.votedFor === before.votedFor,
    "a server votes at most once per term",
  );
  const isSameLeader = before.leader === undefined || state.leader === before.leader;
  assert(
    !sameTerm || state.leader === undefined || isSameLeader,
    "a term has at most one leader (Election Safety)",
  );
  assert(state.commitIndex >= before.commitIndex, "commitIndex never decreases");
  assert(state.lastApplied >= before.lastApplied, "lastApplied never decreases");
  assert(
    state.snapshot.lastIncluded.index >= before.snapshotIndex,
    "the index of the snapshot never decreases",
  );
  assert(
    state.log.compacted.index >= before.compactedIndex,
    "the index of the last compacted entry never decreases",
  );
  assert(state.durability.durable >= before.durable, "a durable write stays durable");
  assert(state.log.lastIndex >= before.commitIndex, "a committed entry is never removed");

  if (before.role === "leader" && sameTerm) {
    assert(
      state.role === "leader" || state.role === "follower",
      "within a term a leader can only become a follower",
    );
    assert(
      state.role !== "leader" || state.log.lastIndex >= before.lastIndex,
      "a leader never removes entries from its log (Leader Append-Only)",
    );
    for (const [id, matchIndex] of matchIn(state)) {
      assert(
        matchIndex >= (before.match.get(id) ?? 0),
        "matchIndex never decreases while a leader is in office",
      );
    }
  }
  if (state.role === "leader" && before.role !== "leader") {
    assert(before.role === "candidate" && sameTerm, "a leader was a candidate in the same term");
  }
}

function checkLog(state: RaftState): void {
  const { log, snapshot, commitIndex, lastApplied } = state;
  const snapshotIndex = snapshot.lastIncluded.index;
  assert(log.compacted.index <= snapshotIndex, "compacted entries are part of the snapshot");
  assert(snapshotIndex <= commitIndex, "a snapshot contains only committed entries");
  assert(commitIndex <= log.lastIndex, "committed entries are in the log");
  assert(lastApplied <= commitIndex, "applied entries are committed");
  assert(lastApplied <= log.durableIndex, "applied entries are on this server's disk");
  assert(log.durableIndex <= log.lastIndex, "durable entries are in the log");
  assert(
    log.tailFirst + log.tail.length === log.lastIndex + 1,
    "the tail ends with the last entry",
  );
  assert(log.tailFirst > log.compacted.index, "the tail contains no compacted entry");
  assert(lastEntryId(log).term <= state.currentTerm, "no entry has a higher term than currentTerm");
  assert(
    (log.runs[0]?.firstIndex ?? log.compacted.index + 1) === log.compacted.index + 1,
    "the term of each entry is known",
  );
  const termOfSnapshot = termAt(log, snapshotIndex);
  assert(
    termOfSnapshot === snapshot.lastIncluded.term,
    "the log has the same term as the snapshot at the last included index",
  );

  const { configurations } = state;
  assert(
    (configurations[0]?.index ?? Infinity) <= snapshotIndex,
    "the configuration of the snapshot is known",
  );
  assert(
    (configurations.at(-1)?.index ?? Infinity) <= log.lastIndex,
    "each configuration belongs to an entry of the log",
  );
}

function checkDurability(state: RaftState): void {
  const { log, durability } = state;
  const { durable, issued, inFlight, held, unissuedFrom, voteWrite } = durability;
  assert(durable <= issued, "only issued writes are durable");
  assert(inFlight.length === issued - durable, "all issued writes are either durable or in flight");
  assert(
    inFlight.length <= state.options.maxWritesInFlight,
    "at most maxWritesInFlight writes are in flight",
  );
  assert(unissuedFrom <= log.lastIndex + 1, "only entries of the log have been written");
  assert(log.durableIndex < unissuedFrom, "durable entries have been written");
  assert(log.tailFirst <= unissuedFrom, "entries that have not been written are in memory");
  assert(voteWrite <= issued + 1, "the next write contains the vote, if no earlier one does");
  assert(
    held.every(({ after }) => after > durable),
    "no message waits for a durable write",
  );
}

function checkRole(state: RaftState): void {
  const { role, options, leadership } = state;
  assert(
    (role === "leader") === (leadership !== undefined),
    "`leadership` is set exactly if the role is leader",
  );
  assert(
    (role !== "candidate" && role !== "leader") || state.votedFor === options.id,
    "a candidate or leader has voted for itself",
  );
  assert(
    (state.leader === options.id) === (role === "leader"),
    "`leader` is the own id exactly if the role is leader",
  );
  assert(state.stickyUntil >= state.promisedUntil, "a server is sticky until its promise ends");
  assert(role !== "follower" || state.votes.size === 0, "a follower has no votes");
  if (leadership === undefined) return;

  assert(isTermDurable(state), "a leader's term and vote are durable");
  assert(
    termAt(state.log, leadership.firstIndex) !== undefined || isCompacted(state, leadership),
    "the log contains the first entry of the leader, or has compacted it",
  );
  assert(leadership.uncommittedBytes >= 0, "uncommittedBytes is never negative");
  assert(leadership.reads.length <= options.maxPendingReads, "at most maxPendingReads reads wait");
  for (const progress of leadership.progress.values()) checkProgress(state, progress);
}

function isCompacted({ log }: RaftState, { firstIndex }: Leadership): boolean {
  return firstIndex < log.compacted.index;
}

function checkProgress(state: RaftState, progress: Progress): void {
  const { options, log } = state;
  assert(progress.matchIndex < progress.nextIndex, "nextIndex is greater than matchIndex");
  assert(progress.nextIndex <= log.lastIndex + 1, "nextIndex is at most the last index plus one");
  assert(
    progress.inflight.length <= options.maxInflightAppends,
    "at most maxInflightAppends appends are in flight to a follower",
  );
  assert(
    (progress.mode === "snapshot") === (progress.snapshot !== undefined),
    "`snapshot` is set exactly in the mode snapshot",
  );
}
