/** Settings and services that all parts of a node share. */

import type { Message } from "../core/message.ts";
import type { Input } from "../core/ready.ts";
import type { NodeId } from "../core/types.ts";
import type { NoteChange } from "../interfaces/state-machine.ts";
import type { PeerIdentity } from "../interfaces/transport.ts";
import type { Settings } from "./options.ts";
import type { Space } from "./disk-space.ts";
import type { Damage } from "./damage.ts";

export interface NodeContext extends Settings {
  readonly space: Space;
  readonly damage: Damage;
  /** Queues a report of the node itself for the core's next turn. */
  readonly report: (input: Input) => void;
  /** Queues a peer's message for the core's next turn, unless the inbox is full. */
  readonly deliver: (message: Message) => void;
  /** Notes what another member says about itself, and connects to it. */
  readonly onPeer: (peer: PeerIdentity) => void;
  /** Returns what another member has last said about itself, if anything. */
  readonly introductionOf: (id: NodeId) => PeerIdentity | undefined;
  /**
   * Returns whether the state of this member is wrong, or is being repaired. Such a state is sent to other members only at an operator's
   * request.
   */
  readonly isSuspended: () => boolean;
  /** See `Verifier.isDisputed`. */
  readonly isDisputed: () => boolean;
  /** See `Applier.capture`. */
  readonly capture: <Value>(start: () => Promise<Value>, flushes?: boolean) => Promise<Value>;
  /** Returns the node's own notes for a flush. */
  readonly notes: () => readonly NoteChange[];
  /** Makes `stop` wait for this task. If the task fails, the node stops with its error. */
  readonly track: (task: Promise<unknown>) => void;
}
