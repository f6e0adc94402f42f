/**
 * The part of a simulation that depends on the replicated state machine: its code, its clients and its
 * checks. `store/application.ts` implements it for the key-value store, `raft/application.ts` for a trivial state machine, and
 * `user-code/state-machine/application.ts` for a user's one. The rest of the simulator is independent of them.
 */

import type { ApplicationChecks } from "../safety/application-checks.ts";
import type { LogIndex } from "../../../src/core/types.ts";
import type { Clock } from "../../../src/raft/interfaces/clock.ts";
import type { NodeOptions, RaftNode } from "../../../src/raft/node/node.ts";
import type { StoreReader, TableStore } from "../../../src/tables/records.ts";
import type { ClientNetwork } from "../network/client-link.ts";
import type { Excuses } from "../safety/excuses.ts";
import type { Ghost } from "../safety/ghost.ts";
import type { Limits, Schedule } from "../schedule/schedule.ts";
import type { Oscillator, SimClock } from "../engine/clock.ts";
import type { State } from "../engine/recorder.ts";
import type { Actor, Scheduler } from "../engine/scheduler.ts";
import type { ClientOperation } from "../engine/trace.ts";

export interface Application<Operation extends ClientOperation = ClientOperation> {
  /** Creates the state machine for one incarnation of a node. With a store, it can keep its state there. */
  member(place: MemberPlace): ApplicationMember;
  /** Whether the clients and the checks can go on in a cluster that is recovered or restored from this one. Default false. */
  readonly isRecoverable?: boolean;
  /** Creates the clients of a run. */
  workload(world: WorkloadWorld<Operation>): Workload<Operation>;
  /** Creates the checks of the state machines and of the clients' results. */
  checks(ghost: Ghost, schedule: Schedule): ApplicationChecks<Operation>;
}

export interface MemberPlace {
  readonly schedule: Schedule;
  readonly limits: Limits;
  readonly scheduler: Scheduler;
  readonly slot: number;
  readonly clock: SimClock;
  readonly store?: TableStore | undefined;
  readonly report?: (property: string, text: string) => void;
  readonly excuses?: Excuses;
}

/** A new, empty state machine, the handler for clients that connect to its node, and the function that the leader calls. */
export interface ApplicationMember extends Pick<
  NodeOptions,
  "stateMachine" | "onClient" | "whileLeading"
> {
  /** Names the code of this member, if members can have different code. */
  readonly release?: string | undefined;
  /** Called after each batch of commands. Its return value is passed to `onApplied` of the checks. */
  readonly observe?: (lastIndex: LogIndex) => unknown;
}

/** The environment that clients run in. */
export interface WorkloadWorld<Operation extends ClientOperation> {
  readonly schedule: Schedule;
  readonly limits: Limits;
  readonly scheduler: Scheduler;
  readonly network: ClientNetwork;
  /** Returns the member that runs on a node, for calls that need no connection. */
  readonly nodeAt: (slot: number) => RaftNode | undefined;
  /** Kills a node that runs, and starts it again. `why` says what the operator does. */
  readonly restart: (slot: number, why: string) => void;
  /** Adds a command to the trace that a node proposes by itself. */
  readonly onOwnCall: (slot: number, text: string) => void;
  /** Returns what the checks know about the present cluster. */
  readonly ghost: () => Ghost;
  readonly checks: () => ApplicationChecks<ClientOperation>;
  /** Counts a situation that a batch has to reach. */
  readonly count: (state: State) => void;
  readonly onInvoke: (operation: Operation) => void;
  readonly onReturn: (operation: Operation) => void;
}

/** One incarnation of a node. `isForeign`: it belongs to another cluster. */
export interface StartedMember {
  readonly slot: number;
  readonly node: RaftNode;
  readonly actor: Actor;
  readonly clock: Clock;
  readonly oscillator: Oscillator;
  readonly isForeign: boolean;
  /** Lets another thread read the state, if that is on disk. */
  readonly readerFor?: ((thread: Actor) => StoreReader) | undefined;
}

export interface Workload<Operation extends ClientOperation> {
  /** All calls so far, in the order in which they began. */
  readonly history: readonly Operation[];
  /**
   * Longest time in milliseconds until something expires that the calls have created. Until then, the cluster writes even without
   * calls. Default 0.
   */
  readonly maxTtlMs?: number;
  /** Whether the cluster can write at any time without calls, for example because of a schedule. Default false. */
  readonly isNeverSilent?: boolean;
  /** Whether `checkEnd` needs a moment at which all members have applied such writes. Default false. */
  readonly endsInAgreement?: boolean;
  /** Returns the time at which the state of a member has last changed. With it, `checkEnd` runs only when watches have had time to follow. */
  readonly changedAtUs?: () => number;
  /** Checks what a later write would repair. Called when the nodes have agreed, and had no fault since, for an election timeout. */
  readonly checkIdle?: () => void;
  /** Time in milliseconds that `finish` may need, if this is longer than calls usually take. */
  readonly finishMs?: number;
  /** Called when a member has started, before its first turn. */
  onStarted?(member: StartedMember): void;
  /** Schedules all planned operations. */
  start(): void;
  /** Makes up to `count` calls at once, from a client that connects directly to this node. */
  burst(slot: number, count: number): void;
  /** Makes calls that must succeed now, from every client that follows redirects to the leader. */
  callByAll(deadlineMs: number): readonly FinalCall[];
  /** Finishes the work that the calls have begun, after the faults have ended. Is called once. */
  finish?(deadlineMs: number): readonly FinalCall[];
}

/** A call of the liveness phase. Its fields are set when it ends. */
export interface FinalCall extends Pick<ClientOperation, "client" | "outcome" | "error"> {
  /** The probable reason if the call gets no answer. */
  readonly doubt?: string;
}
