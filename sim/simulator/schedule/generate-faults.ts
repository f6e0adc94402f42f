/**
 * Draws the faults of a schedule. Each seed enables some kinds of faults, which happen at random times; some seeds also
 * get a pattern of faults that belong together.
 */

import { LONGER_THAN_TIMEOUTS, PATTERNS, repeat, type FaultContext } from "./patterns.ts";
import { drawLonePattern } from "./lone-patterns.ts";
import {
  drawMemberChanges,
  withStaleConfiguration,
  withStrandedLearner,
} from "./generate-members.ts";
import { drawReplacements } from "./generate-replacements.ts";
import type { Rng } from "../util/random.ts";
import { TRIGGER_EVENTS, type Fault, type When } from "./schedule.ts";
import { DAMAGED_RECORDS, SMALL_BYTES, type FaultProfile } from "./action.ts";
import type {
  Action,
  ActionType,
  DamageKind,
  MemberActionType,
  MessageType,
  PlatformAction,
  ReplacementType,
  Target,
} from "./action.ts";

/** Share of faults that last longer than all timeouts, in parts per million. */
const LONG_PPM = 30_000;

/** Share of mixtures that end with a power failure, in parts per million. */
const POWER_FAILURE_PPM = 300_000;

/** Kinds of damage to draw from. A kind that is listed twice is twice as frequent. */
const DRAWN_DAMAGE: readonly DamageKind[] = ["rot", "rot", "gone", "gone", "exchanged"];

type Family = "process" | "network" | "disk" | "clock";

const FAMILIES = {
  process: ["crash", "crash-many", "crash-on-write", "crash-on-io", "pause", "slow", "transfer"],
  network: [
    "isolate",
    "partition",
    "one-way",
    "cut",
    "bridge",
    "ring",
    "flapping",
    "clog",
    "swizzle",
    "quality",
    "bad-link",
    "narrow",
    "filter",
    "echo",
    "reset",
    "clog-clients",
    "pause-client",
    "max-size",
  ],
  disk: [
    "disk-stall",
    "disk-slow",
    "disk-fail",
    "sync-fail",
    "read-fail",
    "guard-fail",
    "disk-full",
    "bit-rot",
    "crash-on-write",
    "crash-on-io",
  ],
  clock: ["clock-jump", "clock-drift", "pause"],
} as const satisfies Readonly<Record<Family, readonly ActionType[]>>;

const FAMILIES_OF_PROFILE: Readonly<Record<FaultProfile, readonly Family[]>> = {
  default: ["process", "network", "disk", "clock"],
  calm: [],
  network: ["network"],
  disk: ["disk"],
  clock: ["clock"],
  crash: ["process"],
  snapshots: ["process", "network"],
  tiny: ["process", "network", "disk", "clock"],
  members: ["process", "network"],
};

type Draft = Omit<Fault, "id">;
/** Faults that the families can draw at any time. */
type MixedType = Exclude<
  ActionType,
  ReplacementType | MemberActionType | PlatformAction["type"] | "report-gone" | "quota" | "stop"
>;

/**
 * Draws all faults. `rngOf` returns a generator for each concern, so that an additional draw in one family does not
 * change the others.
 */
export function drawFaults(
  rngOf: (concern: string) => Rng,
  context: FaultContext,
): readonly Fault[] {
  if (context.profile === "members") {
    const others = rngOf("mixture").chance(700_000) ? drawMixture(rngOf, context) : [];
    const drafts = [
      ...others,
      ...drawMemberChanges(rngOf, context),
      ...drawReplacements(rngOf, context),
    ];
    const stranded = withStrandedLearner(rngOf("stranded learners"), context, drafts);
    return numbered(withStaleConfiguration(rngOf("stale configurations"), context, stranded));
  }
  const alone = drawLonePattern(rngOf, context);
  if (alone !== undefined) return numbered(alone);
  const drafts: Draft[] = [];
  const rng = rngOf("patterns");
  const hasPattern = context.profile !== "calm" && rng.chance(400_000);
  // Some patterns only work if no other faults interfere.
  if (!hasPattern || rng.chance(600_000)) drafts.push(...drawMixture(rngOf, context));
  if (hasPattern) drafts.push(...rng.pick(PATTERNS)(rng, context));
  if (context.profile === "default" || context.profile === "tiny")
    drafts.push(...drawReplacements(rngOf, context));
  return numbered(drafts);
}

function numbered(drafts: readonly Draft[]): readonly Fault[] {
  return drafts.map((draft, id) => ({ ...draft, id }));
}

