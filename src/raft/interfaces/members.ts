/** Public types for cluster members and membership changes. They identify members by name instead of by node id. */

import type { LogIndex } from "../../core/types.ts";
import type { SpaceLevel } from "./storage.ts";

/** A member of the cluster. */
export interface MemberStatus {
  /** The name of the member. */
  readonly id: string;
  /** The first characters of the member's storage id. The storage id changes when the member gets a new disk. */
  readonly storageId: string;
  readonly address: string;
  /** Whether the member receives the log, but does not vote. */
  readonly learner: boolean;
  /** Number of entries that the leader has and this member is not known to have. Only set in the leader's status. */
  readonly entriesBehind: number | undefined;
  /** Time since this member last answered the leader, in milliseconds. Only set in the leader's status. */
  readonly lastContactMs: number | undefined;
  /**
   * Whether this member answers the leader, but has not stored any missing entry for three election timeouts. Either large packets do not
   * reach the member, or its disk hangs. Only the leader knows this; other members report `false`.
   */
  readonly stalled: boolean;
  /** The fill level of the member's disk. Only the leader knows this, and only if the member has reported it recently. */
  readonly space?: SpaceLevel | undefined;
  /**
   * Milliseconds by which the member's wall clock is ahead of the majority's clocks. Negative if it is behind. `undefined` if the
   * difference is unknown or at most a second. If no majority agrees on the time, the clock is compared with the clock of the reporting
   * member.
   */
  readonly clockOffsetMs?: number | undefined;
  /** The option `zone` of the member. Only a leader with the option `discover` knows this. */
  readonly zone?: string | undefined;
  /** Whether the member is about to stop. Only a leader with the option `discover` knows this. */
  readonly isLeaving?: boolean | undefined;
}

/** A member to add. */
export interface NewMember {
  /** Name of the member. */
  readonly id: string;
  /** The `host:port` of the new member. The member must already be running there, with an empty storage. */
  readonly address: string;
  /** Whether the member receives the log, but never votes. Default `false`. */
  readonly learner?: boolean | undefined;
}

/** A membership change. At least one of the two lists must not be empty. */
export interface MemberChange {
  /** Members to add. To change the `learner` setting of an existing member, list it here too. */
  readonly add?: readonly NewMember[] | undefined;
  /** Names of members to remove. To give a member a new disk, name it in both lists. */
  readonly remove?: readonly string[] | undefined;
}

/** Result of a membership change. */
export interface MembersChanged {
  /** Log index of the new configuration. */
  readonly index: LogIndex;
  readonly members: readonly MemberStatus[];
}

/** A command of a definition that has failed in the last five minutes, or its `query` or `whileLeading`. A `Refusal` is no failure. */
export interface RecentFailure {
  readonly name: string;
  /** Number of its failures since it last went five minutes without one. */
  readonly count: number;
  /** Time in milliseconds since its last failure. */
  readonly agoMs: number;
  /** The code and the message of the last error. It can contain data of the state. */
  readonly message: string;
}

/** The part of a status that only a member with a definition has. */
export interface DefinitionStatus {
  /** The active version, or 0 while the member does not know it. */
  readonly version: number;
  /** Up to ten failures, the latest first. The leader lists those of commands. Each member lists those of its own schemas and functions. */
  readonly failures: readonly RecentFailure[];
}
