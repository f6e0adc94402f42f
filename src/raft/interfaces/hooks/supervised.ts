/** The hook through which the leader makes decisions for a state machine, and what the node offers in return. */

import type { LogIndex, NodeId, Term } from "../../../core/types.ts";
import type { Clock } from "../clock.ts";
import type { Logger } from "../logger.ts";
import type { DefinitionStatus } from "../members.ts";
import type { LeaderTask, LedCluster } from "../state-machine.ts";
import type { WatermarkFile } from "../storage.ts";
import type { LedMembers } from "./announcer.ts";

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
  /**
   * Asks the members to compare their states at this index or a later one. Returns true once such a comparison has finished, and either
   * this member's state equals that of a majority, or no majority agrees on any state.
   */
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
