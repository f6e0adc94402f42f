/**
 * The interface for extensions: all that a state machine of this package can ask of its node beyond `StateMachine`. It is not public, so any
 * version can change it.
 */

import type { LogIndex, NodeId, Term } from "../../core/types.ts";
import type { Clock } from "./clock.ts";
import type { Logger } from "./logger.ts";
import type { DefinitionStatus } from "./members.ts";
import type { StateFiles } from "./state-files.ts";
import type { AppliedCommand, LeaderTask, LedCluster, StateMachine } from "./state-machine.ts";
import type { WatermarkFile } from "./storage.ts";
import type { Wait } from "./waiting.ts";

/** A state machine as the node calls it. Every `StateMachine` is one, because all additions are optional. */
export interface ExtendedMachine<
  Result = unknown,
  Query = unknown,
  Answer = unknown,
> extends StateMachine<Result, Query, Answer> {
  readonly extension?: Extension<Result> | undefined;
  /** Gets `maxBytes` only with `Extension.stopsEarly`. */
  apply(
    commands: readonly AppliedCommand[],
    maxBytes?: number,
  ): readonly Result[] | Promise<readonly Result[]>;
  query(
    query: Query,
    index?: LogIndex,
    agreedTime?: AgreedTime,
  ): Answer | Wait | Promise<Answer | Wait>;
}

/**
 * The services that a state machine wants from its node. Make it a plain object, because wrappers of the state machine copy it. A `payload`
 * is what `apply` would receive. `ServerExtension` adds the services of the server for clients.
 */
export interface Extension<Result = unknown> {
  // Before a command enters the log

  /**
   * Converts a command of `RaftNode.propose` or `whileLeading` to its payload. By default the payload is the command itself. If it throws,
   * the command is rejected with `RAFT_INVALID_COMMAND`.
   */
  encodeCommand?(command: Uint8Array, isOfLeaderTask?: boolean): Uint8Array;
  /** Returns the payload that enters the log in place of a caller's. If it throws, the command is rejected as by `checkCommand`. */
  readonly prepareCommand?: ((payload: Uint8Array) => Uint8Array) | undefined;
  /** Returns whether a payload is the result of `prepareCommand`. Only members may send such a payload. It must not throw. */
  readonly isPrepared?: ((payload: Uint8Array) => boolean) | undefined;
  /** Returns `RemoteStatus.remark`. */
  readonly remark?: (() => string | undefined) | undefined;
  /** Returns a query that passes its answer through `check`, which can throw, instead of copying it. `outer` may wrap the state machine. */
  readonly checkingAnswer?: (
    outer: { readonly query: unknown },
    query: unknown,
    check: (answer: unknown) => unknown,
  ) => unknown;
  /** Returns what turns an `ExactQuery` into a query whose answer is a text. `parse` gets the client's query. `outer` is as above. */
  readonly exactQueries?: (outer: { readonly query: unknown }) =>
    | {
        queryFor(
          text: string,
          seen: string | undefined,
          parse: (query: unknown) => unknown,
        ): unknown;
      }
    | undefined;
  /** Returns how many writes a command contains. Default 1. Only metrics use it. It must not throw, whatever the bytes are. */
  readonly writesIn?: (payload: Uint8Array) => number;
  /**
   * Returns a function that adds time information to commands, or `undefined`. Only needed if the state depends on the wall clock; the
   * members then compare their clocks. The leader calls `stamper` before it appends commands, and passes each payload through the returned
   * function. `origin` is the agreed wall-clock time (milliseconds since 1970) minus the cluster time, and rarely changes within a term. It
   * is `undefined` if no majority of the clocks agrees. Neither function may throw.
   */
  stamper?: ((term: number, origin: number | undefined) => Stamper | undefined) | undefined;

  /** Runs the commands on the leader. A state machine with a runner must also be `supervised`. */
  readonly runner?: Runner | undefined;

  // Applying and restoring

