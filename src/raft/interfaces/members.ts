/** The members of a cluster and changes of them, as programs and people see them: with names instead of ids. */

import type { LogIndex } from "../core/types.ts";
import type { SpaceLevel } from "./storage.ts";

/** A member of the cluster. */
export interface MemberStatus {
  /** The name of the member. */
  readonly id: string;
  /** The start of its store id. A member with a new disk has another one. */
  readonly storeId: string;
  readonly address: string;
  /** Whether the member receives the log, but does not vote. */
  readonly learner: boolean;
  /** Number of entries that the leader has and this member is not known to have. Only the leader knows it. */
  readonly entriesBehind: number | undefined;
  /** Time since this member last answered the leader, in milliseconds. Only the leader knows it. */
  readonly lastHeardMs: number | undefined;
  /**
   * Whether this member answers the leader, but has stored none of the entries that it lacks for three election timeouts: large
   * packets do not reach it, or its disk hangs. Only the leader knows it; other members say `false`.
   */
  readonly stalled: boolean;
  /** The level of the space on its disk. Only the leader knows it, and only if the member has reported it lately. */
  readonly space?: SpaceLevel | undefined;
  /**
   * Milliseconds by which its wall clock is ahead of the majority, or behind it if negative. `undefined` if the difference is at most a second,
   * or unknown. If no majority agrees, it is the difference from the member that reports it.
   */
  readonly clockErrorMs?: number | undefined;
}

/** A member to add. */
export interface NewMember {
  /** Name of the member. */
  readonly id: string;
  /** `host:port` at which the member runs already, with an empty storage. */
  readonly address: string;
  /** Whether the member receives the log, but never votes. Default `false`. */
  readonly learner?: boolean | undefined;
}

/** A change of the members. At least one of the lists has an element. */
export interface MemberChange {
  /** New members, and existing ones whose `learner` changes. */
  readonly add?: readonly NewMember[] | undefined;
  /** Names of members to remove. To give a member a new disk, name it in both lists. */
  readonly remove?: readonly string[] | undefined;
}

/** Result of a change of the members. */
export interface MembersChanged {
  /** Log index of the new configuration. */
  readonly index: LogIndex;
  readonly members: readonly MemberStatus[];
}
