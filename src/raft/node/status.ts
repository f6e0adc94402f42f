/**
 * Reports for the operator of a node: its status, the diagnostics for a bug report, and warnings about its health. The reports identify
 * members by name, not by the ids that the core uses.
 */

import { nameOf } from "../../core/bootstrap.ts";
import { has, isVoter } from "../../core/membership.ts";
import { configurationOf, type RaftState, type StepDown } from "../../core/state.ts";
import type { RaftStatus } from "../../core/status.ts";
import type { LeaderHint } from "../errors.ts";
import type { DefinitionStatus, MemberStatus } from "../interfaces/members.ts";
import type { DiskUsage, SpaceLevel } from "../interfaces/storage.ts";
import type { Verification } from "../interfaces/verification.ts";
import type { AnyDriver } from "./driver.ts";
import { describeObstacle } from "../cluster/peer-addresses.ts";
import type { NodeLimits, Settings, SnapshotPolicy } from "./options.ts";
import type { RaftOptions } from "../../core/options.ts";
import { version } from "../util/environment.ts";
import type { PastEvent } from "./events.ts";
import { isStalled, failureToleranceOf } from "../../core/health.ts";
import { logEndOf } from "./survivors.ts";
import type { NodeId, TermRun } from "../../core/types.ts";
import type { Logger } from "../interfaces/logger.ts";

/** Result of `RaftNode.status`. */
export interface NodeStatus extends Omit<RaftStatus, "configuration" | "waitsFor"> {
  readonly clusterName: string;
  /** Random id of the cluster, or `""` if this member has none yet. Two clusters with the same name have different ids. */
  readonly clusterUid: string;
  /**
   * The terms of the entries from `commitIndex` on, for the choice of a survivor.
   *
   * @internal
   */
  readonly terms?: readonly TermRun[] | undefined;
  /** Name of the state machine. */
  readonly stateMachine: string;
  /** Address of this member. */
  readonly address: string;
  /** The members of the cluster; empty if this member has no cluster yet. */
  readonly members: readonly MemberStatus[];
  /**
   * Explains to an operator why this member is not admitted to the cluster, or why it has just stepped down. On the leader, it explains why
   * a membership change is stuck, or why a voter is not replaced. `undefined` if there is nothing to explain.
   */
  readonly waitingFor: string | undefined;
  /** Whether the member has a leader, and needs at most time to be ready: it joins, or copies or checks its data. @internal */
  readonly isCatchingUp?: boolean;
  /** Whether a member with a definition needs an operator: it cannot switch to the next version, or an exception of 0.4.0 is not confirmed. */
  readonly needsOperator?: boolean | undefined;
  /** Only a member with a definition has this. */
  readonly definition?: DefinitionStatus | undefined;
  /** Says how far this member is while it receives or restores a snapshot, and how long that will take. */
  readonly progress?: string | undefined;
  /** Number of further voters that can fail before the cluster stops. Only the leader knows it. */
  readonly failureTolerance: number | undefined;
  /** The leader and its address, if known. A leader names itself. */
  readonly leaderHint: LeaderHint | undefined;
  /** Disk usage as measured in the last few seconds. `undefined` if the storage does not measure it. */
  readonly disk: DiskUsage | undefined;
  /** The fill level of the disk. `undefined` if the storage does not measure it. */
  readonly space: SpaceLevel | undefined;
  /** Result of the last comparison of the members' states that this member knows of. The keys that differ are left out. */
  readonly verification: Verification | undefined;
}

/** Result of `RaftNode.diagnostics`: plain data without commands, and without the state of the state machine. Any version can change it. */
export interface Diagnostics {
  /** Version of this package. */
  readonly version: string;
  /** Version of Node, and the operating system. */
  readonly runtime: string;
  readonly status: NodeStatus;
  readonly options: Omit<RaftOptions, "id" | "seed"> & {
    readonly snapshot: SnapshotPolicy;
    readonly limits: NodeLimits;
    readonly formatVersion: number;
  };
  /** The last changes of the role, the leader and the members, oldest first. */
  readonly events: readonly PastEvent[];
}

const CAUSES = "Check whether the network loses large packets (MTU), and whether a disk hangs";

