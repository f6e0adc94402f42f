/** Draws the schedule of a seed of the profile `definitions`, to suit the features of its program. */

import { withRollout } from "../../schedule/deployment.ts";
import { generateWith, type GenerateOptions } from "../../schedule/generate.ts";
import { withQuotas, withSmallLimits } from "../../schedule/limits.ts";
import type { Limits, Schedule } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import { Program } from "../program.ts";
import { withCrowds } from "../replicas.ts";

/** Minimum duration of the faults in milliseconds, in which a release has time for its steps. */
const MIN_DURATION_MS = 6000;

export function generateForDefinitions(seed: number, options: GenerateOptions): Schedule {
  const [rng, { features }] = [new Rng(seed, "generate definitions"), new Program(seed)];
  const changesMembers = features.has("members") && rng.chance(500_000);
  const size = changesMembers ? undefined : rng.pick([1, 2, 3, 3, 3, 3, 5]);
  const { nodes = size, operationsPerSecond = 20 } = options;
  const durationMs = Math.max(options.durationMs ?? 0, MIN_DURATION_MS);
  const profile = changesMembers ? "members" : "default";
  const plain = withCrowds(generateWith(seed, profile, { nodes, operationsPerSecond, durationMs }));
  const small = features.has("small limits") ? withSmallLimits(withQuotas(plain), "gentle") : plain;
  const drawn = { ...small, limits: { ...small.limits, ...drawLimits(seed) }, programSeed: seed };
  // The checks describe a single cluster.
  const faults = drawn.faults.filter(({ action }) => action.type !== "new-cluster");
  // The limits of the liveness phase count election timeouts, and a leader waits 10 seconds for a silent member.
  const electionTimeoutMs = Math.max(500, drawn.raft.electionTimeoutMs ?? 0);
  const raft = { ...drawn.raft, electionTimeoutMs };
  const schedule: Schedule = { ...drawn, profile: "definitions", raft, faults };
  const rollsBack = features.has("rollback") && !changesMembers;
  return features.has("release") ? withRollout(schedule, rollsBack) : schedule;
}

/** Returns the limits that depend on the program. */
function drawLimits(seed: number): Partial<Limits> {
  const [rng, { features }] = [new Rng(seed, "limits of definitions"), new Program(seed)];
  const sessions = rng.pick<Partial<Limits>>([
    { sessionTimeoutMs: rng.pick([100, 300, 1500]) },
    { maxSessions: rng.pick([2, 3]) },
    { maxResultsPerSession: rng.pick([1, 3]) },
  ]);
  return {
    // Only a program with this feature has no large values.
    partBytes: rng.pick(features.has("parts") ? [64, 64, 300] : [50_000, 2 ** 20]),
    ...(features.has("short sessions") && sessions),
  };
}
