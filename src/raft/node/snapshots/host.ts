/** The node, as its snapshots see it. */

import type { Message } from "../../../core/message.ts";
import type { LogIndex, NodeId } from "../../../core/types.ts";
import type { Host } from "../../cluster/part.ts";
import type { Parts } from "../../cluster/parts.ts";

export interface SnapshotHost extends Host {
  readonly parts: Parts;
  readonly applier: Host["applier"] & { flushAt(index: LogIndex): Promise<unknown> | undefined };
  readonly damage: Host["damage"] & {
    readonly isFound: boolean;
    readonly mayHandOver: boolean;
    readonly halt: string | undefined;
  };
  /** Halts the member if damage has caused this failure of a flush. Otherwise throws the error. */
  readonly haltOn: (error: unknown) => void;
  /** Whether neither `apply`, a repair nor the flush of a capture is using the state machine, and damage has not halted it. */
  readonly isMachineIdle: boolean;
  /** A suspended member sends its state to other members only at an operator's request. */
  readonly availability: { readonly suspension: string | undefined; readonly isWrong: boolean };
  /** Queues a peer's message for the core's next turn, unless the inbox is full. */
  deliver(message: Message): void;
  /** Records that a part of a long message has arrived. It needs no turn: only the response to the next heartbeat depends on it. */
  onProgress(from: NodeId): void;
}