/** @internal */
export function statusOf(driver: AnyDriver, settings: Settings): NodeStatus {
  const { address, clusterName, name, stateMachineName, storage } = settings;
  const { configuration, votedFor, leader, peers, waitsFor, ...status } = driver.raft.status();
  const { announcements, clocks, discovery, space, verifier } = driver.parts;
  const healing = discovery?.healing;
  const outside =
    discovery === undefined ? `add ${name} to the cluster` : "it is joining the cluster again";
  const problem = driver.availability.waitingFor ?? whyNoLeader(driver.raft.state);
  const waitingFor =
    problem ??
    announcements.remark ??
    (waitsFor && describeObstacle(waitsFor)) ??
    discovery?.remark ??
    (isOutside(driver.raft.state) ? outside : undefined);
  const isBlocked = problem !== undefined || (waitingFor !== undefined && !announcements.isWorking);
  const isJoining =
    discovery !== undefined &&
    driver.availability.suspension === undefined &&
    (configuration.clusterUid === "" || isOutside(driver.raft.state));
  return {
    ...status,
    id: name,
    votedFor: votedFor && nameOf(votedFor),
    leader: leader && nameOf(leader),
    peers: peers.map((peer) => ({ ...peer, id: nameOf(peer.id) })),
    clusterName,
    clusterUid: configuration.clusterUid,
    terms: logEndOf(driver.raft.state.log, status.commitIndex).terms,
    stateMachine: stateMachineName,
    address,
    members: driver.members.list(configuration, peers, (id) => ({
      space: space.levelOf(id),
      clockOffsetMs: clocks.offsetOf(id),
      ...(healing && {
        zone: healing.reportOf(id)?.zone || undefined,
        isLeaving: healing.reportOf(id)?.leavingMs !== undefined,
      }),
    })),
    waitingFor,
    isCatchingUp: leader !== undefined && (isJoining || !isBlocked),
    needsOperator: driver.supervisor?.needsOperator,
    definition: driver.supervisor?.status,
    progress: driver.progress,
    failureTolerance: failureToleranceOf(driver.raft.state),
    leaderHint: driver.leaderHint,
    disk: storage.diskUsage,
    space: storage.diskUsage && space.level,
    verification: verifier.last,
  };
}

/** @internal */
export function diagnosticsOf(
  { raft, snapshot, limits, formatVersion }: Settings,
  status: NodeStatus,
  events: readonly PastEvent[],
): Diagnostics {
  const { id: _id, seed: _seed, ...options } = raft;
  return {
    version: version(),
    runtime: `Node ${process.version}, ${process.platform} ${process.arch}`,
    status,
    options: { ...options, snapshot, limits, formatVersion },
    events,
  };
}

/** Tells the operator why this member has given up its leadership, and which members are stalled or too slow for a read lease. */
export class HealthLog {
  readonly #logger: Logger;
  #stepDown: StepDown | undefined;
  /** The time of the leader's next check. Followers only become stalled at a check. */
  #checkAt = 0;
  #stalled: readonly NodeId[] = [];
  #slow: readonly NodeId[] = [];

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  onTurn(state: Readonly<RaftState>): void {
    const { stepDown, leadership, options } = state;
    if (stepDown !== undefined && !isSame(stepDown, this.#stepDown))
      this.#logger.warn(describeStepDown(options.id, stepDown));
    this.#stepDown = stepDown;
    if (leadership === undefined || leadership.quorumCheckDeadline === this.#checkAt) return;

    this.#checkAt = leadership.quorumCheckDeadline;
    const stalled = [...leadership.progress.values()].filter((peer) => isStalled(state, peer));
    for (const { id, matchIndex } of stalled) {
      if (this.#stalled.includes(id)) continue;
      this.#logger.warn(
        `${nameOf(id)} responds to ${nameOf(options.id)}, but stores no entries after ${matchIndex}. ${CAUSES}`,
      );
    }
    this.#stalled = stalled.map(({ id }) => id);

    const slow = [...leadership.holders].flatMap(([id, { pace }]) =>
      state.now < pace.slowUntil ? id : [],
    );
    for (const id of slow.filter((each) => !this.#slow.includes(each)))
      this.#logger.warn(
        `${nameOf(id)} delays most writes, so it gets no read lease until it is faster. Check its disk and its network`,
      );
    this.#slow = slow;
  }
}

/**
 * Whether this member has the cluster's data but is not part of the cluster, because its addition was cancelled or overwritten. Its own log
 * may still say that it is being added. Returns false while a leader is in contact, because the member may just be catching up.
 */
function isOutside(state: Readonly<RaftState>): boolean {
  const { log, options, now, leaderContact } = state;
  const configuration = configurationOf(state);
  const isListed = isVoter(configuration, options.id) || has(configuration.learners, options.id);
  return log.lastIndex > 0 && !isListed && now - leaderContact >= options.electionTimeoutMs;
}

/** Explains why the member has stepped down, as long as no election has followed. */
function whyNoLeader({
  stepDown,
  currentTerm,
  leader,
  options,
}: Readonly<RaftState>): string | undefined {
  const isCurrent = stepDown?.term === currentTerm && leader === undefined;
  return isCurrent ? describeStepDown(options.id, stepDown) : undefined;
}

function describeStepDown(id: NodeId, { term, reason, members }: StepDown): string {
  const names = members.map(nameOf).join(", ");
  const start = `${nameOf(id)} has given up the leadership of term ${term}, because`;
  switch (reason) {
    case "silence":
      return `${start} no majority responds: it has not heard from ${names}`;
    case "stall":
      return `${start} its entries make no progress: it gets responses from ${names}, but no acknowledgements. ${CAUSES}`;
    case "disk":
      return `${start} a write to its disk takes longer than the election timeout`;
    case "apply":
      return `${start} its state machine is stuck at commands that ${names} has applied`;
  }
}

/** Whether two step-downs have the same term and reason. A leader retries a failed handover, which should be logged only once. */
function isSame(one: StepDown, other: StepDown | undefined): boolean {
  return one.term === other?.term && one.reason === other.reason;
}
