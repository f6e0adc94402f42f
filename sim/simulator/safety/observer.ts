/**
 * Observes a node after each step that involved it, and passes the changes of its state to the checks. It also checks
 * `sound-indexes` (commit index, applied index, match index and snapshot index never decrease, and a peer's disk has all entries up
 * to its match index) and `exact-restart` (a restarted node recovers what is on its disk).
 */

import type { ApplicationChecks, AppliedBatch } from "./application-checks.ts";
import type { RaftState } from "../../../src/core/state.ts";
import type { Configuration, LogIndex, NodeId, Role, Term } from "../../../src/core/types.ts";
import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";
import type { ClientOperation } from "../engine/trace.ts";
import { AuthorityChecks } from "./authority.ts";
import { checkCommit } from "./commit.ts";
import { checkActiveConfiguration, checkSnapshotConfiguration } from "./configuration.ts";
import { checkCandidate, checkElection, checkVotesSoFar } from "./election.ts";
import { configurationIn, countsFor, type Ghost, type NodeView } from "./ghost.ts";
import { JointStepChecks } from "./joint-step.ts";
import { checkLogChange } from "./log-checks.ts";
import { LogMirror } from "./log-mirror.ts";

/** Callbacks for state changes of a node. */
export interface ObserverEvents {
  readonly onRole: (slot: number, state: Readonly<RaftState>, before: Role) => void;
  readonly onAppend: (slot: number, first: LogIndex, state: Readonly<RaftState>) => void;
  readonly onTruncate: (slot: number, from: LogIndex) => void;
  readonly onCommit: (slot: number, state: Readonly<RaftState>, before: LogIndex) => void;
  readonly onApply: (slot: number, index: LogIndex) => void;
  /** The node has installed a snapshot while its log had a configuration after the end of the snapshot. */
  readonly onConfigurationDropped: () => void;
}

/**
 * Maximum number of successive reads of the same missing entry. A few are normal: one for each follower, if entries are
 * compacted while they are read.
 */
const MAX_FAILED_READS = 20;

/** Observes one incarnation of a node. */
export class NodeObserver {
  readonly #ghost: Ghost;
  readonly #application: ApplicationChecks<ClientOperation>;
  readonly #view: NodeView;
  readonly #events: ObserverEvents;
  readonly #mirror: LogMirror;
  readonly #authority: AuthorityChecks;
  readonly #jointStep: JointStepChecks;
  /** The active configuration after the last turn. */
  #configuration: Configuration;
  #configurationIndex: LogIndex = 0;
  readonly #match = new Map<NodeId, LogIndex>();
  #failedReads: { readonly from: LogIndex; readonly times: number } = { from: 0, times: 0 };
  #applied: AppliedBatch[] = [];
  #appliedUpTo: LogIndex = 0;
  #role: Role = "follower";
  #term: Term;
  #votes = 0;
  #commit: LogIndex = 0;
  #lastApplied: LogIndex = 0;
  #snapshot: LogIndex = 0;

