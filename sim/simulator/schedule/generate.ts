/**
 * Draws the parts of a schedule that all profiles have. Each seed draws the size of the cluster, which kinds of faults there are and how
 * strong they are, the limits, and the behaviour of the clients ("swarm testing").
 */

import type { FaultProfile } from "./action.ts";
import type { NodeLimits, SnapshotPolicy } from "../../../src/raft/node/options.ts";
import { MAX_CHUNK_BYTES } from "../../../src/raft/interfaces/storage.ts";
import { drawFaults } from "./generate-faults.ts";
import { drawCancelledJoint } from "./generate-members.ts";
import { drawLonePattern } from "./lone-patterns.ts";
import { Rng } from "../util/random.ts";
import { allowsLeases, MAX_LEASE_DRIFT_PPM } from "./leases.ts";
import type {
  CallType,
  ClientPlan,
  ClockModel,
  DiskModel,
  NetworkModel,
  PlannedOperation,
  Profile,
  RaftSettings,
  Schedule,
} from "./schedule.ts";

export interface GenerateOptions {
  readonly profile?: Profile;
  /** Number of nodes. Drawn from the seed if it is not given. */
  readonly nodes?: number | undefined;
  readonly durationMs?: number;
  /** Operations per second of all clients together. Drawn from the seed if it is not given. */
  readonly operationsPerSecond?: number | undefined;
  /** Whether some seeds have a deployment. Default true. */
  readonly mayDeploy?: boolean;
}

/**
 * Takes the schedule of the profile `default` or `members`. Its calls become plain writes and reads. There are fewer of them, because
 * Raft does not care what they contain.
 */
export function generateForRaft(seed: number, options: GenerateOptions): Schedule {
  const rng = new Rng(seed, "generate raft alone");
  const faults = rng.pick(["default", "members"] as const);
  const rate = rng.pick([30, 10, 10, 4]);
  const { operationsPerSecond = rate } = options;
  const schedule = generateWith(seed, faults, { ...options, operationsPerSecond });
  const operations = schedule.operations.map((operation): PlannedOperation => {
    const isRead = operation.type === "get" || operation.type === "local-get";
    return isRead ? operation : { ...operation, type: "put" };
  });
  const hasPattern = faults === "members" && schedule.nodes >= 4 && rng.chance(100_000);
  const pattern = hasPattern ? { faults: drawCancelledJoint(rng, schedule) } : {};
  return { ...schedule, profile: "raft", operations, ...pattern };
}

/** `withPrograms` may replace calls by programs, before the other calls get batches and leases. */
export function generateWith(
  seed: number,
  profile: FaultProfile,
  options: GenerateOptions,
  withPrograms = (schedule: Schedule): Schedule => schedule,
): Schedule {
  const { durationMs = 20_000 } = options;
  const rng = (concern: string): Rng => new Rng(seed, `generate ${concern}`);
  // With few operations between two snapshots, a follower sometimes lacks just one entry.
  const operationsPerSecond = options.operationsPerSecond ?? rng("rate").pick([50, 50, 50, 10, 4]);
  const wanted = profile === "members" ? rng("founders").pick([1, 2, 3, 3, 3, 4, 5]) : undefined;
  const nodes =
    options.nodes ??
    (wanted === undefined
      ? drawSize(rng("size"))
      : Math.min(7, wanted + rng("size").between(1, 3)));
  const initialMembers = Math.min(wanted ?? nodes, nodes);
  const isTiny = profile === "tiny" || (profile !== "calm" && rng("tiny").chance(250_000));
  const raft = drawRaft(rng("raft"), profile, isTiny);
  const clients = withBalancers(rng("balancers"), drawClients(rng("clients"), nodes, profile));
  const calls = drawOperations(rng("operations"), clients.length, durationMs, operationsPerSecond);
  const commands = withCommands(rng("commands"), enlarged(rng("large values"), profile, calls));
  const operations = inBursts(rng("bursts"), commands);
  const state = drawState(rng("state"), profile, nodes);
  const clocks = withSlowApply(rng("applying"), profile, drawClocks(rng("clocks"), nodes, profile));
  const snapshot = drawSnapshot(rng("snapshot"), profile, isTiny);
  const faults = drawFaults(rng, {
    profile,
    nodes,
    initialMembers,
    durationMs,
    raft,
    snapshot,
    hasLongSnapshots: hasLongSnapshots({ ...state, operations }),
  });
  const schedule = withPrograms({
    seed,
    profile,
    nodes,
    ...(wanted === undefined ? {} : { initialMembers }),
    durationMs,
    liveness: true,
    raft: { ...raft, ...drawGrace(rng("grace"), raft) },
    snapshot,
    ...(isTiny ? { inbox: drawInbox(rng("inbox")) } : {}),
    network: drawNetwork(rng("network"), profile),
    disk: drawDisk(rng("disk"), profile),
    ...state,
    ...(profile !== "calm" && rng("reports").chance(700_000) ? { reportsCrashes: true } : {}),
    ...drawChecks(rng("checks")),
    clients,
    faults,
    clocks,
    operations,
  });
  const packed = withBatches(rng("batches"), profile, schedule.operations);
  return {
    ...schedule,
    ...(profile !== "calm" && allowsLeases({ clocks, faults })
      ? withLeases(rng("leases"), clocks, packed)
      : { operations: packed }),
  };
}