  /**
   * Whether `apply` may stop as soon as its results and changes take up `maxBytes` of memory, and return fewer results. The node then passes
   * the remaining commands again.
   */
  readonly stopsEarly?: boolean | undefined;
  /** The files of the tables, if they hold the whole state and `restore` passes its argument to them unchanged. */
  readonly files?: StateFiles | undefined;
  /** Called after the log entries in a backup were applied. The next command belongs to another cluster, and does not follow them. */
  onBackupApplied?(): void;

  // With the sessions of clients

  /**
   * Replaces `apply` and `stopsEarly`. It applies the commands that `next` returns, until none is left or they have used
   * `maxBytes` of memory. It takes them one by one, because taking a command already updates the command's session.
   */
  applyEach?(
    next: () => AppliedCommand | undefined,
    maxBytes?: number,
  ): readonly Result[] | Promise<readonly Result[]>;
  /** Returns whether a result means that the command had no effect and may be resent with the same number. Default: always false. */
  isProvisional?(result: Result): boolean;
  /** Returns the result of one of the commands that share a payload. Without it, a command with a `count` is invalid. */
  resultAt?(result: Result, position: number): Result;

  // Between the members

  /**
   * Called on each member after a comparison of the states at this log index, if they have differed in it or in the one before. Clients may
   * have read wrong values up to then.
   */
  onDispute?(index: LogIndex): void;
  readonly announcer?: Announcer | undefined;
  readonly supervised?: Supervised | undefined;
}

/** Converts a payload before the leader appends it to the log. `apply` receives the converted payload. */
export type Stamper = (payload: Uint8Array) => Uint8Array;

/**
 * Returns the time in milliseconds since 1970 on which a majority of the members agrees, or `undefined` if no majority agrees. Local reads
 * do not get this function. A query may use the time to wait for a command that is due, but the answer must not depend on the time.
 */
export type AgreedTime = () => number | undefined;

/** The cluster as the node passes it to a `LeaderTask`. */
export interface ExtendedCluster extends LedCluster {
  /** The time in milliseconds since 1970 on which a majority of the members agrees. `undefined` without a majority or a `stamper`. */
  readonly wallTime?: number | undefined;
  readonly members?: LedMembers | undefined;
  /** Asks for an early next call: after the command of this call was applied, or at once if this call has returned already. */
  readonly callSoon?: () => void;
}

/** Lets a state machine tell the leader about the code of its member, outside of the log. Texts can be lost, repeated or late. */
export interface Announcer {
  /** The text for `LedMember.announcement`. The node reads it in each turn. */
  readonly announcement: string;
  /** Whether the state machine is ready. `RaftNode.ready` waits for it. */
  readonly isReady: boolean;
  /** Says why the member is not ready, if that needs an operator. */
  readonly waitingFor: string | undefined;
  /** Says what a member that is not ready does meanwhile, such as `"checks its data"`. */
  readonly progress?: string | undefined;
  /** Receives the text that the leader has passed to `LedMember.answer`. */
  onAnswer(text: string, member: AnnouncingMember): void;
}

/** The member on which an `Announcer` runs. */
export interface AnnouncingMember {
  readonly logger: Logger;
  /** Resolves with the answer to a query. Rejects like `RaftNode.read`. */
  readonly read: (query: unknown, consistency: "linearizable" | "local") => Promise<unknown>;
}

/** A member as the leader sees it. */
export interface LedMember {
  readonly id: string;
  readonly name: string;
  /** The last announcement of the member, or `undefined` if none has arrived in this term. */
  readonly announcement: string | undefined;
  /** Whether it has not responded for four election timeouts. */
  readonly isUnreachable: boolean;
  /** Time in milliseconds for which it has not responded to this leader. */
  readonly silentMs: number;
  /** The format version of the member, or `undefined` until it has introduced itself. */
  readonly formatVersion: number | undefined;
  /** Whether it is a voter that responds and has an intact state. */
  readonly canLead: boolean;
  /** Whether it responds, but its state is wrong or lost. */
  readonly isIneligible: boolean;
  readonly answer: (text: string) => void;
}

/** With `discover`, one of the `needed` members gets a vote, and the `held` ones only if no other member can take it. */
export type VoteAdvice = Readonly<Record<"needed" | "held", readonly LedMember[]>>;

