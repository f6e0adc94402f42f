/** The inputs of a core and its outputs. The program that passes them on is the core's driver. */

import type { Message } from "./message.ts";
import type {
  Configuration,
  Entry,
  EntryId,
  LogIndex,
  MembershipChange,
  NodeId,
  SnapshotMeta,
  Term,
  Write,
} from "./types.ts";

/** An event that the driver reports to the core. */
export type Input =
  /** Time has passed. Due at `raft.deadline`; an earlier tick does no harm. */
  | { readonly type: "tick" }
  /** A message from another member has arrived. */
  | { readonly type: "message"; readonly message: Message }
  /**
   * A part of a long message or of a snapshot has arrived from this member. Without this input, a leader whose entries need more than three
   * election timeouts to arrive would step down, and its followers would consider it silent.
   */
  | { readonly type: "receiving"; readonly from: NodeId }
  /**
   * The state machine waits for threads that the application keeps busy. The next leader would probably have the same load. So until its
   * next check, a leader hands over only if its state machine has been stuck for 20 election timeouts.
   */
  | { readonly type: "crowded" }
  /** Sets `graceMs` and `isHolding` of the state. */
  | { readonly type: "load"; readonly graceMs: number; readonly isHolding: boolean }
  /**
   * The process of this member seems to have ended, for example because it refuses connections. If it is the leader, its followers elect
   * another one without waiting for their election timeouts. This is a hint: it may be wrong, late or missing. It has no effect without the
   * options `preVote` and `checkQuorum`.
   */
  | { readonly type: "peerGone"; readonly from: NodeId }
  /**
   * Append the first configuration of a new cluster as entry 1 of term 1. The log must be empty. Each member of the
   * configuration does this once; the first voter then starts the first election.
   */
  | { readonly type: "bootstrap"; readonly configuration: Configuration }
  /** Begin a new cluster with this snapshot, whose chunks are staged and whose only voter is this server. The log must be empty. */
  | { readonly type: "bootstrapFrom"; readonly snapshot: SnapshotMeta }
  /** Append these commands to the log, in this order. The core answers in the same turn, with one element of `Ready.proposed`. */
  | { readonly type: "propose"; readonly commands: readonly Uint8Array[] }
  /**
   * Confirm an index at which queries return current data (thesis 6.4). A follower asks its leader for it. The core answers in
   * `Ready.reads` with the same `batch`, possibly many turns later. If `lease` is true, the leader may rely on its leader lease instead of a
   * round of heartbeats (thesis 6.4.1).
   */
  | { readonly type: "read"; readonly batch: number; readonly lease: boolean }
  /**
   * Ask for a read lease. Pass this input in every turn while the server wants the lease. Until `state.readLease.until`, this server has
   * every committed entry: either in a `Write` that it has returned, or in the log that it started with. The speeds of the clocks must
   * differ by less than 10 %.
   */
  | { readonly type: "reading" }
  /**
   * Transfer the leadership to `target` (thesis 3.10), or to the most up-to-date voter if it is `undefined`. Only a leader
   * acts on it.
   */
  | { readonly type: "transfer"; readonly target: NodeId | undefined }
  /**
   * Says whether this server is ineligible to lead, for example because its state is wrong. Leaders then do not hand over to it. With `peer`, it
   * tells a leader the same about another member, until that member's next response to a heartbeat.
   */
  | { readonly type: "eligibility"; readonly isIneligible: boolean; readonly peer?: NodeId }
  /** Tells a leader whether another member is about to stop. The leader then prefers other targets for a transfer. */
  | { readonly type: "leaving"; readonly peer: NodeId; readonly isLeaving: boolean }
  /**
   * Add and remove members (thesis, chapter 4). The core answers in the same turn, with one element of `Ready.changes`. The change
   * has ended when `change` of the last committed configuration says so. A repeated request is not carried out again, but a
   * new request can start a cancelled change again. `repeated`: an earlier request may already have started the change.
   * `addresses`: the newest known addresses of members. They are written to the log, so that new members find the others.
   * An automatic change that names no member only writes them.
   */
  | {
      readonly type: "changeMembers";
      readonly change: MembershipChange;
      readonly repeated: boolean;
      readonly addresses?: ReadonlyMap<NodeId, string>;
    }
  /** Cancel the change in progress. The core answers in the same turn, with one element of `Ready.changes`. */
  | { readonly type: "cancelChange" }
  /** The write with this sequence number and all earlier writes are durable. */
  | { readonly type: "persisted"; readonly sequence: number }
  /** The last `ApplyTask` has ended, and the state machine has applied the log up to `index`. */
  | { readonly type: "applied"; readonly index: LogIndex }
  /**
   * A snapshot of the state machine at `index` is staged on disk under `id`. `index` is at most `lastApplied`. The log
   * up to `compactTo` may be deleted.
   */
  | {
      readonly type: "snapshotTaken";
      readonly id: string;
      readonly index: LogIndex;
      /** Cluster time of the entry at `index`, in milliseconds. */
      readonly time: number;
      readonly compactTo: LogIndex;
    }
  /** Answers a `ReadEntries`. `entries` is `undefined` if they have been compacted or if the read was cancelled. */
  | {
      readonly type: "entriesRead";
      readonly request: ReadEntries;
      readonly entries: readonly Entry[] | undefined;
    }
  /** A `SendSnapshot` has ended, successfully if `delivered` is true. */
  | {
      readonly type: "snapshotSent";
      readonly peer: NodeId;
      readonly id: string;
      readonly delivered: boolean;
    };