/** Draws independent faults from all families of the profile. */
function drawMixture(rngOf: (concern: string) => Rng, context: FaultContext): readonly Draft[] {
  const families = FAMILIES_OF_PROFILE[context.profile];
  const kinds = new Set<MixedType>();
  const drafts: Draft[] = [];
  for (const family of families) {
    const rng = rngOf(`${family} faults`);
    const own = FAMILIES[family].filter(() => rng.chance(400_000));
    for (const kind of own) kinds.add(kind);
    drafts.push(...drawFamily(rng, own, families.length, context));
  }
  if (kinds.size > 0) drafts.push(...drawTriggered(rngOf("triggered faults"), [...kinds], context));
  if (families.includes("disk")) drafts.push(...drawDamages(rngOf("damage"), context));
  if (families.includes("process") && rngOf("power failure").chance(POWER_FAILURE_PPM))
    drafts.push(powerFailure(context));
  if (families.includes("network"))
    drafts.push(...drawWrongReports(rngOf("wrong reports"), context));
  return drafts;
}

/** Reports a running leader as gone to some or all nodes, in half of the mixtures. Often it is cut off at that moment. */
function drawWrongReports(rng: Rng, { durationMs, nodes, raft }: FaultContext): readonly Draft[] {
  if (nodes < 2 || rng.chance(500_000)) return [];
  const forMs = 2 * (raft.electionTimeoutMs ?? 500);
  return repeat(rng, durationMs, rng.pick([1500, 4000]), (atMs) => {
    const count = rng.pick([1, nodes - 1, nodes - 1]);
    const direction = rng.pick(["both", "out"] as const);
    const actions: Action[] = [{ type: "report-gone", target: "leader", count }];
    if (rng.chance(500_000))
      actions.push({ type: "isolate", target: "leader", direction, clients: false, forMs });
    return actions.map((action) => ({ when: { type: "at", atMs }, action }));
  });
}

/** All nodes crash just before the faults end. So the liveness phase must succeed with what is on the disks. */
function powerFailure({ durationMs, nodes }: FaultContext): Draft {
  return {
    when: { type: "at", atMs: durationMs - 1 },
    action: { type: "crash-many", target: 0, count: nodes, downMs: 1000 },
  };
}

/** Draws the timed faults of a family. With more families, each has fewer faults, so that their total stays the same. */
function drawFamily(
  rng: Rng,
  kinds: readonly MixedType[],
  families: number,
  context: FaultContext,
): readonly Draft[] {
  const meanGapMs = rng.pick([300, 800, 2000]) * families;
  const drafts: Draft[] = [];
  if (kinds.length === 0) return drafts;
  for (
    let atMs = rng.below(meanGapMs);
    atMs < context.durationMs;
    atMs += rng.between(1, 2 * meanGapMs)
  ) {
    drafts.push({ when: { type: "at", atMs }, action: drawAction(rng, rng.pick(kinds), context) });
  }
  return drafts;
}

/**
 * Draws permanent damage. There is little of it, because a node that notices it stops for the rest of the run. Most
 * damaged nodes are restarted soon after, which is when they notice it.
 */
function drawDamages(rng: Rng, context: FaultContext): readonly Draft[] {
  if (!rng.chance(400_000)) return [];
  const isBudgeted = !rng.chance(100_000);
  const drafts: Draft[] = [];
  for (let n = rng.between(1, 6); n > 0; n -= 1) {
    const target = rng.below(context.nodes);
    const atMs = rng.below(context.durationMs);
    const type = rng.pick(["damage", "damage", "damage", "lose-batch"] as const);
    const action = drawAction(rng, type, context);
    if (action.type !== "damage" && action.type !== "lose-batch") continue;
    drafts.push({ when: { type: "at", atMs }, action: { ...action, target, isBudgeted } });
    if (rng.chance(300_000)) continue;
    const crash = { type: "crash", target, downMs: rng.pick([1, 100]) } as const;
    drafts.push({ when: { type: "at", atMs: atMs + rng.pick([0, 10, 1000]) }, action: crash });
  }
  return drafts;
}

function drawTriggered(
  rng: Rng,
  kinds: readonly MixedType[],
  context: FaultContext,
): readonly Draft[] {
  return Array.from({ length: rng.below(4) }, () => {
    const when: When = {
      type: "on",
      event: rng.pick(TRIGGER_EVENTS),
      fromMs: rng.below(context.durationMs),
      untilMs: context.durationMs,
      times: rng.between(1, 5),
      delayMs: rng.pick([0, 0, 1, 6, 30]),
    };
    const type = rng.pick([...kinds, "crash", "isolate", "propose"] as const);
    const action = drawAction(rng, type, context);
    return { when, action: "target" in action ? { ...action, target: "subject" } : action };
  });
}

function drawTarget(rng: Rng, nodes: number): Target {
  return rng.chance(400_000) ? "leader" : rng.below(nodes);
}