  /** `state` is the recovered state, before the first turn. */
  constructor(
    ghost: Ghost,
    application: ApplicationChecks<ClientOperation>,
    view: NodeView,
    state: Readonly<RaftState>,
    events: ObserverEvents,
  ) {
    this.#ghost = ghost;
    this.#application = application;
    this.#view = view;
    this.#events = events;
    this.#mirror = new LogMirror(state.log);
    this.#authority = new AuthorityChecks(ghost, view);
    this.#jointStep = new JointStepChecks(ghost, view);
    this.#term = state.currentTerm;
    this.#configuration = configurationIn(state);
    this.#checkRecovery(state);
    checkActiveConfiguration(ghost, view, state, this.#mirror);
    this.look(state);
  }

  /**
   * The state machine has received commands. They are checked at the end of the step, when the golden log is up to
   * date.
   */
  onApplied(batch: AppliedBatch): void {
    this.#applied.push(batch);
  }

  /** A message was delivered. The node processes it in its next turn. */
  onDelivered(message: PeerMessage): void {
    this.#authority.onDelivered(message);
    this.#jointStep.onDelivered(message);
  }

  /** `bounded-retries`: a node does not repeatedly read entries that its storage does not have. */
  onRead(from: LogIndex, isThere: boolean): void {
    const isAgain = !isThere && from === this.#failedReads.from;
    this.#failedReads = {
      from: isThere ? 0 : from,
      times: isAgain ? this.#failedReads.times + 1 : 1,
    };
    const { times } = this.#failedReads;
    if (!isThere && times > MAX_FAILED_READS)
      this.#report(
        "bounded-retries",
        `read entry ${from} from its storage ${times} times, although it is missing`,
      );
  }

  look(state: Readonly<RaftState>): void {
    const { role, currentTerm, commitIndex, log } = state;
    const wasLeader = this.#role === "leader" && this.#term === currentTerm;
    const change = this.#mirror.update(log);
    if (change.appended.length > 0 || change.truncatedFrom !== undefined) {
      checkLogChange(
        this.#ghost,
        this.#view,
        state,
        this.#mirror,
        change,
        wasLeader && role === "leader",
      );
      if (change.truncatedFrom !== undefined)
        this.#events.onTruncate(this.#view.slot, change.truncatedFrom);
      checkActiveConfiguration(this.#ghost, this.#view, state, this.#mirror);
      const first = change.appended[0];
      if (first !== undefined) this.#events.onAppend(this.#view.slot, first.index, state);
    }
    if (role !== this.#role || currentTerm !== this.#term) this.#onRole(state, wasLeader);
    if (role === "candidate" && state.votes.size !== this.#votes)
      checkVotesSoFar(this.#ghost, this.#view, state);
    this.#votes = state.votes.size;
    if (commitIndex !== this.#commit || state.snapshot.lastIncluded.index !== this.#snapshot) {
      this.#onCommit(state, wasLeader && role === "leader");
    }
    if (this.#applied.length > 0) this.#onApplied();
    if (state.lastApplied !== this.#lastApplied) this.#onLastApplied(state);
    if (state.leadership !== undefined) this.#checkMatch(state);
    this.#configuration = configurationIn(state);
    this.#configurationIndex = state.configurations.at(-1)?.index ?? 0;
    this.#authority.look(state);
    this.#jointStep.look(state);
  }

  #onRole(state: Readonly<RaftState>, wasLeader: boolean): void {
    const before = this.#role;
    if (state.currentTerm < this.#term) {
      this.#report("sound-indexes", `went back from term ${this.#term} to ${state.currentTerm}`);
    }
    this.#role = state.role;
    this.#term = state.currentTerm;
    if (state.role === "candidate") checkCandidate(this.#ghost, this.#view, state);
    if (state.role === "leader" && !wasLeader) {
      this.#match.clear();
      checkElection(this.#ghost, this.#view, state, this.#mirror, this.#configuration);
    }
    this.#events.onRole(this.#view.slot, state, before);
  }

  /**
   * `isLeading`: the node commits by counting replicas, which is only allowed for entries of its own term (section
   * 5.4.2).
   */
  #onCommit(state: Readonly<RaftState>, isLeading: boolean): void {
    const { commitIndex, currentTerm } = state;
    const before = this.#commit;
    const term = this.#mirror.termAt(commitIndex);
    if (isLeading && commitIndex > before && term !== currentTerm) {
      this.#report(
        "commit-rule",
        `leads term ${currentTerm} and committed entry ${commitIndex}.${String(term)} of another term by counting replicas`,
      );
    }
    const snapshot = state.snapshot.lastIncluded.index;
    if (commitIndex < before)
      this.#report("sound-indexes", `decreased its commit index from ${before} to ${commitIndex}`);
    if (snapshot < this.#snapshot)
      this.#report(
        "sound-indexes",
        `replaced its snapshot at ${this.#snapshot} by an older one at ${snapshot}`,
      );
    if (commitIndex > state.log.lastIndex)
      this.#report(
        "sound-indexes",
        `has committed ${commitIndex}, but its log ends at ${state.log.lastIndex}`,
      );
    const isNewSnapshot = snapshot !== this.#snapshot;
    this.#commit = commitIndex;
    this.#snapshot = snapshot;
    checkCommit(this.#ghost, this.#view, state, this.#mirror, before, this.#configuration);
    if (isNewSnapshot) {
      const { compacted } = state.log;
      if (compacted.index > snapshot)
        this.#report(
          "log-without-gaps",
          `compacted its log up to ${compacted.index}, but its snapshot ends at ${snapshot}`,
        );
      checkActiveConfiguration(this.#ghost, this.#view, state, this.#mirror);
      checkSnapshotConfiguration(this.#ghost, this.#view, state.snapshot);
      const isInstalled = snapshot > state.lastApplied;
      if (isInstalled && this.#configurationIndex > snapshot) this.#events.onConfigurationDropped();
    }
    if (commitIndex > before) this.#events.onCommit(this.#view.slot, state, before);
  }

  #onApplied(): void {
    const batches = this.#applied;
    this.#applied = [];
    for (const batch of batches) {
      const { commands } = batch;
      const first = commands[0]?.index ?? Infinity;
      if (first <= this.#appliedUpTo) this.#report("same-state", `applied command ${first} twice`);
      this.#appliedUpTo = Math.max(this.#appliedUpTo, commands.at(-1)?.index ?? 0);
      this.#application.onApplied(this.#view, batch);
    }
  }

  #onLastApplied({ lastApplied, commitIndex }: Readonly<RaftState>): void {
    if (lastApplied < this.#lastApplied) {
      this.#report(
        "sound-indexes",
        `decreased its applied index from ${this.#lastApplied} to ${lastApplied}`,
      );
    }
    if (lastApplied > commitIndex)
      this.#report(
        "sound-indexes",
        `has applied ${lastApplied}, but committed only ${commitIndex}`,
      );
    this.#lastApplied = lastApplied;
    this.#events.onApply(this.#view.slot, lastApplied);
  }

  #checkMatch(state: Readonly<RaftState>): void {
    // A removed member that is added again starts from the beginning.
    for (const id of this.#match.keys())
      if (state.leadership?.progress.has(id) === false) this.#match.delete(id);
    for (const progress of state.leadership?.progress.values() ?? []) {
      const before = this.#match.get(progress.id) ?? 0;
      const { matchIndex, nextIndex, id, inflight } = progress;
      if (nextIndex <= matchIndex)
        this.#report(
          "sound-indexes",
          `would next send entry ${nextIndex} to ${id}, which already has it`,
        );
      const lastInflight = inflight.at(-1)?.lastIndex ?? 0;
      if (lastInflight >= nextIndex)
        this.#report(
          "no-forgotten-work",
          `counts entry ${lastInflight} as on its way to ${id}, which is yet to get ${nextIndex}`,
        );
      if (matchIndex === before) continue;
      this.#match.set(id, matchIndex);
      if (matchIndex < before)
        this.#report(
          "sound-indexes",
          `decreased the match index of ${id} from ${before} to ${matchIndex}`,
        );
      const term = this.#mirror.termAt(matchIndex);
      const durable = this.#ghost.view(id)?.durable;
      if (term === undefined || countsFor(durable, { term, index: matchIndex })) continue;
      // The peer is in a newer term, in which the acknowledged entry may have been replaced. This leader can no longer
      // commit it.
      if ((durable?.hardState.currentTerm ?? 0) > state.currentTerm) continue;
      this.#report(
        "sound-indexes",
        `assumes that ${id} has entry ${matchIndex}.${term}, which is not on the disk of ${id}`,
      );
    }
  }

  /** `exact-restart`. */
  #checkRecovery(state: Readonly<RaftState>): void {
    const { durable } = this.#view;
    const { currentTerm, votedFor } = durable.hardState;
    if (state.currentTerm !== currentTerm || state.votedFor !== votedFor) {
      this.#report(
        "exact-restart",
        `recovered term ${state.currentTerm} and a vote for ${state.votedFor ?? "none"}, but its disk has term ${currentTerm} and a vote for ${votedFor ?? "none"}`,
      );
    }
    const { lastIndex, compacted } = state.log;
    if (lastIndex !== durable.lastIndex || compacted.index !== durable.compacted.index) {
      this.#report(
        "exact-restart",
        `recovered entries ${compacted.index + 1} to ${lastIndex}, but its disk has ${durable.compacted.index + 1} to ${durable.lastIndex}`,
      );
    }
    for (let index = compacted.index + 1; index <= lastIndex; index += 1) {
      const term = this.#mirror.termAt(index);
      if (term === durable.termAt(index)) continue;
      return this.#report(
        "exact-restart",
        `recovered entry ${index}.${String(term)}, but its disk has another entry there`,
      );
    }
  }

  #report(property: string, text: string): void {
    this.#ghost.report(property, `${this.#view.id} ${text}`, this.#view.slot);
  }
}