/** The members of a cluster whose state machine has an `announcer`. */
export interface LedMembers {
  readonly all: readonly LedMember[];
  readonly isMajority: (members: readonly LedMember[]) => boolean;
  readonly advise: (advice: VoteAdvice) => void;
  /**
   * Starts a leadership transfer to one of these members, and returns its name. Does nothing if another transfer is in progress, or if all
   * of them have just failed to take over.
   */
  readonly handOver: (to: readonly LedMember[]) => string | undefined;
}

/** Turns a command into the entries that the log gets in its place. The leader works on one run at a time. */
export interface Runner {
  /** Whether the log has the commands themselves, as long as a member may have the previous release. */
  readonly logsCommands?: boolean | undefined;
  /** Returns whether a payload is the last entry of a run. Later entries build on it, so `apply` must get it. */
  hasRun(payload: Uint8Array): boolean;
  /** Returns whether another run may begin before the earlier ones of this term are applied. */
  hasRoom(term: Term): boolean;
  begin(payload: Uint8Array, place: RunPlace): Run;
}

/** The index and the time of the next entry when a run begins, and the maximum size in bytes of each of its entries. */
export interface RunPlace extends Omit<AppliedCommand, "payload"> {
  readonly maxBytes: number;
}

export interface Run {
  /** Works for a few milliseconds. Returns the entries once the work is done. The caller of the command gets the result of the last one. */
  readonly step: () => readonly Uint8Array[] | undefined;
  /** Returns whether a full disk may take the entries. Call it right after the last step. */
  readonly shrinks: () => boolean;
  /** Gets the index of the last entry once that is in the log, or `undefined` if it never will be. */
  readonly end: (index: LogIndex | undefined) => void;
}

/** A state machine whose leader makes decisions of its own, like that of a definition. */
export interface Supervised {
  /** Log index of the last entry that may have changed the state. */
  readonly changedAt: LogIndex;
  /** Whether an entry of the previous release waits for its confirmation. The state must not be saved or sent until then. */
  readonly isUnconfirmed?: boolean | undefined;
  /** See `MachineLoad.graceMs`. */
  readonly graceMs: number;
  /** Called once, before all other methods of the state machine. */
  start(host: MachineHost): void;
  onTurn(now: number): void;
  /** Whether the state machine waits for an operator. `Announcer.waitingFor` says why. */
  readonly needsOperator: boolean;
  readonly status: DefinitionStatus;
  /** Returns whether the leader of this term must append no commands until its next decision. */
  holdsCommands(term: Term): boolean;
  /** A snapshot should soon replace the log up to this index, because later code may be unable to apply it. */
  readonly snapshotThrough: LogIndex;
  /** Returns a command that the leader runs ahead of all waiting ones. The next call comes after it was applied. */
  decide(cluster: LedCluster, members: LedMembers): Uint8Array | undefined;
  /** Called if the node's option `whileLeading` returns no command. */
  whileLeading: LeaderTask;
}

/** The services of the node for a `Supervised` state machine. */
export interface MachineHost {
  readonly id: NodeId;
  readonly load?: MachineLoad;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly watermark: WatermarkFile | undefined;
  /** The last index of the log and the member's term, at the start. */
  readonly logAtStart: { readonly index: LogIndex; readonly term: Term };
  /** Returns the log index of the snapshot with which a restart would begin. */
  savedIndex(): LogIndex;
  leader(): NodeId | undefined;
  /** Asks for a comparison of the states from this index on. Returns whether one has found that this member is in the majority, or that there is none. */
  compare(index: LogIndex): boolean;
}

/** Describes slow work of a state machine. The node reads these fields in each turn. */
export interface MachineLoad {
  /** Time in milliseconds for which a member may block its event loop. The others wait that much longer for it. */
  graceMs: number;
  /** Whether commands wait for a snapshot or a comparison. */
  isHolding: boolean;
  /** Set by the node when it stops. The state machine then abandons the work. */
  isStopped: boolean;
}
