/** The status of a node as clients see it, and its encoding. */

import type { LogIndex, Role, Term } from "../core/types.ts";
import type { MemberStatus } from "../interfaces/members.ts";
import { SPACE_LEVELS } from "../interfaces/storage.ts";
import type { DiskUsage, SpaceLevel } from "../interfaces/storage.ts";
import { arrayFrom, malformed, naturalFrom } from "../codec/msgpack.ts";
import type { LeaderHint } from "../errors.ts";
import { leaderHintFrom } from "./responses.ts";

/** The status of a node at the time of the request, according to the node itself. */
export interface RemoteStatus {
  readonly id: string;
  readonly address: string;
  /** Random id of the cluster, or `""` if the node has none yet. */
  readonly clusterUid: string;
  /** Name of the state machine: `"quorate/kv"` for the key-value store. `undefined` if the node is older than this client. */
  readonly stateMachine?: string | undefined;
  readonly role: Role;
  readonly currentTerm: Term;
  /** The leader, as far as the node knows. The node itself if it leads. */
  readonly leaderHint: LeaderHint | undefined;
  readonly commitIndex: LogIndex;
  readonly lastApplied: LogIndex;
  /** Index of the first entry that is still in the log. */
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** Index of the last entry that the snapshot includes, or 0 without a snapshot. */
  readonly snapshotIndex: LogIndex;
  /** Empty if the node has no cluster yet. */
  readonly members: readonly MemberStatus[];
  /**
   * Explains to an operator why the node has no cluster yet, or on the leader, why a change of the members does not go on.
   * Otherwise `undefined`.
   */
  readonly waitingFor: string | undefined;
  /** `undefined` if the node is older than this client. */
  readonly traffic?: Traffic | undefined;
  /** The space on the disk a few seconds ago. `undefined` if the node is older than this client, or does not measure it. */
  readonly disk?: DiskUsage | undefined;
  /** The level of the space on the disk. `undefined` if `disk` is. */
  readonly space?: SpaceLevel | undefined;
}

/**
 * The requests that a member has answered successfully since its start. Each duration includes the requests that are still
 * unanswered. So its increase during an interval, divided by the number of requests that were answered in it, is their mean duration.
 */
export interface Traffic {
  readonly writes: number;
  /** Total duration of all writes in milliseconds. */
  readonly writeMs: number;
  /** Queries that have waited for a change, such as most of those of watches, are not counted. */
  readonly reads: number;
  readonly readMs: number;
}

const ROLES: readonly Role[] = ["follower", "pre-candidate", "candidate", "leader"];

export function statusToArray(status: RemoteStatus): readonly unknown[] {
  const { disk, leaderHint, traffic } = status;
  return [
    status.id,
    status.address,
    status.role,
    leaderHint === undefined ? null : [leaderHint.id, leaderHint.address],
    membersToArray(status.members),
    status.currentTerm,
    status.commitIndex,
    status.lastApplied,
    status.firstIndex,
    status.lastIndex,
    status.snapshotIndex,
    status.waitingFor ?? null,
    status.clusterUid,
    traffic === undefined ? null : trafficToArray(traffic),
    disk === undefined ? null : diskToArray(disk, status.space),
    status.stateMachine ?? null,
  ];
}

/** Checks and converts an array of `statusToArray`. Throws `RAFT_BAD_FRAME` if it is invalid. */
export function statusFrom(value: unknown): RemoteStatus {
  const fields = arrayFrom(value);
  const [id, address, , hint, members] = fields;
  const waitingFor = fields[11] ?? undefined;
  const clusterUid = fields[12];
  const role = ROLES.find((each) => each === fields[2]);
  if (
    typeof clusterUid !== "string" ||
    typeof id !== "string" ||
    typeof address !== "string" ||
    role === undefined ||
    (waitingFor !== undefined && typeof waitingFor !== "string")
  ) {
    throw malformed("status of a node");
  }
  return {
    id,
    address,
    clusterUid,
    role,
    leaderHint: leaderHintFrom(hint),
    members: membersFrom(members),
    waitingFor,
    currentTerm: naturalFrom(fields[5]),
    commitIndex: naturalFrom(fields[6]),
    lastApplied: naturalFrom(fields[7]),
    firstIndex: naturalFrom(fields[8]),
    lastIndex: naturalFrom(fields[9]),
    snapshotIndex: naturalFrom(fields[10]),
    traffic: trafficFrom(fields[13] ?? undefined),
    ...diskFrom(fields[14] ?? undefined),
    stateMachine: typeof fields[15] === "string" ? fields[15] : undefined,
  };
}

function trafficToArray({ writes, writeMs, reads, readMs }: Traffic): readonly number[] {
  return [writes, Math.round(writeMs), reads, Math.round(readMs)];
}

function trafficFrom(value: unknown): Traffic | undefined {
  if (value === undefined) return undefined;
  const [writes, writeMs, reads, readMs] = arrayFrom(value);
  return {
    writes: naturalFrom(writes),
    writeMs: naturalFrom(writeMs),
    reads: naturalFrom(reads),
    readMs: naturalFrom(readMs),
  };
}

function diskToArray(disk: DiskUsage, space: SpaceLevel | undefined): readonly unknown[] {
  return [disk.usedBytes, disk.freeBytes, disk.reserveBytes, disk.roomBytes, space ?? null];
}

function diskFrom(value: unknown): Pick<RemoteStatus, "disk" | "space"> {
  const [usedBytes, freeBytes, reserveBytes, roomBytes, space] = arrayFrom(value ?? []);
  if (typeof roomBytes !== "number") return { disk: undefined, space: undefined };
  const disk = {
    usedBytes: naturalFrom(usedBytes),
    freeBytes: naturalFrom(freeBytes),
    reserveBytes: naturalFrom(reserveBytes),
    roomBytes,
  };
  return { disk, space: spaceFrom(space) };
}

function spaceFrom(value: unknown): SpaceLevel | undefined {
  return SPACE_LEVELS.find((level) => level === value);
}

/** Converts members to plain data. */
export function membersToArray(members: readonly MemberStatus[]): readonly unknown[] {
  return members.map((member) => [
    member.id,
    member.storeId,
    member.address,
    member.learner,
    member.entriesBehind ?? null,
    // The time of a simulated clock can be a fraction.
    member.lastHeardMs === undefined ? null : Math.round(member.lastHeardMs),
    member.stalled,
    member.space ?? null,
  ]);
}

/** Checks and converts an array of `membersToArray`. Throws `RAFT_BAD_FRAME` if it is invalid. */
export function membersFrom(value: unknown): readonly MemberStatus[] {
  return arrayFrom(value).map(memberFrom);
}

function memberFrom(value: unknown): MemberStatus {
  const fields = arrayFrom(value);
  const [id, storeId, address, learner, entriesBehind, lastHeardMs, stalled, space] = fields;
  const isValid =
    typeof id === "string" &&
    typeof storeId === "string" &&
    typeof address === "string" &&
    typeof learner === "boolean";
  if (!isValid) throw malformed("member");
  return {
    id,
    storeId,
    address,
    learner,
    entriesBehind: optionalNaturalFrom(entriesBehind),
    lastHeardMs: optionalNaturalFrom(lastHeardMs),
    stalled: stalled === true,
    space: spaceFrom(space),
  };
}

function optionalNaturalFrom(value: unknown): number | undefined {
  return value === null ? undefined : naturalFrom(value);
}
