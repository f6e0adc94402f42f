/** Types for verifying that all members have the same state: the records that a state machine provides, and the result of a check. */

import type { LogIndex, Term } from "../../core/types.ts";

/**
 * A part of the replicated state. `path` is the name of a table, a slash and a key, such as `"seats/A1"`. A state has at most 256 tables. `value`
 * is `undefined` if the record is damaged.
 */
export type StateRecord = readonly [path: string, value: Uint8Array | string | undefined];

/** The result of a check in which all members have computed a checksum of their state at the same log index. */
export interface Verification {
  /**
   * `"equal"`: a majority of the voters was checked, and no member differs. `"different"`: some members differ from a majority of the voters.
   * `"no-majority"`: members differ, and no majority agrees. `"incomplete"`: no member differs, but too few were checked.
   */
  readonly outcome: "equal" | "different" | "no-majority" | "incomplete";
  readonly index: LogIndex;
  /** The time at which the check ended, in milliseconds since 1970 on the leader's clock. */
  readonly time: number;
  /** The leader's term during the check. A later check has a higher `term`, or the same `term` and a higher `number`. */
  readonly term: Term;
  readonly number: number;
  readonly members: readonly MemberVerdict[];
}

/** The result of a check for one member. */
export interface MemberVerdict {
  /** The name of the member. */
  readonly id: string;
  /** The first characters of the member's storage id. */
  readonly storageId: string;
  /** Whether the member has the same state as a majority of the voters. `"undecided"` means that no majority has the same state. */
  readonly result: "equal" | "differs" | "undecided" | "unchecked";
  /** The reason why the member was not checked, for example that it is slow or absent. */
  readonly reason: string | undefined;
  /** The checksum of the member's state. Equal states have equal checksums. `undefined` if the member was not checked. */
  readonly checksum: string | undefined;
  readonly records: number | undefined;
  /**
   * Number of consecutive checks in which the member differed from the majority. At 2 or more, it is quarantined and answers no clients.
   */
  readonly mismatches: number;
  /**
   * Up to 20 key ranges in which the member differs from the majority. Without a majority, it is compared with the largest group of equal
   * members.
   */
  readonly differences: readonly Difference[];
}

/** A range of keys in which at least one record is different, missing, additional or damaged. */
export interface Difference {
  readonly table: string;
  /**
   * The first key of the range. `first` and `last` are truncated to 200 characters, and are set in the result of `verify` but not in the
   * status.
   */
  readonly first: string | undefined;
  readonly last: string | undefined;
}

/** The checksum of consecutive records of one table. */
export interface ChecksumPart {
  readonly table: string;
  readonly first: string;
  readonly last: string;
  /** The highest `Checksum.level` at which this part stays separate. At higher levels, it is merged into the previous part. */
  readonly level: number;
  readonly sum: number;
  readonly records: number;
  readonly isDamaged: boolean;
}

/**
 * The checksum of a state, split into parts by key range. `level` says how coarse the parts are: each level roughly halves their number.
 */
export interface Checksum {
  readonly level: number;
  readonly parts: readonly ChecksumPart[];
}

/** The result of `repair`. */
export interface Repaired {
  /** Log index of the state that the member has received. */
  readonly index: LogIndex;
  /** The path of a backup of the member's former state, on the member's host. `undefined` if the storage does not keep such backups. */
  readonly kept: string | undefined;
}
