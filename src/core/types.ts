/**
 * The data types of the algorithm (paper, section 5 and figure 2): ids, log entries,
 * configurations, snapshots and durable writes.
 *
 * Indexes and terms are integers below 2^53. Index 0 is the position before the first entry, and term 0 is
 * the term before the first election.
 */

/**
 * Identifies a member and its disk: 1 to 128 characters, never used again for another disk. Nodes use the member's name, a slash and the
 * start of the storage id, for example `n1/6f2a91c0`. The core treats the id as opaque.
 */
export type NodeId = string;

/** A logical clock that increases with each election (section 5.1). A term has at most one leader. */
export type Term = number;

/** A position in the log. The first entry has index 1. */
export type LogIndex = number;

/** The three states of a server (section 5.1) and pre-candidate, which PreVote adds (thesis 9.6). */
export type Role = "follower" | "pre-candidate" | "candidate" | "leader";

/** Identifies a log entry. Two logs that contain the same id are identical up to that entry (Log Matching, section 5.3). */
export interface EntryId {
  readonly term: Term;
  readonly index: LogIndex;
}

/** A server that belongs to the cluster. */
export interface Member {
  readonly id: NodeId;
  /** `host:port`, the address for peers and for clients. */
  readonly address: string;
}

/**
 * The members of the cluster. While `votersOutgoing` is not empty, the configuration is joint (section 6): each
 * decision then needs a majority of `voters` and a majority of `votersOutgoing`.
 */
export interface Configuration {
  /** A random text that tells clusters apart. `""` in the empty configuration of a server without a cluster. */
  readonly clusterUid: string;
  readonly voters: readonly Member[];
  readonly votersOutgoing: readonly Member[];
  /** Members that receive the log but do not vote (thesis 4.2.1). A learner does vote if it is also in `voters` or `votersOutgoing`. */
  readonly learners: readonly Member[];
  /**
   * The last change that was requested. While it is pending, the members that it adds receive the log like learners.
   * Because it is in the log, every later leader can finish it.
   */
  readonly change?: RequestedChange;
  /**
   * The ids of all former members, and of voters that lost their vote when a change was cancelled. Absent if there are none. An id in
   * this list is never added again, so the list proves a removal even to a member that has only a part of the log.
   */
  readonly removed?: readonly NodeId[];
}

/** A membership change (thesis, chapter 4). Any number of members can be added and removed in one change. */
export interface MembershipChange {
  /** The members to add, and existing members that change from learner to voter or from voter to learner. */
  readonly add: readonly { readonly member: Member; readonly learner: boolean }[];
  readonly remove: readonly NodeId[];
  /** Whether the cluster has made this change by itself. Then no member is removed permanently, so a dropped member can return with its disk. */
  readonly isAutomatic?: boolean | undefined;
}

/** A membership change, and whether it is pending, done or cancelled. */
export interface RequestedChange extends MembershipChange {
  readonly state: "pending" | "done" | "cancelled";
}

/** A configuration and the index of its log entry; index 0 is the configuration before the first entry. */
export interface LoggedConfiguration {
  readonly index: LogIndex;
  readonly configuration: Configuration;
}

/** The range from `start` to `end` (exclusive) of a buffer that many entries share. The bytes must not be changed. */
export interface EncodedBytes {
  readonly block: Uint8Array;
  readonly start: number;
  readonly end: number;
}

interface EntryHeader extends EntryId {
  /** Cluster time in milliseconds, set by the leader. It never decreases along the log. */
  readonly time: number;
  /**
   * Cache for the entry in its encoded form, which is the same in messages and on disk. Only the entry codec uses it;
   * new entries start with `undefined`.
   */
  encoded: EncodedBytes | undefined;
}

/** A command for the state machine. */
export interface CommandEntry extends EntryHeader {
  readonly kind: "command";
  readonly payload: Uint8Array;
}

/** The empty entry that each leader appends first (section 8). The state machine does not see it. */
export interface NoOpEntry extends EntryHeader {
  readonly kind: "no-op";
}

/** A membership change. It takes effect when it is appended, not when it is committed (section 6). */
export interface ConfigurationEntry extends EntryHeader {
  readonly kind: "configuration";
  readonly configuration: Configuration;
}

/** An entry of the log. */
export type Entry = CommandEntry | NoOpEntry | ConfigurationEntry;

/** Consecutive entries of one term. The run ends before the `firstIndex` of the next run, or at the end of the log. */
export interface TermRun {
  readonly term: Term;
  readonly firstIndex: LogIndex;
}

/** The persistent state of figure 2 without the log. It also has the commit index, which speeds up a restart. */
export interface HardState {
  readonly currentTerm: Term;
  readonly votedFor: NodeId | undefined;
  readonly commitIndex: LogIndex;
  /** Time for which the server must not vote after a restart, because a leader lease may rely on its promise. In whole milliseconds. */
  readonly promiseMs: number;
}

/** Describes a snapshot (section 7). The storage keeps its bytes under `id`. */
export interface SnapshotMeta {
  /** The id of the snapshot, unique across all members. `""` is the empty snapshot at index 0. */
  readonly id: string;
  /** The last entry that the snapshot replaces. */
  readonly lastIncluded: EntryId;
  /** Cluster time of the last included entry, in milliseconds. */
  readonly time: number;
  /** The active configuration at `lastIncluded`. It may be a joint configuration. */
  readonly configuration: LoggedConfiguration;
}

/**
 * One atomic write to the storage. A core numbers its writes 1, 2, 3 and so on, and the storage applies them in this
 * order, each one completely or not at all. Within a write the order is: truncation, snapshot, entries, compaction.
 */
export interface Write {
  readonly sequence: number;
  readonly hardState: HardState | undefined;
  /** Remove the entries at this index and above. */
  readonly truncateFrom: LogIndex | undefined;
  /** Append these consecutive entries. The first one follows the end of the truncated log, or the snapshot. */
  readonly entries: readonly Entry[];
  /**
   * Make this snapshot the current snapshot. If it was never staged, it has no chunks. If the truncated log does not contain
   * `lastIncluded`, remove all log entries; the log then starts after the snapshot.
   */
  readonly snapshot: SnapshotMeta | undefined;
  /** The storage may delete the entries up to and including this one. It is never above the snapshot's `lastIncluded`. */
  readonly compactTo: EntryId | undefined;
}

/** The state that a storage found when it was opened, complete enough to start a core. */
export interface StoredState {
  readonly hardState: HardState;
  readonly snapshot: SnapshotMeta;
  /** The last entry that was deleted. It is never above `snapshot.lastIncluded`. */
  readonly compacted: EntryId;
  readonly lastIndex: LogIndex;
  /** Cluster time of the last entry in milliseconds, or of the snapshot if the log is empty. */
  readonly lastTime: number;
  /** The terms of all entries from `compacted.index + 1` to `lastIndex`, in ascending order. */
  readonly runs: readonly TermRun[];
  /** The last configuration at or below the snapshot, and every later one in the log, in ascending order of index. */
  readonly configurations: readonly LoggedConfiguration[];
}

/** A follower, and the term that it had at some moment after a read began (see `read-index.ts`). */
export interface Confirmation {
  readonly id: NodeId;
  readonly term: Term;
}
