/**
 * The trace: what happened in a run, as plain data. Stories, pages and the checkers of histories use it. Without a
 * listener, no events are created.
 *
 * `step` is the number of events that the scheduler has run. It orders the events of the same microsecond, and
 * histories use it as their clock.
 */

import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";
import type { EntryId, LogIndex, Role, Term } from "../../../src/core/types.ts";
import type { Action, ActionType, DamageKind, MessageType } from "../schedule/action.ts";

interface Stamp {
  readonly step: number;
  readonly timeUs: number;
}

/** An event of the trace. `node` is a number from 0. */
export type TraceEvent = Stamp &
  (
    | { readonly type: "start"; readonly node: number; readonly incarnation: number }
    | {
        readonly type: "crash";
        readonly node: number;
        /** Number of batches that were lost because they were not synced. */
        readonly lostBatches: number;
      }
    /** The node has stopped because of an error, or could not start. */
    | { readonly type: "stop"; readonly node: number; readonly code: string; readonly text: string }
    | {
        readonly type: "role";
        readonly node: number;
        readonly role: Role;
        readonly term: Term;
        readonly votedFor: string | undefined;
      }
    | {
        readonly type: "append";
        readonly node: number;
        readonly first: EntryId;
        readonly last: EntryId;
        readonly lastIndex: LogIndex;
      }
    | { readonly type: "truncate"; readonly node: number; readonly from: LogIndex }
    | {
        readonly type: "durable";
        readonly node: number;
        readonly term: Term;
        readonly lastIndex: LogIndex;
      }
    | {
        readonly type: "commit";
        readonly node: number;
        readonly index: LogIndex;
        readonly term: Term;
      }
    | { readonly type: "apply"; readonly node: number; readonly index: LogIndex }
    | { readonly type: "snapshot-taken"; readonly node: number; readonly index: LogIndex }
    | { readonly type: "snapshot-installed"; readonly node: number; readonly index: LogIndex }
    | { readonly type: "snapshot-restored"; readonly node: number; readonly index: LogIndex }
    | {
        readonly type: "send";
        readonly node: number;
        readonly to: number;
        /** Id of the message. All its copies have the same. */
        readonly packet: number;
        readonly message: MessageType;
        readonly term: Term;
        /** The important fields of the message, as text. */
        readonly text: string;
      }
    | {
        readonly type: "deliver";
        readonly node: number;
        readonly from: number;
        readonly packet: number;
      }
    | {
        readonly type: "lose";
        readonly node: number;
        readonly to: number;
        readonly packet: number;
        readonly reason: LossReason;
      }
    | {
        readonly type: "fault";
        readonly fault: number;
        readonly action: Action;
        /** The nodes that the fault affects. */
        readonly nodes: readonly number[];
        /** The end of the fault, or `undefined` if it has no duration. */
        readonly untilUs: number | undefined;
      }
    /** A record was damaged permanently. */
    | ({ readonly type: "damage"; readonly node: number } & Damage)
    | { readonly type: "fault-end"; readonly fault: number; readonly action: ActionType }
    | { readonly type: "invoke"; readonly operation: ClientOperation }
    | { readonly type: "return"; readonly operation: ClientOperation }
    | {
        readonly type: "phase";
        readonly phase: "safety" | "liveness";
        /** In the liveness phase, the nodes that must make progress. */
        readonly core: readonly number[];
      }
    /** An operator or a script has acted on a node. With `isCall`, the node has proposed a command by itself. */
    | {
        readonly type: "operator";
        readonly node: number;
        readonly text: string;
        readonly isCall?: true;
      }
    | { readonly type: "violation"; readonly violation: Violation }
  );

/**
 * Reasons for the loss of a message. `"gone"`: the receiving process is dead. `"refused"`: the receiver did not accept
 * the sender's connection.
 */
export type LossReason =
  "loss" | "cut" | "filter" | "size" | "capacity" | "reset" | "gone" | "refused";

export interface Violation {
  /** Name of the violated property in the list of `docs/reference/simulator.md`, such as `one-leader-per-term`. */
  readonly property: string;
  /** A sentence that says what is wrong, with the values. */
  readonly text: string;
  readonly node: number | undefined;
  readonly step: number;
  readonly timeUs: number;
}

/**
 * A call of a client, including all its attempts. The last fields are set when it ends. Applications add fields of
 * their own.
 */
export interface ClientOperation {
  readonly id: number;
  readonly client: number;
  /** The request as text. */
  readonly call: string;
  readonly startStep: number;
  readonly startUs: number;
  endStep: number | undefined;
  /** `undefined` until the call ends. `"rejected"`: the call has no effect, now or later. */
  outcome: "ok" | "rejected" | "unknown" | undefined;
  /** Code of the error, if the call failed. */
  error: string | undefined;
  /** If the outcome is `"ok"`: the log index of the write, or an index whose state the read reflects. */
  index: LogIndex | undefined;
  /** If the outcome is `"ok"`: the answer as text. */
  answer: string | undefined;
}

/** Returns a call that begins now. */
export function newOperation(
  { steps: startStep, nowUs: startUs }: { readonly steps: number; readonly nowUs: number },
  id: number,
  client: number,
  call: string,
): ClientOperation {
  const result = { outcome: undefined, error: undefined, index: undefined, answer: undefined };
  return { id, client, call, startStep, startUs, endStep: undefined, ...result };
}

/** Permanent damage to a record on a disk. */
export interface Damage {
  readonly key: string;
  readonly how: DamageKind | "lost-batch";
  /** The entries that are lost with the record. `"all"`: the disk cannot be opened without the record. */
  readonly entries: readonly EntryId[] | "all";
}

/** Returns whether the damage affects an entry. */
export function damages({ entries }: Damage, { term, index }: EntryId): boolean {
  return entries === "all" || entries.some((id) => id.index === index && id.term === term);
}

/** A message between two nodes, with its encoded bytes. */
export interface Packet {
  readonly id: number;
  readonly from: number;
  readonly to: number;
  readonly message: PeerMessage;
  readonly bytes: Buffer;
}
