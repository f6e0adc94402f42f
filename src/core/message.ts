/**
 * The remote procedure calls of the paper (figures 2 and 13), of PreVote (thesis 9.6), of leadership transfer
 * (thesis 3.10) and of reads on followers (thesis 6.4). Each response is a message of its own. Messages may be lost,
 * duplicated and reordered.
 */

import type { Entry, EntryId, LogIndex, NodeId, SnapshotMeta, Term } from "./types.ts";

/** The fields that every message has. */
export interface MessageHeader {
  readonly from: NodeId;
  readonly to: NodeId;
  /** The sender's current term, except in a PreVote and in a granted PreVoteResponse. */
  readonly term: Term;
}

/** Asks whether the receiver would vote for the sender (thesis 9.6). `term` is the sender's term plus one. */
export interface PreVote extends MessageHeader {
  readonly type: "PreVote";
  readonly lastLog: EntryId;
}

/** Answers a PreVote. `term` is the proposed term if the vote would be granted, otherwise the voter's own term. */
export interface PreVoteResponse extends MessageHeader {
  readonly type: "PreVoteResponse";
  readonly voteGranted: boolean;
}

/** Asks for the receiver's vote in `term` (section 5.2). */
export interface RequestVote extends MessageHeader {
  readonly type: "RequestVote";
  readonly lastLog: EntryId;
  /**
   * Whether the leader asked for this election. If so, a voter may grant its vote even if it has just heard from the leader (thesis 4.2.3).
   */
  readonly leadershipTransfer: boolean;
}

/** Answers a RequestVote. A granted vote is on disk before this message is sent. */
export interface RequestVoteResponse extends MessageHeader {
  readonly type: "RequestVoteResponse";
  readonly voteGranted: boolean;
}

/** Asks a follower to append `entries` after `prevLog` (section 5.3). */
export interface AppendEntries extends MessageHeader {
  readonly type: "AppendEntries";
  readonly prevLog: EntryId;
  readonly leaderCommit: LogIndex;
  /** Consecutive entries from `prevLog.index + 1` on. An empty list only checks that the logs match at `prevLog`. */
  readonly entries: readonly Entry[];
}

/** The follower's log matches the leader's log up to `matchIndex`. */
export interface AppendEntriesSuccess extends MessageHeader {
  readonly type: "AppendEntriesResponse";
  readonly success: true;
  readonly matchIndex: LogIndex;
}

/**
 * The follower's log does not contain the `prevLog` of the request. If the request had a lower term, then
 * `prevLogIndex` and `hint` are 0, and only `term` has a meaning (section 5.1).
 */
export interface AppendEntriesRefusal extends MessageHeader {
  readonly type: "AppendEntriesResponse";
  readonly success: false;
  /** Repeats the index of the request's `prevLog`. */
  readonly prevLogIndex: LogIndex;
  /** The last entry of the follower's log that can match the leader's log. */
  readonly hint: EntryId;
}

/** Answers an AppendEntries. */
export type AppendEntriesResponse = AppendEntriesSuccess | AppendEntriesRefusal;

/**
 * Maintains the sender's leadership and confirms its reads (thesis 6.4). The paper uses an empty AppendEntries instead. This message needs
 * no check of the log, so its response never waits for entries that are being written.
 */
export interface Heartbeat extends MessageHeader {
  readonly type: "Heartbeat";
  /** The leader's commit index, capped at the receiver's match index so that the receiver can adopt it without checking its log. */
  readonly leaderCommit: LogIndex;
  /** Whether the receiver must promise not to vote for a while, for a leader lease (thesis 6.4.1). */
  readonly promise: boolean;
  /** Number of the round, from 1. Each round of heartbeats gets the next number. */
  readonly round: number;
  /** Cluster time of the leader, in milliseconds. */
  readonly time: number;
}

/** Answers a Heartbeat. */
export interface HeartbeatResponse extends MessageHeader {
  readonly type: "HeartbeatResponse";
  /** Repeats the round of the heartbeat; 0, which confirms no read, if the heartbeat had a lower term. */
  readonly round: number;
  /** Time for which the sender does not vote, in whole milliseconds since the heartbeat arrived; 0 if it promises nothing. */
  readonly promiseMs: number;
  /** Whether the sender is receiving or writing entries that it cannot acknowledge yet. The leader then goes on waiting for it. */
  readonly busy: boolean;
  /** Whether the sender is ineligible to lead. See the input `eligibility`. */
  readonly ineligible: boolean;
  /** The last entry that the sender's state machine has applied; 0 if the heartbeat had a lower term. */
  readonly lastApplied: LogIndex;
}

/** Asks a follower to replace its log with a snapshot (section 7), after all its chunks have arrived and are staged. The driver makes it. */
export interface InstallSnapshot extends MessageHeader {
  readonly type: "InstallSnapshot";
  readonly snapshot: SnapshotMeta;
}

/** Answers an InstallSnapshot. */
export interface InstallSnapshotResponse extends MessageHeader {
  readonly type: "InstallSnapshotResponse";
  /** The follower's log matches the leader's log up to here; 0 if the request had a lower term. */
  readonly matchIndex: LogIndex;
}

/** Asks the receiver to start an election at once (thesis 3.10). */
export interface TimeoutNow extends MessageHeader {
  readonly type: "TimeoutNow";
}

/**
 * Asks the leader for an index at which queries on the sender return current data (thesis 6.4). The answer holds for
 * all reads that the sender has passed on up to this request.
 */
export interface ReadIndex extends MessageHeader {
  readonly type: "ReadIndex";
  /**
   * The request number, which increases with each request. A process starts at a random number, so that it ignores answers to an earlier
   * process.
   */
  readonly request: number;
  /** Whether the leader may answer from its leader lease, without a round of heartbeats. */
  readonly lease: boolean;
}

/** Answers a ReadIndex. If the request had a lower term, all fields are 0, and only `term` has a meaning. */
export interface ReadIndexResponse extends MessageHeader {
  readonly type: "ReadIndexResponse";
  /** Repeats the number of the request. */
  readonly request: number;
  /** The read index; 0 if too many reads wait for the leader. */
  readonly index: LogIndex;
  /** The leader's commit index, capped at the receiver's match index as in a heartbeat. */
  readonly leaderCommit: LogIndex;
}

/** Asks the leader for a read lease. While the lease lasts, the leader commits only entries that the sender has stored. */
export interface ReadLeaseRequest extends MessageHeader {
  readonly type: "ReadLeaseRequest";
  /** A random number that identifies the sender's process, so that a restarted sender ignores grants for its earlier process. */
  readonly run: number;
  /** The time on the sender's clock, in whole milliseconds. */
  readonly askedAt: number;
}

/** Grants a read lease. `run` and `askedAt` repeat those of the request. */
export interface ReadLeaseGrant extends Omit<ReadLeaseRequest, "type"> {
  readonly type: "ReadLeaseGrant";
  /** The duration of the read lease on the leader's clock, in whole milliseconds. */
  readonly durationMs: number;
}

/** A message from one core to another. */
export type Message =
  | PreVote
  | PreVoteResponse
  | RequestVote
  | RequestVoteResponse
  | AppendEntries
  | AppendEntriesResponse
  | Heartbeat
  | HeartbeatResponse
  | InstallSnapshot
  | InstallSnapshotResponse
  | TimeoutNow
  | ReadIndex
  | ReadIndexResponse
  | ReadLeaseRequest
  | ReadLeaseGrant;
