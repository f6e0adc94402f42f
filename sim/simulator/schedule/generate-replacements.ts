/**
 * Draws faults that replace a disk, a member or the cluster, or that disturb its bootstrap. Few seeds have them, because what is
 * replaced never comes back.
 */

import type { FaultContext } from "./patterns.ts";
import type { Rng } from "../util/random.ts";
import type { Fault } from "./schedule.ts";
import type { Action, Target } from "./action.ts";

type Draft = Omit<Fault, "id">;

export function drawReplacements(
  rngOf: (concern: string) => Rng,
  context: FaultContext,
): readonly Draft[] {
  // An operator who changes the members also replaces disks, and the checks of these changes know a single cluster.
  const isChanging = context.profile === "members";
  return [
    ...(isChanging ? [] : drawDisks(rngOf("replaced disks"), context)),
    ...drawLentAddresses(rngOf("lent addresses"), context),
    ...(isChanging ? [] : drawClusters(rngOf("new clusters"), context)),
    ...drawBootstraps(rngOf("foundings"), context),
  ];
}

function drawDisks(rng: Rng, context: FaultContext): readonly Draft[] {
  if (!rng.chance(150_000)) return [];
  return Array.from({ length: rng.between(1, 3) }, () => {
    const downMs = rng.pick([1, 100, 1000]);
    const target = drawTarget(rng, context);
    const atMs = rng.below(context.durationMs);
    // Votes and acknowledgements of the old disk arrive after the new process has started.
    const echo = from(atMs, { type: "echo", target, afterMs: 300, forMs: 200 });
    return [
      ...(rng.chance(500_000) ? [echo] : []),
      from(atMs + 100, { type: "replace-disk", target, downMs }),
    ];
  }).flat();
}

function drawLentAddresses(rng: Rng, context: FaultContext): readonly Draft[] {
  if (!rng.chance(100_000)) return [];
  return Array.from({ length: rng.between(1, 3) }, () => {
    const forMs = rng.pick([100, 1000, 5000]);
    const target = drawTarget(rng, context);
    return from(rng.below(context.durationMs), { type: "foreign-member", target, forMs });
  });
}

function drawClusters(rng: Rng, { durationMs }: FaultContext): readonly Draft[] {
  if (!rng.chance(80_000)) return [];
  const downMs = rng.pick([1, 100, 1000]);
  return [from(rng.below(durationMs), { type: "new-cluster", downMs })];
}

function drawBootstraps(rng: Rng, context: FaultContext): readonly Draft[] {
  return rng.chance(100_000) ? rng.pick(BOOTSTRAPS)(rng, context) : [];
}

function drawTarget(rng: Rng, { nodes }: FaultContext): Target {
  return rng.chance(400_000) ? "leader" : rng.below(nodes);
}

type Pattern = (rng: Rng, context: FaultContext) => readonly Draft[];

const BOOTSTRAPS: readonly Pattern[] = [growing, differentLists, lateStart, crashingMembers];

const from = (atMs: number, action: Action): Draft => ({ when: { type: "at", atMs }, action });

/** The first member bootstraps a cluster alone. The others start later, with a list of all members. */
function growing(rng: Rng, { initialMembers, durationMs }: FaultContext): readonly Draft[] {
  const downMs = rng.pick([10, 1000]);
  return [
    from(0, { type: "short-list", target: 0, count: 1, forMs: rng.below(durationMs) }),
    ...others(initialMembers, 0).map((target) => from(0, { type: "crash", target, downMs })),
  ];
}

/** Some members have a shorter list than the others. */
function differentLists(rng: Rng, { initialMembers }: FaultContext): readonly Draft[] {
  const count = rng.between(1, initialMembers);
  const forMs = rng.pick([5, 50, 2000]);
  return others(initialMembers, rng.below(initialMembers))
    .filter(() => rng.chance(500_000))
    .map((target) => from(0, { type: "short-list", target, count, forMs }));
}

/** A member starts for the first time when another one has lost its disk and a third one is down. */
function lateStart(rng: Rng, { initialMembers }: FaultContext): readonly Draft[] {
  const late = rng.below(initialMembers);
  const atMs = rng.between(1000, 4000);
  const [down = 0, wiped = 0] = rng.shuffled(others(initialMembers, late));
  return [
    from(0, { type: "crash", target: late, downMs: atMs }),
    from(atMs - 2, { type: "crash", target: down, downMs: 3000 }),
    from(atMs - 1, { type: "replace-disk", target: wiped, downMs: 1 }),
  ];
}

/** Members crash or lose their disks while they bootstrap the cluster. */
function crashingMembers(rng: Rng, { initialMembers }: FaultContext): readonly Draft[] {
  return Array.from({ length: rng.between(1, 4) }, () => {
    const target = rng.below(initialMembers);
    const downMs = rng.pick([1, 20, 1000]);
    return rng.chance(500_000)
      ? from(rng.below(50), { type: "replace-disk", target, downMs })
      : from(rng.below(20), { type: "crash-on-write", target, writes: rng.between(1, 4), downMs });
  });
}

function others(count: number, node: number): readonly number[] {
  return Array.from({ length: count }, (_, other) => other).filter((other) => other !== node);
}