/**
 * The reason why a core refuses a command or a read. `not leader`: this server is not the leader. For a read, it also means that no leader
 * has answered. `overloaded`: a limit in `RaftOptions` has been reached.
 */
export type CallRefusal = "not leader" | "transferring" | "overloaded";

/**
 * The result of a `propose` input. `accepted` commands were appended to the log, starting at `first`. The remaining commands were refused.
 */
export interface Proposed {
  readonly first: EntryId;
  readonly accepted: number;
  /** The reason why commands were refused, or `undefined` if all commands were accepted. */
  readonly refusal: CallRefusal | undefined;
}

/**
 * Answers a `changeMembers` or `cancelChange` input: the request is in the log, or it was refused. `pending`: another change is in
 * progress. `no change`: there is no change to cancel. `no voters`: no voter would be left. `contradiction`: the change removes a server
 * that is not a member, adds a removed id, or names a member twice.
 */
export type ChangeAnswer =
  | "accepted"
  | "not leader"
  | "transferring"
  | "pending"
  | "no change"
  | "no voters"
  | "contradiction";

/** Answers a `read` input: queries may run as soon as `index` is applied (thesis 6.4), or the read was refused. */
export type ReadOutcome =
  | { readonly batch: number; readonly index: LogIndex; readonly refusal: undefined }
  | { readonly batch: number; readonly index: undefined; readonly refusal: CallRefusal };

/** A task for the state machine. When the task is done, pass the input `applied` to `step`. The core issues only one task at a time. */
export type ApplyTask =
  /** Replace the state with this snapshot. */
  | { readonly type: "restore"; readonly snapshot: SnapshotMeta }
  /**
   * Apply the entries from `from` to `to`, both included. If `entries` is `undefined`, read them from the storage;
   * applying only the first few of them is allowed.
   */
  | {
      readonly type: "entries";
      readonly from: LogIndex;
      readonly to: LogIndex;
      readonly entries: readonly Entry[] | undefined;
    };

/**
 * A request to read entries from the storage, because a follower needs entries that the core no longer has in memory. Pass the result to
 * `step` in the input `entriesRead`, with this same object as `request`.
 */
export interface ReadEntries {
  readonly peer: NodeId;
  readonly term: Term;
  readonly from: LogIndex;
  /** Index of the last entry to read (inclusive). */
  readonly to: LogIndex;
  /** Maximum total size of the entries in bytes. Return the first entry even if it is larger. */
  readonly maxBytes: number;
}

/**
 * A request to send a snapshot to `peer`, which needs entries that have been compacted. Copy its bytes to the peer, and then give the peer's
 * core a message `InstallSnapshot` with this `term` and `snapshot`: no core makes that message. When the transfer has succeeded or failed,
 * pass the input `snapshotSent` to `step`.
 */
export interface SendSnapshot {
  readonly peer: NodeId;
  readonly term: Term;
  readonly snapshot: SnapshotMeta;
}

/** The work that a turn has produced. The driver may start all of it at once and in any order. */
export interface Ready {
  /** Messages to send now. The core holds back each message that must wait for a write. */
  readonly messages: readonly Message[];
  /** The changes to pass to the storage. When they are stored, give the core the input `persisted`. */
  readonly write: Write | undefined;
  /** One answer for each `propose` input, in the same order. */
  readonly proposed: readonly Proposed[];
  /** One answer for each `changeMembers` and `cancelChange` input, in the same order. */
  readonly changes: readonly ChangeAnswer[];
  readonly reads: readonly ReadOutcome[];
  readonly apply: ApplyTask | undefined;
  readonly readEntries: readonly ReadEntries[];
  readonly sendSnapshots: readonly SendSnapshot[];
}