/** Whether a schedule of the profile `default` has a pattern that other faults would spoil. */
export function hasLonePattern(schedule: Schedule): boolean {
  const { seed, nodes } = schedule;
  const context = {
    ...schedule,
    initialMembers: nodes,
    hasLongSnapshots: hasLongSnapshots(schedule),
  };
  const rng = (concern: string): Rng => new Rng(seed, `generate ${concern}`);
  return drawLonePattern(rng, { ...context, profile: "default" }) !== undefined;
}

/** With a state on disk, a member's own snapshots have no chunks. */
function hasLongSnapshots(parts: Pick<Schedule, "stateOnDisk" | "operations">): boolean {
  const hasLargeValues = parts.operations.some(({ bytes = 0 }) => 3 * bytes > MAX_CHUNK_BYTES);
  return parts.stateOnDisk === undefined && hasLargeValues;
}

function drawChecks(rng: Rng): Pick<Schedule, "verifyEveryMs"> {
  return rng.chance(300_000) ? { verifyEveryMs: rng.between(200, 3000) } : {};
}

/** Lets half of the gets use a lease, and makes each clock as fast or as slow as leases allow. */
function withLeases(
  rng: Rng,
  clocks: readonly ClockModel[],
  operations: readonly PlannedOperation[],
): Pick<Schedule, "clocks" | "operations"> {
  return {
    clocks: clocks.map((clock) => ({
      ...clock,
      driftPpm: rng.pick([-MAX_LEASE_DRIFT_PPM, MAX_LEASE_DRIFT_PPM]),
    })),
    operations: operations.map((operation) =>
      operation.type === "get" && rng.chance(500_000) ? { ...operation, lease: true } : operation,
    ),
  };
}

function drawSize(rng: Rng): number {
  return rng.pick([1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7]);
}

/** In a fifth of the runs, followers give their leader a grace period. */
function drawGrace(rng: Rng, { electionTimeoutMs = 500 }: RaftSettings): RaftSettings {
  return rng.chance(200_000) ? { leaderGraceMs: electionTimeoutMs / rng.pick([1, 2]) } : {};
}

function drawRaft(rng: Rng, profile: Profile, isTiny: boolean): RaftSettings {
  const isCalm = profile === "calm";
  const heartbeatIntervalMs = rng.pick([50, 50, 100, 100]);
  const usual: RaftSettings = {
    electionTimeoutMs: heartbeatIntervalMs * rng.between(4, 8),
    heartbeatIntervalMs,
    preVote: isCalm || !rng.chance(333_333),
    checkQuorum: isCalm || !rng.chance(333_333),
    maxWritesInFlight: rng.pick([1, 1, 2, 3]),
    invariants: rng.chance(250_000) ? "all" : "cheap",
  };
  const tiny = {
    maxAppendBytes: rng.pick([100, 300, 1000]),
    maxInflightAppends: rng.pick([1, 2, 4]),
    maxInflightBytes: rng.pick([200, 1000, 10_000]),
    maxUncommittedBytes: rng.pick([500, 5000]),
    maxTailBytes: rng.pick([1, 500, 5000]),
    maxApplyBytes: rng.pick([100, 1000]),
    maxPendingReads: rng.pick([1, 4, 64]),
  };
  if (isTiny) return { ...usual, ...tiny };
  if (isCalm || rng.chance(700_000)) return usual;
  // Only one limit is small: if all are, one of them keeps the others from being reached.
  const name = rng.pick(Object.keys(tiny) as (keyof typeof tiny)[]);
  return { ...usual, [name]: tiny[name] };
}

