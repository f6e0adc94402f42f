/**
 * The interface of the core. Its driver passes inputs to `step` and then calls `takeReady`, which returns the
 * messages to send and other work. This is one turn. The core has no clock, timers, I/O or callbacks, so the same
 * inputs always give the same outputs.
 *
 * ```
 *   for each input:      raft.step(now, input)
 *   then:                const ready = raft.takeReady()
 *   at raft.deadline:    raft.step(now, { type: "tick" })
 * ```
 */

import { onAppendEntries } from "./append-entries.ts";
import { nextApplyTask, onApplied } from "./apply.ts";
import { assert, unreachable } from "./assert.ts";
import { continueChange, forgetRemoved, onCancelChange, onChangeMembers } from "./change.ts";
import { clone, createState, emptyOutbox, headerTo, type RaftState } from "./state.ts";
import { commitOwnTerm } from "./commit.ts";
import { onPersisted, sendAfterVote, takeWrite } from "./durability.ts";
import {
  checkSilence,
  excusesLeader,
  isSticky,
  onElectionTimeout,
  onBootstrap,
  onLeaderPaused,
  onPeerGone,
  onPreVote,
  onPreVoteResponse,
  onRequestVote,
  onRequestVoteResponse,
  onSignOfLife,
  onStart,
  onVoteDurable,
} from "./election.ts";
import {
  leaderDeadline,
  onHeartbeat,
  onHeartbeatResponse,
  onLeaderTick,
  sendHeartbeats,
} from "./heartbeat.ts";
import { checkState, checkStep, summarize } from "./invariants.ts";
import { onReadLeaseGrant, onReadLeaseRequest, onReading } from "./lease.ts";
import { dropFromTail, shrinkTail } from "./log.ts";
import type { Message } from "./message.ts";
import type { RaftOptions } from "./options.ts";
import { forwardReads, onReadIndexResponse } from "./forwarded-reads.ts";
import { confirmReads, onRead, onReadIndex, startReads } from "./read-index.ts";
import type { Input, Ready } from "./ready.ts";
import { agreeUpTo, onAppendRefused, onEntriesRead, onPropose, replicate } from "./replication.ts";
import { armElectionTimer, becomeFollower } from "./role.ts";
import {
  onBootstrapFrom,
  onInstallSnapshot,
  onInstallSnapshotResponse,
  onSnapshotSent,
  onSnapshotTaken,
} from "./snapshot.ts";
import { statusOf, type RaftStatus } from "./status.ts";
import {
  continueTransfer,
  onEligibility,
  onLeaving,
  onTimeoutNow,
  onTransfer,
} from "./transfer.ts";
import type { LogIndex, StoredState } from "./types.ts";

/** One server of a Raft cluster, as a synchronous state machine without I/O. */
export class Raft {
  readonly #state: RaftState;

  private constructor(state: RaftState) {
    this.#state = state;
  }

  /**
   * Starts a server as a follower (section 5.2). The only voter of a cluster starts an election at its first tick if its stored vote is for
   * itself. `stored` comes from `storedStateOf`, and `now` is the time in milliseconds. Does not check the options: call
   * `validateRaftOptions` first. Throws an `InvariantViolation` if the stored state is inconsistent.
   */
  static open(options: RaftOptions, stored: StoredState, now: number): Raft {
    const state = createState(options, stored, now);
    onStart(state);
    checkState(state);
    return new Raft(state);
  }

  /** The complete state. The caller must not change it. @internal */
  get state(): Readonly<RaftState> {
    return this.#state;
  }

  /** The time at which the next `tick` is due, in milliseconds on the same clock as `now`. */
  get deadline(): number {
    const { leadership, leader, electionDeadline, silenceDeadline } = this.#state;
    if (leadership !== undefined) return leaderDeadline(leadership);
    return leader === undefined ? electionDeadline : Math.min(electionDeadline, silenceDeadline);
  }

  /**
   * Handles one input. `now` is the time in milliseconds on a monotonic clock. Throws an `InvariantViolation` if the
   * state or the input is inconsistent; the core must not be used after that.
   */
  step(now: number, input: Input): void {
    const state = this.#state;
    assert(now >= state.now, "the time passed to step never decreases");
    const before = state.options.invariants === "all" ? summarize(state) : undefined;
    const idleMs = now - state.now;
    state.now = now;
    // A leader records its own pauses, too. If it was replaced meanwhile, it may answer only the next leader, and too few members would notice.
    if (state.role === "leader") onLeaderPaused(state, idleMs);
    handle(state, input);
    if (before !== undefined) {
      checkState(state);
      checkStep(before, state);
    }
  }

