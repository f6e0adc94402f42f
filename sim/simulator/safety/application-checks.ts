/** The interface for checks that depend on the application, in addition to the properties of Raft. */

import type { ClientOperation } from "../engine/trace.ts";
import type { NodeView } from "./ghost.ts";
import type { AppliedCommand } from "../../../src/raft/interfaces/state-machine.ts";
import type { LogIndex } from "../../../src/core/types.ts";

/** Receives the events of nodes and clients, and reports violations to the ghost. */
export interface ApplicationChecks<Operation extends ClientOperation> {
  /** Number of calls that were recognised as duplicates, and so did not take effect twice. */
  readonly duplicates: number;
  /** Called when the golden log may have grown. */
  onCommit(): void;
  /** Called at the end of the step in which a node's state machine received these commands. */
  onApplied(view: NodeView, batch: AppliedBatch): void;
  /** Checks the bytes of a snapshot at `index` that this node has taken, installed or restored. */
  checkSnapshot(view: NodeView, index: LogIndex, chunks: readonly Uint8Array[]): Promise<void>;
  onInvoke(operation: Operation): void;
  onReturn(operation: Operation): void;
  /**
   * Checks the whole run, if there was no violation before. `settled`: the nodes that are at rest and have applied all
   * committed entries. It is empty if there was no liveness phase.
   */
  checkEnd(history: readonly Operation[], settled: readonly number[]): void | Promise<void>;
}

export interface AppliedBatch {
  readonly commands: readonly AppliedCommand[];
  readonly results: readonly unknown[];
  /** The return value of `observe` of the application's member. */
  readonly observed: unknown;
}