/**
 * Draws how often snapshots are taken. They are frequent in runs about snapshots or small limits; in half of the others
 * they are rare, because they would take up most of the run.
 */
function drawSnapshot(rng: Rng, profile: Profile, isTiny: boolean): Partial<SnapshotPolicy> {
  const keepEntries = rng.pick([0, 0, 1, 10, 40]);
  if (profile === "snapshots" || isTiny)
    return { everyEntries: rng.pick([5, 12, 30, 80]), keepEntries };
  if (rng.chance(500_000)) return { everyEntries: 300, keepEntries: 50 };
  return { everyEntries: rng.pick([12, 20, 40, 80]), keepEntries };
}

function drawInbox(rng: Rng): Partial<NodeLimits> {
  return {
    maxProposals: rng.pick([2, 20, 1000]),
    maxProposalBytes: rng.pick([200, 5000]),
    maxReads: rng.pick([2, 20, 1000]),
    maxMessages: rng.pick([4, 50, 1000]),
    maxMessageBytes: rng.pick([500, 10_000]),
  };
}

function drawNetwork(rng: Rng, profile: Profile): NetworkModel {
  const isRough = profile === "network" || (profile === "default" && rng.chance(500_000));
  return {
    mode: rng.chance(300_000) ? "stream" : "datagram",
    minDelayUs: rng.pick([50, 200, 500]),
    maxDelayUs: rng.pick([1000, 3000, 8000]),
    tailPpm: isRough ? rng.pick([0, 5000, 30_000]) : 1000,
    tailDelayUs: rng.pick([20_000, 100_000, 600_000]),
    lossPpm: isRough ? rng.pick([0, 5000, 50_000]) : 0,
    duplicatePpm: isRough ? rng.pick([0, 10_000, 300_000]) : 0,
    capacity: isRough ? rng.pick([20, 200]) : 1000,
    bytesPerMs: isRough ? rng.pick([0, 0, 100, 1000]) : 0,
  };
}

function drawDisk(rng: Rng, profile: Profile): DiskModel {
  const isSlow = profile === "disk" || (profile !== "calm" && rng.chance(300_000));
  return {
    readMinUs: 10,
    readMaxUs: rng.pick([50, 200]),
    syncMinUs: rng.pick([50, 200, 1000]),
    syncMaxUs: isSlow ? rng.pick([10_000, 40_000]) : rng.pick([1000, 3000]),
    // So small that segments are soon full.
    segmentBytes: rng.pick([12_288, 12_288, 16_384, 65_536]),
  };
}

/**
 * Keeps the state in memory, or on the disks if the profile has faults of disks or crashes. One node may lose its state on disk
 * again and again. It needs two others, of which one may be replaced.
 */
function drawState(rng: Rng, profile: Profile, nodes: number): Pick<Schedule, "stateOnDisk"> {
  const isFragile = nodes >= 3 && profile !== "members" && rng.chance(300_000);
  const isInMemory = profile === "calm" || profile === "network" || profile === "clock";
  if (isInMemory || rng.chance(400_000)) return {};
  return { stateOnDisk: isFragile ? { fragile: rng.below(nodes) } : {} };
}

function drawClocks(rng: Rng, nodes: number, profile: Profile): readonly ClockModel[] {
  const isOff = profile === "clock" || (profile === "default" && rng.chance(300_000));
  return Array.from({ length: nodes }, () => ({
    offsetUs: rng.below(1_000_000_000),
    driftPpm: isOff ? rng.between(-20_000, 20_000) : rng.between(-100, 100),
    turnCostUs: isOff && rng.chance(300_000) ? rng.pick([50, 500]) : 0,
  }));
}

