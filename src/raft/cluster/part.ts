/** The interface between a node and its parts. A part does one duty of a member that the Raft algorithm does not cover. */

import type { RaftOptions } from "../../core/options.ts";
import type { Raft } from "../../core/raft.ts";
import type { ChangeAnswer, Input } from "../../core/ready.ts";
import type { RaftState } from "../../core/state.ts";
import type { LogIndex, Member } from "../../core/types.ts";
import type { RaftError } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import type { AnnouncingMember } from "../interfaces/hooks/announcer.ts";
import type { NodeHooks } from "../interfaces/hooks/hooks.ts";
import type { MachineLoad } from "../interfaces/hooks/supervised.ts";
import type { Logger } from "../interfaces/logger.ts";
import type { StateMachine } from "../interfaces/state-machine.ts";
import type { Storage } from "../interfaces/storage.ts";
import type {
  Discover,
  PeerIdentity,
  PeerMessage,
  SnapshotMessage,
  Transport,
} from "../interfaces/transport.ts";
import type { Members } from "./peer-addresses.ts";
import type { Sleep, Sleeper } from "./sleep.ts";

/** A part, as the node sees it. */
export interface Part extends Partial<Sleeper> {
  readonly messages?: Partial<Handlers>;
  /** The moment in each turn at which the node calls `onTurn`. A part that has `idleUntil` is skipped while it sleeps. */
  readonly moment?: Moment;
  onTurn?(): void;
  /** Called when another member has introduced itself. */
  onPeer?(peer: PeerIdentity): void;
  /** Called between two calls of `apply`, when the part may capture the state. Not called during the sleep. */
  onIdle?(): void;
  /** Called before the state is replaced by a snapshot or a repair. Work on a captured state must end. */
  onReplacing?(): void;
  /** Called after the state was replaced. */
  onReplaced?(): void;
  /** Explains why the member may serve no clients now. */
  readonly waitingFor?: string | undefined;
  /** Ends all work, and rejects waiting calls with `error`. */
  stop?(error: RaftError): void;
}

/** The function that handles each type of message from other members. */
export type Handlers<Own extends PeerMessage = PeerMessage> = {
  readonly [Type in Own["type"]]: (message: Own & { type: Type }) => void;
};

/** A turn passes its inputs to the core, then the calls of clients. Then it sends the messages of the core, and starts a write. */
export type Moment = "before calls" | "before sending" | "after sending";

/** The node, as its parts see it. */
export interface Host extends Pick<AnnouncingMember, "read"> {
  readonly raft: Pick<Raft, "state" | "status">;
  readonly state: Readonly<RaftState>;
  readonly members: Members;
  readonly sleep: Pick<Sleep, "add" | "wake" | "isOver">;
  readonly applier: {
    readonly index: LogIndex;
    capture<Value>(start: () => Promise<Value>, flushes?: boolean): Promise<Value>;
  };
  /** The snapshots belong to the node, but get messages and turns like a part. */
  readonly snapshots: Part & {
    readonly messages: Handlers<SnapshotMessage>;
    readonly incoming: { readonly takesSpace: boolean; abandon(): boolean };
    force(): void;
  };
  readonly damage: Part & { onFound(where: string): void };
  readonly supervisor: { decideSoon(): void } | undefined;
  /** Queues an input for the core's next turn. It is never refused. */
  report(input: Input): void;
  /** Queues a request to change the members, or to cancel a change. `onAnswer` gets the answer of the core in the next turn. */
  requestChange(input: ChangeInput, onAnswer: (answer: ChangeAnswer) => void): void;
  /** Records what another member says about itself, and connects to it. */
  onPeer(peer: PeerIdentity): void;
  /** Makes this member connect to these instances, in addition to the members in its log. */
  setHints(instances: readonly Member[]): void;
  /** Ends the sleep, and schedules a turn, unless one is already scheduled. That turn handles all inputs that arrive before it starts. */
  wantTurn(): void;
  /** Makes `stop` wait for this task. If the task fails, the node stops with its error. */
  track(task: Promise<unknown>): void;
}

export type ChangeInput = Input & { type: "changeMembers" | "cancelChange" };

/** The options of a node that its parts need, with their defaults. */
export interface PartSettings {
  readonly raft: RaftOptions;
  /** Name of this member. `raft.id` is incomplete until the storage is open, because it contains the storage id. */
  readonly name: string;
  readonly address: string;
  /** The addresses in the option `members`, by name. Empty if this member joins a cluster. */
  readonly addresses: ReadonlyMap<string, string>;
  /** The addresses in the option `join`. */
  readonly join: readonly string[];
  readonly discover: Discover | undefined;
  readonly voters: number;
  /** `""` if this member has no zone. */
  readonly zone: string;
  readonly ephemeralDisk: boolean;
  readonly stateMachine: StateMachine;
  readonly hooks: Pick<NodeHooks, "announcer" | "stamper" | "applying">;
  readonly load: MachineLoad;
  readonly stateMachineName: string;
  /** The highest format version that the state machine supports. */
  readonly formatVersion: number;
  readonly storage: Storage;
  readonly transport: Transport;
  readonly verifyEveryMs: number;
  readonly limits: { readonly maxCommandBytes: number };
  readonly logger: Logger;
  readonly clock: Clock;
  readonly random: () => number;
}
