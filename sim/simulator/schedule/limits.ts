/**
 * Shrinks some large limits in most seeds, so that the code behind them runs. FoundationDB does the same with its knobs (Zhou et al.,
 * "FoundationDB: A Distributed Unbundled Transactional Key Value Store", 2021, section 4).
 */

import { REPLICATED, STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import { Rng } from "../util/random.ts";
import type { Fault, Limits, Schedule } from "./schedule.ts";
import { atLimit } from "../../../src/raft/util/bounds.ts";
import type { RaftState } from "../../../src/core/state.ts";
import { tailEntries } from "../../../src/core/log.ts";

/** The limits of a run that shrinks none. */
export const USUAL_LIMITS: Limits = {
  ...STORE_BOUNDS,
  maxPending: 1000,
  maxInFlight: 256,
};

/** These limits make calls fail or wait. Few are small at a time, because one would keep the others from being reached. */
const HARSH = {
  sessionTimeoutMs: [300, 1500],
  maxSessions: [3, 6, 12],
  maxResultsPerSession: [1, 3],
  keptResultBytes: [1, 300],
  maxOutstanding: [2, 5],
  maxPending: [6, 12],
  waitingQueries: [3, 4],
  leaseReferences: [2, 3],
  leaseGaps: [1],
  lockWaiters: [1, 2],
  subscriptions: [1],
  schedules: [1, 2],
  journalEntries: [8, 20],
  journalBytes: [300, 900],
  unreadSignals: [1, 2],
  keptSignalIds: [1, 2],
  ancestors: [1],
  surplusJobs: [0, 1],
  conflicts: [0],
  moduleCalls: [1, 2],
  moduleCallBytes: [1, 100],
  viewsLength: [1, 100],
  waitingMessagesLength: [100, 200],
} as const;

/** The limits of a member that is short of memory. They are small together, because some are only reached behind others. */
const SCARCE = {
  runningBytes: [100],
  waitingCommandBytes: [4, 1000],
  smallBytes: [16, 64],
  queryBytes: [1000, 4000],
  unreadBytes: [50, 1000],
  stalledMs: [700],
  queriedLength: [1, 100],
  flushBytes: [3000, 10_000],
  unflushedBytes: [3000, 10_000],
  smallSnapshotBytes: [1000, 5000],
  keptBatchBytes: [1],
  jobsPerPage: [1, 3],
  entriesPerPart: [1, 3],
  ownReads: [1, 2],
  directLength: [1, 8],
  attendance: [1],
} as const;

/** No caller may notice these. */
const GENTLE = {
  maxInFlight: [1, 3],
  bytesInFlight: [1, 300],
  othersInFlight: [1, 2],
  unsavedNumbers: [1, 40],
  changedBytes: [500, 2000, 10_000],
  cacheBytes: [1, 1500],
  mirrorBytes: [1, 300],
  mirrorKeys: [2, 10],
  missingKeys: [0, 2],
  hashedKeys: [2, 5],
  mergedChanges: [1, 3],
  jobsPerCommand: [1, 2],
  startsPerStep: [2, 3],
  jobsPerPage: [1, 3],
  promptEntries: [3],
  wallPeriods: [2, 3],
  unusedIndexMs: [1, 300],
  indexRows: [1, 2, 3],
  indexBytes: [1, 100],
  draftBytes: [0, 2000],
  bytesPerTurn: [100, 1000],
  expiredPerTurn: [1, 2],
  deadlinesLength: [1, 60, 200],
  delayLists: [1, 4],
  agendaNames: [1],
  duePerTick: [1, 1, 2, 4],
  smallLease: [0, 1],
  scans: [1],
  journalPageBytes: [1, 100],
  historyBytes: [256, 1024, 4096],
  broadcasts: [3, 20],
  broadcastsLength: [12, 60],
  searchBytes: [1, 100],
  idlePolls: [1],
  collectedBytes: [1, 300],
  effectsBytes: [1, 2000],
  ownValuesLength: [400, 2000],
  ownRequests: [1, 3],
  itemsPerPart: [1, 2, 3],
  runningBytes: [100, 1000, 400_000],
  loggedCommands: [1, 3],
  pacedBytes: [1, 300],
  chunkBytes: [200, 1000],
  chunksInFlight: [2, 3],
  pieceBytes: [150, 600],
  batchedCalls: [2, 3],
  writeBatchBytes: [20, 60],
  batchResultsLength: [0, 40, 400],
  stagedBytes: [1, 300],
  enqueuedBytes: [1, 100],
  rangeBytes: [1, 40],
  changesBytes: [1, 60],
  jobsLength: [1, 100],
  listedJobs: [1],
  listedLength: [1],
  scheduleChecks: [1],
  recordedEntries: [1],
  recordedBytes: [1],
  batchedMessagesLength: [1],
  ownLoads: [1, 2],
  partBytes: [64, 300],
  patchBytesInFlight: [1, 300],
} as const satisfies Record<
  | Exclude<keyof Limits, keyof (typeof HARSH & typeof SCARCE) | "historyBlockBytes">
  | "runningBytes"
  | "jobsPerPage",
  readonly number[]
>;

/** The limits that a large batch must reach. `generate.ts` shrinks the options of the nodes. */
export const COUNTED_LIMITS: readonly string[] = [
  // The state `runsInParts` stands for this limit.
  ...Object.keys({ ...HARSH, ...SCARCE, ...GENTLE }).filter((name) => name !== "partBytes"),
  ..."maxProposals maxProposalBytes maxReads maxMessages maxMessageBytes".split(" "),
  ..."maxInflightAppends maxInflightBytes maxUncommittedBytes maxPendingReads".split(" "),
  ..."maxWritesInFlight maxAppendBytes maxApplyBytes maxTailBytes".split(" "),
  ..."everyEntries everyBytes keepEntries keepBytes".split(" "),
];

/** Only the state machine of a definition has these limits, and the profile `default` runs the store. */
export const DEFINITION_LIMITS: readonly string[] = ["patchBytesInFlight", "batchResultsLength"];

/** Counts the limits at which a leader is. The core is pure, so it cannot count them itself. */
export function countLimitsOf(state: Readonly<RaftState>): void {
  const { options, leadership, durability, log, applying, lastApplied, commitIndex } = state;
  if (leadership === undefined) return;
  const isCut = (from: number, to: number, maxBytes: number): boolean =>
    log.tailBytes > maxBytes && (tailEntries(log, from, to, maxBytes)?.at(-1)?.index ?? to) < to;
  const next = (applying ?? lastApplied) + 1;
  atLimit(
    "maxApplyBytes",
    isCut(next, Math.min(commitIndex, log.durableIndex), options.maxApplyBytes),
  );
  // Only this limit drops a leader's own entries from memory before they are applied.
  atLimit("maxTailBytes", next > leadership.firstIndex && log.tailFirst > next);
  atLimit("maxWritesInFlight", durability.inFlight.length >= options.maxWritesInFlight);
  atLimit("maxUncommittedBytes", leadership.uncommittedBytes >= options.maxUncommittedBytes);
  atLimit("maxPendingReads", leadership.reads.length >= options.maxPendingReads);
  for (const { inflight, inflightBytes, nextIndex } of leadership.progress.values()) {
    atLimit("maxAppendBytes", isCut(nextIndex, log.lastIndex, options.maxAppendBytes));
    atLimit("maxInflightAppends", inflight.length >= options.maxInflightAppends);
    atLimit("maxInflightBytes", inflightBytes >= options.maxInflightBytes);
  }
}

/** Returns all limits of a run. They are the same on all members. */
export function limitsOf({ limits }: Pick<Schedule, "limits">): Limits {
  const all = { ...USUAL_LIMITS, ...limits };
  // A member forgets whole blocks of changes.
  return { ...all, historyBlockBytes: Math.min(all.historyBlockBytes, all.historyBytes >> 2) };
}

/** Returns whether a run shrinks any of these limits. */
export function shrinks({ limits = {} }: Schedule, ...names: readonly (keyof Limits)[]): boolean {
  return names.some((name) => name in limits);
}

/**
 * Gives the limits that make calls fail or wait their usual values, without a restart, which would also cure a member that is stuck.
 * Those on which results depend must stay, because a member can apply the log again.
 */
export function restoreLimits(limits: Limits, ...kept: readonly (keyof Limits)[]): void {
  for (const name of Object.keys({ ...HARSH, ...SCARCE }) as (keyof Limits)[])
    if (!(name in GENTLE || name in REPLICATED || ["keptResultBytes", ...kept].includes(name)))
      Object.assign(limits, { [name]: USUAL_LIMITS[name] });
}

/** Shrinks limits in four of five seeds. Each limit has its own random numbers, so that a new one leaves the others as they are. */
export function withSmallLimits(schedule: Schedule, kind?: "gentle"): Schedule {
  const { seed, profile, operations } = schedule;
  if (new Rng(seed, "generate limits").chance(200_000)) return schedule;
  const draw = (small: Readonly<Record<string, readonly number[]>>, ppm: number) =>
    Object.fromEntries(
      Object.entries(small).flatMap(([name, values]) => {
        // Recorded seeds depend on this label, so it keeps the former names of two limits.
        const rng = new Rng(seed, `generate ${name.replace("moduleCall", "machineCall")}`);
        return rng.chance(ppm) ? [[name, rng.pick(values)] as const] : [];
      }),
    );
  const drawn = {
    ...draw(HARSH, profile === "raft" || kind ? 0 : 170_000),
    ...draw(GENTLE, 400_000),
  };
  if (!kind && new Rng(seed, "generate scarcity").chance(150_000))
    Object.assign(drawn, draw(SCARCE, 1_000_000));
  // A call that never gets its turn would block a session with a small window. Clients do not know that the window is small, so they
  // would also fill a tiny inbox forever with the commands behind that call.
  if (drawn.conflicts !== undefined || (schedule.inbox?.maxProposals ?? Infinity) <= 2)
    delete drawn.maxResultsPerSession;
  if (profile === "raft" && drawn.chunkBytes !== undefined) drawn.chunkBytes /= 20;
  // A large state in tiny chunks would take up the whole run.
  for (const { type, bytes = type === "hostile" ? 17_000 : 0 } of operations)
    for (const name of ["chunkBytes", "pieceBytes"])
      if (drawn[name] !== undefined) drawn[name] = Math.max(drawn[name], bytes >> 2);
  const sizes = draw({ everyBytes: [3000, 10_000], keepBytes: [0, 500] }, 170_000);
  const [snapshot, limits] = [
    { ...sizes, ...schedule.snapshot },
    { ...drawn, ...schedule.limits },
  ];
  // So would a flush after almost every command in a large and busy cluster, because each flush is checked in full.
  const isBusy = schedule.stateOnDisk !== undefined && schedule.nodes * operations.length >= 4000;
  if (profile === "default" && isBusy) {
    for (const name of ["changedBytes", "flushBytes", "unflushedBytes"] as const)
      limits[name] &&= 20_000;
    snapshot.everyEntries &&= Math.max(30, snapshot.everyEntries);
  }
  return { ...schedule, snapshot, limits };
}

/** Lets the data of some nodes reach their quota for a while, in a sixth of the seeds. */
export function withQuotas(schedule: Schedule): Schedule {
  const { seed, nodes, durationMs, faults } = schedule;
  const rng = new Rng(seed, "generate quotas");
  if (!rng.chance(166_667)) return schedule;
  const firstId = Math.max(0, ...faults.map(({ id }) => id)) + 1;
  const added = Array.from({ length: rng.between(2, 5) }, (_, at): Fault => {
    const level = rng.pick(["low", "full", "full", "exhausted"] as const);
    const action = { target: rng.below(nodes), level, forMs: rng.pick([300, 1000, 3000]) };
    const when = { type: "at", atMs: rng.below(durationMs) } as const;
    return { id: firstId + at, when, action: { type: "quota", ...action } };
  });
  return { ...schedule, faults: [...faults, ...added] };
}

/** Returns whether the storages of a run measure their disks. */
export function measuresDisks({ faults, drills = [], platform }: Schedule): boolean {
  if (platform?.accident === "unhealthy-voters") return true;
  return drills.includes("full-disk") || faults.some(({ action }) => action.type === "quota");
}