/** Lets state machines take time to apply commands in 3 of 10 seeds, like one that writes to a disk of its own. */
function withSlowApply(
  rng: Rng,
  profile: Profile,
  clocks: readonly ClockModel[],
): readonly ClockModel[] {
  if (profile === "calm" || rng.chance(700_000)) return clocks;
  return clocks.map((clock) => ({ ...clock, applyUs: rng.pick([100, 2000, 20_000]) }));
}

function drawClients(rng: Rng, nodes: number, profile: Profile): readonly ClientPlan[] {
  const count = rng.between(2, 6);
  return Array.from({ length: count }, (_, number) => ({
    // The first client always follows redirects.
    stuckTo: number > 0 && profile !== "calm" && rng.chance(250_000) ? rng.below(nodes) : undefined,
    attemptTimeoutMs: rng.pick([100, 300, 1000]),
    retryBaseMs: rng.pick([5, 20]),
  }));
}

function withBalancers(rng: Rng, clients: readonly ClientPlan[]): readonly ClientPlan[] {
  return clients.map((plan, number) =>
    number > 0 && plan.stuckTo === undefined && rng.chance(300_000)
      ? { ...plan, hasBalancer: true }
      : plan,
  );
}

function drawOperations(
  rng: Rng,
  clients: number,
  durationMs: number,
  perSecond: number,
): readonly PlannedOperation[] {
  const keys = rng.pick([1, 3, 8]);
  const types: readonly CallType[] = rng.chance(500_000)
    ? ["get", "put", "cas", "delete", "append", "increment", "local-get"]
    : ["get", "get", "put", "append", "increment"];
  const deadlines = rng.pick([
    [2000, 5000],
    [20, 100, 2000],
  ]);
  const count = Math.floor((durationMs * perSecond) / 1000);
  return Array.from({ length: count }, (_, id) => ({
    id,
    atMs: rng.below(durationMs),
    client: rng.below(clients),
    type: rng.pick(types),
    key: rng.below(keys),
    deadlineMs: rng.pick(deadlines),
  }));
}

/** Replaces a third of the operations by random commands in half of the seeds. */
function withCommands(
  rng: Rng,
  operations: readonly PlannedOperation[],
): readonly PlannedOperation[] {
  if (rng.chance(500_000)) return operations;
  return operations.map((operation) =>
    rng.chance(333_333) ? { ...operation, type: "command" } : operation,
  );
}

/** Adds further puts to some puts, in half of the seeds. Some have the same key, and some give up before the others. */
function withBatches(
  rng: Rng,
  profile: Profile,
  operations: readonly PlannedOperation[],
): readonly PlannedOperation[] {
  if (profile === "calm" || rng.chance(500_000)) return operations;
  const draw = () => ({ key: rng.below(6), deadlineMs: rng.pick([5, 50, 300, 5000, 5000]) });
  return operations.map((operation) =>
    operation.type === "put" && rng.chance(400_000)
      ? { ...operation, together: Array.from({ length: rng.between(1, 4) }, draw) }
      : operation,
  );
}

/** Makes a few writes large in some seeds, so that snapshots have several chunks and messages take longer. */
function enlarged(
  rng: Rng,
  profile: Profile,
  operations: readonly PlannedOperation[],
): readonly PlannedOperation[] {
  if (profile === "calm" || !rng.chance(150_000)) return operations;
  // Larger values are rarer, so that each size costs a run about the same.
  const [bytes, ppm] = rng.pick([
    [20_000, 150_000],
    [60_000, 50_000],
    [200_000, 15_000],
  ] as const);
  return operations.map((operation) =>
    operation.type === "put" && rng.chance(ppm) ? { ...operation, bytes } : operation,
  );
}

/**
 * Groups the operations into bursts in some seeds. The operations of a burst compete for keys and fill batches, windows
 * and queues.
 */
function inBursts(rng: Rng, operations: readonly PlannedOperation[]): readonly PlannedOperation[] {
  const together = rng.pick([1, 4, 16]);
  return operations.map((operation, at) => {
    const first = operations[at - (at % together)] ?? operation;
    return { ...operation, atMs: first.atMs };
  });
}
