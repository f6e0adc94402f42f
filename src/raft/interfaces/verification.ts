/** The comparison of the members' states: what a state machine shows for it, and its result. */

import type { LogIndex, Term } from "../core/types.ts";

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
  /** The end of the check by the clock of the leader, in milliseconds since 1970. */
  readonly time: number;
  /** The term of the leader, and the number of the check within it. A later check has a higher term or a higher number. */
  readonly term: Term;
  readonly number: number;
  readonly members: readonly MemberVerdict[];
}

/** The result of a check for one member. */
export interface MemberVerdict {
  /** The name of the member, and the start of its store id. */
  readonly id: string;
  readonly storeId: string;
  /** Whether its state is that of a majority of the voters. `"undecided"`: there is no such majority. */
  readonly result: "equal" | "differs" | "undecided" | "unchecked";
  /** Says why it is unchecked: it is old, slow or absent. */
  readonly reason: string | undefined;
  /** Members with the same state have the same checksum. `undefined` if the member is unchecked. */
  readonly checksum: string | undefined;
  readonly records: number | undefined;
  /** Number of checks in a row in which it has differed from the majority. From 2 on it is in quarantine, and answers no clients. */
  readonly strikes: number;
  /** The places at which it differs from the majority, or else from the largest group of equal members. At most 20. */
  readonly differences: readonly Difference[];
}

/** A range of keys in which at least one record is different, missing, additional or damaged. */
export interface Difference {
  readonly table: string;
  /** The first and the last key, cut after 200 characters. Only the result of `verify` has them, and the status does not. */
  readonly first: string | undefined;
  readonly last: string | undefined;
}

/** Number of `strikes` from which on a member answers no clients. @internal */
export const QUARANTINE_STRIKES = 2;

/** The checksum of consecutive records of one table. */
export interface ChecksumPart {
  readonly table: string;
  readonly first: string;
  readonly last: string;
  /** The part stays apart from the one before it in all checksums up to this level. */
  readonly level: number;
  readonly sum: number;
  readonly records: number;
  readonly isDamaged: boolean;
}

/** The checksum of a state. Each higher level has about half as many parts. */
export interface Checksum {
  readonly level: number;
  readonly parts: readonly ChecksumPart[];
}

/** The result of `repair`. */
export interface Repaired {
  /** Log index of the state that the member has received. */
  readonly index: LogIndex;
  /** The path of a backup of its former state, on its machine. `undefined` if its storage keeps none. */
  readonly kept: string | undefined;
}