function drawAction(rng: Rng, type: MixedType, { nodes, raft }: FaultContext): Action {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const target = drawTarget(rng, nodes);
  const forMs = rng.chance(LONG_PPM)
    ? LONGER_THAN_TIMEOUTS * timeoutMs
    : rng.pick([5, timeoutMs, 3 * timeoutMs, 2000]);
  const downMs = rng.pick([1, 10, timeoutMs, 3 * timeoutMs, 3000]);
  switch (type) {
    case "crash":
      return { type, target, downMs };
    case "crash-many":
      return { type, target, count: rng.between(1, nodes), downMs };
    case "crash-on-io":
      return { type, target, operations: rng.between(1, 20), downMs };
    case "crash-on-write":
      return { type, target, writes: rng.between(1, 5), downMs };
    case "pause":
      return { type, target, forMs };
    case "slow":
      return { type, target, turnCostUs: rng.pick([100, 2000, 10_000]), forMs };
    case "clock-jump":
      return { type, target, byMs: rng.pick([1, timeoutMs, 60_000]) };
    case "clock-drift":
      return { type, target, ppm: rng.between(-500_000, 1_000_000), forMs };
    case "disk-stall":
      return { type, target, forMs };
    case "disk-slow":
      return { type, target, factor: rng.pick([5, 50]), forMs };
    case "disk-fail":
      return {
        type,
        target,
        code: rng.pick(["EIO", "ENOSPC"]),
        isApplied: rng.chance(500_000),
        downMs,
      };
    case "disk-full":
      return { type, target, forMs };
    case "sync-fail":
    case "read-fail":
    case "guard-fail":
    case "bit-rot":
      return { type, target, downMs };
    case "damage":
      return {
        type,
        target,
        how: rng.pick(DRAWN_DAMAGE),
        records: rng.pick(["log", "log", ...DAMAGED_RECORDS]),
        isBudgeted: true,
      };
    case "lose-batch":
      return { type, target, isBudgeted: true };
    case "transfer":
      return { type, to: rng.below(nodes) };
    case "propose":
      return { type, target, count: rng.between(1, 5) };
    default:
      return drawNetworkAction(rng, type, { nodes, timeoutMs, forMs });
  }
}

type NetworkAction = Exclude<
  MixedType,
  (typeof FAMILIES)["process" | "disk" | "clock"][number] | "damage" | "lose-batch" | "propose"
>;

interface NetworkContext {
  readonly nodes: number;
  readonly timeoutMs: number;
  readonly forMs: number;
}

function drawNetworkAction(
  rng: Rng,
  type: NetworkAction,
  { nodes, timeoutMs, forMs }: NetworkContext,
): Action {
  const target = drawTarget(rng, nodes);
  const from = drawTarget(rng, nodes);
  const to = rng.below(nodes);
  switch (type) {
    case "isolate":
      return {
        type,
        target,
        direction: rng.pick(["both", "both", "in", "out"]),
        clients: rng.chance(300_000),
        forMs,
      };
    case "partition":
      return { type, side: rng.below(2 ** nodes), clients: rng.chance(300_000), forMs };
    case "one-way":
      return { type, side: rng.below(2 ** nodes), forMs };
    case "clog-clients":
      return { type, target, forMs };
    case "pause-client":
      return { type, client: rng.below(6), forMs };
    case "narrow":
      return { type, from, to, bytesPerMs: rng.pick([1, 10, 100]), forMs };
    case "bad-link":
      return {
        type,
        from,
        to,
        lossPpm: rng.pick([0, 50_000, 500_000]),
        duplicatePpm: rng.pick([0, 500_000]),
        maxDelayUs: rng.pick([1000, 20_000, timeoutMs * 1000]),
        forMs,
      };
    case "cut":
      return { type, from, to, forMs };
    case "bridge":
      return { type, target, forMs };
    case "ring":
      return { type, forMs };
    case "flapping":
      return { type, from, to, periodMs: rng.pick([5, 50, timeoutMs]), forMs };
    case "clog":
      return { type, from, to, forMs };
    case "swizzle":
      return { type, nodes: rng.between(1, nodes), stepMs: rng.pick([10, 100]), forMs };
    case "quality":
      return {
        type,
        lossPpm: rng.pick([0, 50_000, 300_000]),
        duplicatePpm: rng.pick([0, 200_000]),
        maxDelayUs: rng.pick([1000, 20_000, timeoutMs * 1000]),
        forMs,
      };
    case "echo":
      return { type, target, afterMs: rng.pick([50, timeoutMs, 3 * timeoutMs]), forMs };
    case "max-size":
      return { type, target, maxBytes: rng.pick([SMALL_BYTES, 200, 1400]), forMs: 3 * forMs };
    case "filter":
      return { type, from, messages: [rng.pick(FILTERED)], forMs };
    case "reset":
      return { type, from, to };
  }
}

const FILTERED: readonly MessageType[] = [
  "AppendEntries",
  "AppendEntriesResponse",
  "Heartbeat",
  "HeartbeatResponse",
  "RequestVote",
  "RequestVoteResponse",
  "PreVote",
  "PreVoteResponse",
  "TimeoutNow",
  "InstallSnapshot",
  "InstallSnapshotResponse",
  "SnapshotChunk",
  "SnapshotChunkResponse",
  "ReadIndex",
  "ReadIndexResponse",
];
