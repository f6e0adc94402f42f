/** The events of a node: notices changes after each turn, and emits each of them on its own. */

import type { EventEmitter } from "node:events";
import { nameOf } from "../../core/bootstrap.ts";
import { failureToleranceOf } from "../../core/health.ts";
import { isVoter } from "../../core/membership.ts";
import { configurationOf } from "../../core/state.ts";
import type { LogIndex, NodeId, Role, Term } from "../../core/types.ts";
import type { LeaderHint, RaftError } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import type { MemberStatus } from "../interfaces/members.ts";
import { roleChannel, stopChannel, turnChannel } from "../util/diagnostics-channels.ts";
import type { AnyDriver } from "./driver.ts";

/** Events of a `RaftNode`. */
export interface RaftNodeEvents {
  /** The role or the term of this member has changed. */
  role: [change: { readonly role: Role; readonly term: Term }];
  /** The known leader has changed, or is now unknown. */
  leader: [leader: LeaderHint | undefined];
  /** Members were added or removed, or have another role or address. The change may not be committed yet. */
  members: [members: readonly MemberStatus[]];
  /**
   * An error has stopped this member. Without a listener, the process exits, so that a supervisor can restart it. If the member's files
   * were deleted, they stay open, and `stopped` is not emitted until you call `stop()`.
   */
  error: [failure: RaftError];
  /** The node has stopped. `failure` is the error that stopped it, or `undefined` after `stop()`. */
  stopped: [failure: RaftError | undefined];
}

/** A past change of the role, the leader or the members, which the node keeps for diagnostics. */
export interface PastEvent {
  readonly agoMs: number;
  /** For example "candidate in term 5". */
  readonly text: string;
  /** The commit index and the last log index at the time of the change. */
  readonly commitIndex: LogIndex;
  readonly lastIndex: LogIndex;
}

/** Number of changes that are remembered. */
const MAX_PAST = 100;

/** @internal */
export class Events {
  readonly #emitter: EventEmitter<RaftNodeEvents>;
  readonly #clock: Clock;
  readonly #driver: AnyDriver;
  // The state in the last events.
  #role: Role = "follower";
  #term: Term = 0;
  /** The last reported leader. This is its id, not its name, because a member with a new disk counts as a different member. */
  #leader: NodeId | undefined;
  #membersVersion: number;
  #members: string;
  readonly #past: (Omit<PastEvent, "agoMs"> & { readonly time: number })[] = [];
  // The counts after the last turn.
  #turns = 0;
  #proposals = 0;

  constructor(emitter: EventEmitter<RaftNodeEvents>, clock: Clock, driver: AnyDriver) {
    this.#emitter = emitter;
    this.#clock = clock;
    this.#driver = driver;
    this.#membersVersion = driver.members.version;
    this.#members = textOf(this.#listMembers());
  }

  /** Emits the events for what has changed in a turn. `startedAt` is the time at which the turn began. */
  onTurn(startedAt: number): void {
    const { raft, turns, proposals } = this.#driver;
    // This method is also called after `apply`, which does not count as a turn.
    if (turnChannel.hasSubscribers && turns > this.#turns) this.#publishTurn(startedAt);
    this.#turns = turns;
    this.#proposals = proposals.accepted;
    const { state } = raft;
    this.#onRole(state.role, state.currentTerm);
    this.#onLeader(state.leader);
    this.#onMembers();
  }

  /** Reports the stopped node as a follower without a leader. */
  onStop(): void {
    this.#onRole("follower", this.#term);
    this.#onLeader(undefined);
    stopChannel.publish({ member: this.#name });
  }

  /** Returns the last changes, oldest first. */
  past(): readonly PastEvent[] {
    const now = this.#clock.now();
    return this.#past.map(({ time, ...event }) => ({ agoMs: Math.round(now - time), ...event }));
  }

  get #name(): string {
    return nameOf(this.#driver.raft.state.options.id);
  }

  #publishTurn(startedAt: number): void {
    const { raft, proposals } = this.#driver;
    const { role, currentTerm: term, commitIndex, lastApplied } = raft.state;
    const configuration = configurationOf(raft.state);
    turnChannel.publish({
      member: this.#name,
      durationMs: this.#clock.now() - startedAt,
      proposals: proposals.accepted - this.#proposals,
      role,
      term,
      commitIndex,
      lastApplied,
      voters: configuration.voters.length,
      isVoter: isVoter(configuration, raft.state.options.id),
      failureTolerance: failureToleranceOf(raft.state),
      needsOperator: this.#driver.supervisor?.needsOperator === true,
    });
  }

  #onRole(role: Role, term: Term): void {
    if (role === this.#role && term === this.#term) return;
    this.#role = role;
    this.#term = term;
    if (roleChannel.hasSubscribers) roleChannel.publish({ member: this.#name, role, term });
    this.#remember(`${role} in term ${term}`);
    this.#later(() => this.#emitter.emit("role", { role, term }));
  }

  #onLeader(leader: NodeId | undefined): void {
    if (leader === this.#leader) return;
    this.#leader = leader;
    const hint = leader === undefined ? undefined : this.#driver.leaderHint;
    this.#remember(leader === undefined ? "no leader" : `the leader is ${leader}`);
    this.#later(() => this.#emitter.emit("leader", hint));
  }

  #onMembers(): void {
    const { version } = this.#driver.members;
    if (version === this.#membersVersion) return;
    this.#membersVersion = version;
    const list = this.#listMembers();
    const text = textOf(list);
    if (text === this.#members) return;
    this.#members = text;
    this.#remember(`the members are ${text}`);
    this.#later(() => this.#emitter.emit("members", list));
  }

  #remember(text: string): void {
    const { commitIndex, log } = this.#driver.raft.state;
    this.#past.push({ time: this.#clock.now(), text, commitIndex, lastIndex: log.lastIndex });
    if (this.#past.length > MAX_PAST) this.#past.shift();
  }

  #listMembers(): readonly MemberStatus[] {
    const { raft, members } = this.#driver;
    return members.list(configurationOf(raft.state), raft.status().peers);
  }

  /**
   * Emits after the turn, so that a listener that throws disturbs neither the turn nor other events. As with every emitter, its
   * exception is uncaught.
   */
  #later(emit: () => void): void {
    this.#clock.defer(emit);
  }
}

/** Returns the same text for the same members with the same roles and addresses. */
function textOf(members: readonly MemberStatus[]): string {
  return members
    .map(({ id, storageId, address, learner }) => JSON.stringify([id, storageId, address, learner]))
    .toSorted()
    .join();
}