  /** Ends a turn and returns all work that it has produced. Each piece of work is returned once. */
  takeReady(): Ready {
    const state = this.#state;
    const { leadership } = state;
    forwardReads(state);
    if (leadership !== undefined) {
      continueChange(state, leadership);
      startReads(state, leadership);
      sendHeartbeats(state, leadership);
      replicate(state, leadership);
      confirmReads(state, leadership);
      // The last one, because the leader may step down.
      continueTransfer(state, leadership);
    }
    dropFromTail(state.log, unneededUpTo(state));
    shrinkTail(
      state.log,
      Math.min(state.log.durableIndex, state.commitIndex),
      state.options.maxTailBytes,
    );
    const write = takeWrite(state);
    const apply = nextApplyTask(state);
    const { messages, proposed, changes, reads, readEntries, sendSnapshots } = state.outbox;
    state.outbox = emptyOutbox();
    checkState(state);
    return { messages, write, proposed, changes, reads, apply, readEntries, sendSnapshots };
  }

  /** Returns the current status as plain data. */
  status(): RaftStatus {
    return statusOf(this.#state);
  }

  /** Returns an independent copy, for example for a model checker that tries several next inputs. @internal */
  clone(): Raft {
    return new Raft(clone(this.#state));
  }
}

/**
 * Returns the index up to which entries can be dropped from memory. These entries are on disk and have been passed to the state machine. On
 * a leader, every follower must have them, too.
 */
function unneededUpTo({ log, applying, lastApplied, leadership }: RaftState): LogIndex {
  let index = Math.min(log.durableIndex, applying ?? lastApplied);
  if (leadership === undefined) return index;
  for (const { matchIndex } of leadership.progress.values()) index = Math.min(index, matchIndex);
  return index;
}

function handle(state: RaftState, input: Input): void {
  switch (input.type) {
    case "tick":
      return onTick(state);
    case "message":
      return onMessage(state, input.message);
    case "receiving":
      state.isReceiving ||= input.from === state.leader;
      return onSignOfLife(state, input.from);
    case "load":
      state.graceMs = input.graceMs;
      state.isHolding = input.isHolding;
      return;
    case "crowded":
      if (state.leadership !== undefined) state.leadership.isCrowded = true;
      return;
    case "peerGone":
      return onPeerGone(state, input.from);
    case "bootstrap":
      return onBootstrap(state, input);
    case "bootstrapFrom":
      return onBootstrapFrom(state, input.snapshot);
    case "propose":
      return onPropose(state, input);
    case "read":
      return onRead(state, input);
    case "reading":
      return onReading(state);
    case "transfer":
      return onTransfer(state, input);
    case "leaving":
      return onLeaving(state, input);
    case "eligibility":
      return onEligibility(state, input);
    case "changeMembers":
      return onChangeMembers(state, input);
    case "cancelChange":
      return onCancelChange(state);
    case "persisted":
      onPersisted(state, input.sequence);
      onVoteDurable(state);
      return commitOwnTerm(state);
    case "applied":
      return onApplied(state, input.index);
    case "snapshotTaken":
      return onSnapshotTaken(state, input);
    case "entriesRead":
      return onEntriesRead(state, input);
    case "snapshotSent":
      return onSnapshotSent(state, input);
    default:
      return unreachable(input);
  }
}

function onTick(state: RaftState): void {
  const { leadership } = state;
  if (leadership !== undefined) {
    forgetRemoved(state, leadership);
    // A read lease may have ended.
    commitOwnTerm(state);
    onLeaderTick(state, leadership);
  } else if (excusesLeader(state)) {
    const end = state.leaderContact + state.graceMs;
    state.silenceDeadline = Math.max(state.silenceDeadline, end);
    if (state.now >= state.electionDeadline) armElectionTimer(state);
  } else {
    checkSilence(state);
    if (state.now >= state.electionDeadline) onElectionTimeout(state);
  }
}

function onMessage(state: RaftState, message: Message): void {
  assert(
    message.to === state.options.id,
    "the driver passes a message only to the server in its `to` field",
  );
  onSignOfLife(state, message.from);
  if (settleTerm(state, message)) dispatch(state, message);
}

/**
 * Compares the term of a message with the own term: "If RPC request or response contains term T > currentTerm: set
 * currentTerm = T, convert to follower" (figure 2). A message with a lower term is answered or dropped here. Returns
 * whether the message still has to be handled; its term is then the current term.
 *
 * There are two exceptions. The term of a PreVote, and of a response that grants it, is only proposed, so it
 * is not adopted (thesis 9.6). A RequestVote is ignored, together with its term, if this server has recently
 * heard from a leader (thesis 4.2.3).
 */
function settleTerm(state: RaftState, message: Message): boolean {
  if (message.type === "PreVote") return true;
  if (message.type === "PreVoteResponse" && message.voteGranted) return true;

  if (message.term > state.currentTerm) {
    if (
      message.type === "RequestVote" &&
      !message.leadershipTransfer &&
      isSticky(state, message.from)
    ) {
      return false;
    }
    becomeFollower(state, message.term);
  }
  if (message.term < state.currentTerm) {
    answerStale(state, message);
    return false;
  }
  return true;
}

/**
 * Answers a request that has a lower term, so that its sender learns the current term (section 5.1). The response
 * contains only that term. If it repeated the request's round or index, a sender that has since become leader of our
 * term could take it for the response to a current request.
 */
function answerStale(state: RaftState, message: Message): void {
  const header = headerTo(state, message.from);
  switch (message.type) {
    case "RequestVote":
      return sendAfterVote(state, { ...header, type: "RequestVoteResponse", voteGranted: false });
    case "Heartbeat":
      return sendAfterVote(state, {
        ...header,
        type: "HeartbeatResponse",
        round: 0,
        promiseMs: 0,
        busy: false,
        ineligible: false,
        lastApplied: 0,
      });
    case "InstallSnapshot":
      return sendAfterVote(state, { ...header, type: "InstallSnapshotResponse", matchIndex: 0 });
    case "ReadIndex":
      return sendAfterVote(state, {
        ...header,
        type: "ReadIndexResponse",
        request: 0,
        index: 0,
        leaderCommit: 0,
      });
    case "AppendEntries":
      return sendAfterVote(state, {
        ...header,
        type: "AppendEntriesResponse",
        success: false,
        prevLogIndex: 0,
        hint: { term: 0, index: 0 },
      });
    default:
      // A late response, TimeoutNow or ReadLeaseRequest: its sender does not need an answer.
      return undefined;
  }
}

function dispatch(state: RaftState, message: Message): void {
  switch (message.type) {
    case "PreVote":
      return onPreVote(state, message);
    case "PreVoteResponse":
      return onPreVoteResponse(state, message);
    case "RequestVote":
      return onRequestVote(state, message);
    case "RequestVoteResponse":
      return onRequestVoteResponse(state, message);
    case "AppendEntries":
      return onAppendEntries(state, message);
    case "Heartbeat":
      return onHeartbeat(state, message);
    case "InstallSnapshot":
      return onInstallSnapshot(state, message);
    case "TimeoutNow":
      return onTimeoutNow(state, message);
    case "ReadIndex":
      return onReadIndex(state, message);
    case "ReadIndexResponse":
      return onReadIndexResponse(state, message);
    case "ReadLeaseRequest":
      return onReadLeaseRequest(state, message);
    case "ReadLeaseGrant":
      return onReadLeaseGrant(state, message);
    case "AppendEntriesResponse":
    case "HeartbeatResponse":
    case "InstallSnapshotResponse":
      return onFollowerResponse(state, message);
    default:
      return unreachable(message);
  }
}

type FollowerResponse = Extract<
  Message,
  { type: "AppendEntriesResponse" | "HeartbeatResponse" | "InstallSnapshotResponse" }
>;

/** Handles a response to a request of this leader. Ignores it if its sender is not a member. */
function onFollowerResponse(state: RaftState, message: FollowerResponse): void {
  const progress = state.leadership?.progress.get(message.from);
  if (progress === undefined) return;
  progress.active = true;
  progress.heardAt = state.now;
  state.leadership?.catchUp?.heard.add(message.from);
  if (message.type === "HeartbeatResponse") return onHeartbeatResponse(state, progress, message);
  if (message.type === "InstallSnapshotResponse") {
    return onInstallSnapshotResponse(state, progress, message);
  }
  if (message.success) return agreeUpTo(state, progress, message.matchIndex);
  return onAppendRefused(state, progress, message);
}
