/** Generates a schedule from a seed. The same seed and profile always give the same schedule, on every JavaScript engine. */

import { generateForDefinitions } from "../raft/definitions/generate.ts";
import { generateForMistakes } from "../raft/mistakes.ts";
import { withDeployment } from "../schedule/deployment.ts";
import { withOtherOptions } from "../schedule/different-options.ts";
import { generateForRaft, generateWith, type GenerateOptions } from "../schedule/generate.ts";
import { withMissedChange } from "../schedule/generate-members.ts";
import { generateForPlatform } from "../schedule/generate-platform.ts";
import { allowsLeases } from "../schedule/leases.ts";
import { withQuotas, withSmallLimits } from "../schedule/limits.ts";
import { HEAVY_DRILLS, LAST_DRILL, LIGHT_DRILLS } from "../schedule/schedule.ts";
import type { Profile, Schedule } from "../schedule/schedule.ts";
import { withUpkeep } from "../schedule/upkeep.ts";
import { BASIC_FEATURES, FURTHER_FEATURES } from "../store/features/features.ts";
import { hostile } from "../store/features/hostile/hostile.ts";
import { withFeatures } from "../store/features/plans.ts";
import { rushes } from "../store/features/due-together.ts";
import { Rng } from "../util/random.ts";
import { crowds } from "../store/features/beyond-limits.ts";
import { delays } from "../store/features/delayed-jobs.ts";
import { tables } from "../store/features/tables/tables.ts";
import { generateForReleases } from "./releases.ts";

export function generate(seed: number, options: GenerateOptions = {}): Schedule {
  const { profile = "default" } = options;
  if (profile === "raft") return withOtherOptions(withSmallLimits(generateForRaft(seed, options)));
  if (profile === "definitions") return generateForDefinitions(seed, options);
  if (profile === "mistakes") return generateForMistakes(seed, options);
  if (profile === "platform") return generateForPlatform(seed, options);
  if (profile === "releases") return withServices(generateForReleases(seed, options));
  const isFree = (options.nodes ?? options.operationsPerSecond ?? options.mayDeploy) === undefined;
  const isDrawn = profile === "default" && isFree && new Rng(seed, "generate kind").chance(80_000);
  if (profile === "stopwatch" || isDrawn) return generateDrills(seed, profile, options);
  const faults = profile === "indexes" ? "default" : profile;
  const schedule = withMissedChange(generateWith(seed, faults, options, withBasicFeatures));
  if (profile === "calm") return schedule;
  const features = options.mayDeploy === false ? [hostile] : FURTHER_FEATURES;
  const planned = withFeatures(schedule, features);
  const varied = withServices(withStaging(withUpgrade(planned)));
  if (options.mayDeploy === false) return varied;
  const limited = withSmallLimits(withQuotas(withVersions(varied)));
  const full = withOtherOptions(
    withFeatures({ ...limited, profile }, [crowds, tables, rushes, delays]),
  );
  return faults === "default" ? withUpkeep(full) : full;
}

function withBasicFeatures(schedule: Schedule): Schedule {
  return withFeatures(schedule, BASIC_FEATURES);
}

/** Draws a calm cluster with the default options, and drills for it. */
function generateDrills(seed: number, profile: Profile, { nodes }: GenerateOptions): Schedule {
  const rng = new Rng(seed, "generate drills");
  const size = Math.max(3, nodes ?? rng.pick([3, 3, 5]));
  const calm = generate(seed, {
    profile: "calm",
    nodes: size,
    durationMs: 2000,
    operationsPerSecond: 5,
  });
  return {
    ...calm,
    profile,
    raft: rng.chance(200_000) ? { leaderGraceMs: 500 } : {},
    network: { ...calm.network, mode: "stream", maxDelayUs: 1000, tailPpm: 0 },
    disk: { ...calm.disk, syncMaxUs: 1000 },
    stateOnDisk: {},
    // A member that restarts catches up from the log.
    snapshot: { everyEntries: 40, keepEntries: 200 },
    reportsCrashes: true,
    drills: [
      ...rng.shuffled(LIGHT_DRILLS).slice(0, 14),
      ...(profile === "stopwatch" ? ([rng.pick(HEAVY_DRILLS), LAST_DRILL] as const) : []),
    ],
  };
}

/** Deploys a version of the module in a fifth of the seeds. */
function withVersions(schedule: Schedule): Schedule {
  const rng = new Rng(schedule.seed, "generate versions");
  return rng.chance(170_000) ? withDeployment(schedule, rng.chance(300_000)) : schedule;
}

/** Lets services read through their members, most often if they can use leases. */
function withServices(schedule: Schedule): Schedule {
  const rng = new Rng(schedule.seed, "generate services");
  const hasLeases = allowsLeases(schedule) && schedule.raft.checkQuorum !== false;
  if (!rng.chance(hasLeases ? 800_000 : 150_000)) return schedule;
  // With few heartbeats per election timeout, read leases have gaps.
  const { electionTimeoutMs = 500, heartbeatIntervalMs = 50 } = schedule.raft;
  const oftenMs = Math.min(heartbeatIntervalMs, Math.floor(electionTimeoutMs / 7));
  const raft = { ...schedule.raft, heartbeatIntervalMs: rng.pick([heartbeatIntervalMs, oftenMs]) };
  return { ...schedule, raft, servicesReadEveryMs: rng.pick([30, 80, 80]) };
}

/** Gives the members a build with the next format in an eighth of the seeds. The cluster raises its format if all of them restart. */
function withUpgrade(schedule: Schedule): Schedule {
  const rng = new Rng(schedule.seed, "generate upgrade");
  return rng.chance(125_000) ? { ...schedule, upgrades: true } : schedule;
}

/** Leaves so little memory to a third of the states on disk that usual commands are staged, and batches end early. */
function withStaging(schedule: Schedule): Schedule {
  const rng = new Rng(schedule.seed, "generate staging");
  if (schedule.stateOnDisk === undefined || !rng.chance(333_333)) return schedule;
  return {
    ...schedule,
    raft: { ...schedule.raft, maxApplyBytes: rng.pick([200, 400]) },
    limits: { changedBytes: rng.pick([50, 500, 2000]) },
  };
}
