/** The status of a node as clients see it, and its encoding. It is sent as a map, so later versions can add fields. */

import type { LogIndex, Role, Term, TermRun } from "../../core/types.ts";
import type { DefinitionStatus, MemberStatus } from "../interfaces/members.ts";
import { SPACE_LEVELS, type DiskUsage, type SpaceLevel } from "../interfaces/storage.ts";
import { anyText, arrayOf, namedFields, natural, pack, unpackChecked } from "../codec/rules.ts";
import { verificationRule } from "../codec/verification.ts";
import type { Verification } from "../interfaces/verification.ts";
import type { LeaderHint } from "../errors.ts";
import { integer, must, oneOf, optional, trueOrFalse } from "../util/check-options.ts";
import { leaderHintRule } from "./responses.ts";

/**
 * The status of a node at the time of the request, according to the node itself. A client with the application role gets no diagnostics:
 * `version`, `waitingFor`, `needsOperator`, `definition`, `progress`, `disk`, `space`, `verification` and `remark` are `undefined`, `traffic` is 0, and `members` only have their `id`,
 * `address` and `learner`.
 */
export interface RemoteStatus {
  readonly id: string;
  readonly address: string;
  /** The version of quorate that the node runs, such as `"0.4.0"`, or `"unknown"` in a bundle. */
  readonly version?: string | undefined;
  /** Random id of the cluster, or `""` if the node has none yet. */
  readonly clusterUid: string;
  /** The `name` of the state machine. */
  readonly stateMachine: string;
  readonly role: Role;
  readonly currentTerm: Term;
  /** The leader, as far as the node knows. The node itself if it leads. */
  readonly leaderHint: LeaderHint | undefined;
  readonly commitIndex: LogIndex;
  readonly lastApplied: LogIndex;
  /** Index of the first entry that is still in the log. */
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /**
   * The terms of the entries from `commitIndex` on, for the choice of a survivor.
   *
   * @internal
   */
  readonly terms?: readonly TermRun[] | undefined;
  /** Index of the last entry that the snapshot includes, or 0 without a snapshot. */
  readonly snapshotIndex: LogIndex;
  /** The members of the cluster. Empty if the node has no cluster yet. */
  readonly members: readonly MemberStatus[];
  /**
   * Tells an operator why the node has no cluster yet. On the leader, it says what a membership change is waiting for. Otherwise
   * `undefined`.
   */
  readonly waitingFor: string | undefined;
  /** Whether a member with a definition needs an operator: it cannot switch to the next version, or an exception of 0.4.0 is not confirmed. */
  readonly needsOperator?: boolean | undefined;
  /** Only a member with a definition has this. */
  readonly definition?: DefinitionStatus | undefined;
  /** Says how far this member is while it receives or restores a snapshot, and how long that will take. */
  readonly progress?: string | undefined;
  /** Number of further voters that can fail before the cluster stops. Only the leader knows it. */
  readonly failureTolerance?: number | undefined;
  readonly traffic: Traffic;
  /** The space on the disk a few seconds ago. `undefined` if the node does not measure it. */
  readonly disk?: DiskUsage | undefined;
  /** The fill level of the disk, as a `SpaceLevel`. `undefined` if the node does not measure its disk. */
  readonly space?: SpaceLevel | undefined;
  /** The result of the last state comparison (`verify`) that the node knows of. It does not list the keys that differ. */
  readonly verification?: Verification | undefined;
  /** A human-readable remark from the state machine. It can name its format version, for example. */
  readonly remark?: string | undefined;
}

/**
 * Counts and total durations of the requests that a member has answered successfully since it started. The durations also include the time
 * spent so far on unanswered requests. To get the mean latency in an interval, divide the increase of a duration by the increase of its
 * count.
 */
export interface Traffic {
  readonly writes: number;
  /** Total duration of all writes in milliseconds. */
  readonly writeMs: number;
  /** Number of reads. Queries that waited for a change, such as most watch queries, are not counted. */
  readonly reads: number;
  readonly readMs: number;
}

/** The rule for durations: they are rounded to whole milliseconds when they are sent. */
const wholeMs = Object.assign(integer(0), { pack: Math.round });

/** The rule for a `SpaceLevel`. An unknown level from a later version is decoded as `undefined`. */
const spaceRule = Object.assign(optional(oneOf(...SPACE_LEVELS)), {
  unpack: (packed: unknown) => SPACE_LEVELS.find((level) => level === packed),
});

const membersRule = arrayOf(
  namedFields({
    id: anyText,
    storageId: anyText,
    address: anyText,
    learner: trueOrFalse,
    entriesBehind: optional(natural),
    lastContactMs: optional(wholeMs),
    stalled: trueOrFalse,
    space: spaceRule,
    clockOffsetMs: optional(must<number>("a number", Number.isFinite)),
    zone: optional(anyText),
    isLeaving: optional(trueOrFalse),
  }),
);

const statusRule = namedFields({
  id: anyText,
  address: anyText,
  version: optional(anyText),
  clusterUid: anyText,
  stateMachine: anyText,
  role: oneOf("follower", "pre-candidate", "candidate", "leader"),
  currentTerm: natural,
  leaderHint: optional(leaderHintRule),
  commitIndex: natural,
  lastApplied: natural,
  firstIndex: natural,
  lastIndex: natural,
  terms: optional(arrayOf(namedFields({ term: natural, firstIndex: natural }))),
  snapshotIndex: natural,
  members: membersRule,
  waitingFor: optional(anyText),
  needsOperator: optional(trueOrFalse),
  definition: optional(
    namedFields({
      version: natural,
      failures: arrayOf(
        namedFields({ name: anyText, count: natural, agoMs: natural, message: anyText }),
      ),
    }),
  ),
  progress: optional(anyText),
  failureTolerance: optional(natural),
  traffic: namedFields({ writes: natural, writeMs: wholeMs, reads: natural, readMs: wholeMs }),
  disk: optional(
    namedFields({
      usedBytes: natural,
      freeBytes: natural,
      reserveBytes: natural,
      availableBytes: must<number>("a number", Number.isFinite),
    }),
  ),
  space: spaceRule,
  verification: optional(verificationRule),
  remark: optional(anyText),
});

/** Converts a status to plain data. Leaves out the fields that `RemoteStatus` does not have. */
export function packStatus(status: RemoteStatus): unknown {
  return pack(statusRule, status);
}

/** Reverses `packStatus`. Throws `RAFT_BAD_FRAME` if the value is invalid. */
export function statusFrom(value: unknown): RemoteStatus {
  return unpackChecked(statusRule, "status of a node", value);
}

export function packMembers(members: readonly MemberStatus[]): unknown {
  return pack(membersRule, members);
}

/** Reverses `packMembers`. Throws `RAFT_BAD_FRAME` if the value is invalid. */
export function membersFrom(value: unknown): readonly MemberStatus[] {
  return unpackChecked(membersRule, "list of members", value);
}
