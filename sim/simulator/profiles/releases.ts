/** Draws the schedules of the profile `releases`: short runs that deploy, withdraw or roll back one kind of edit, and do little else. */

import { withDeployment } from "../schedule/deployment.ts";
import { generateWith, type GenerateOptions } from "../schedule/generate.ts";
import type { Schedule } from "../schedule/schedule.ts";
import { withFeatures } from "../store/features/plans.ts";
import { tables } from "../store/features/tables/tables.ts";
import { Rng } from "../util/random.ts";

/** Three of four seeds edit a drawn program with tables. The others edit commands or workflows. */
export function generateForReleases(seed: number, options: GenerateOptions): Schedule {
  const rng = new Rng(seed, "generate releases");
  const {
    nodes = seed % 32 === 13 ? 3 : rng.pick([3, 3, 3, 3, 3, 4, 5]),
    durationMs = 5000,
    operationsPerSecond = 2,
  } = options;
  const isCanary = seed % 16 === 5 && nodes >= 3;
  const isForged = seed % 32 === 13 && nodes === 3;
  const faults =
    isCanary || isForged ? "calm" : rng.pick(["calm", "crash", "network", "default"] as const);
  const drawn = generateWith(seed, faults, { nodes, durationMs, operationsPerSecond });
  const base: Schedule = {
    ...drawn,
    profile: "releases",
    // Each step of the deployment must have time for an election, and many faults would keep the rollout from its end.
    raft: { ...drawn.raft, heartbeatIntervalMs: 50, electionTimeoutMs: 200, leaderGraceMs: 0 },
    faults: rng.shuffled(drawn.faults).slice(0, rng.pick([1, 2, 4])),
    clients: drawn.clients.slice(0, 1),
    operations: drawn.operations.flatMap((each) =>
      each.type === "command" ? [] : { ...each, client: 0, bytes: 40 },
    ),
  };
  const forger = { type: "seal", id: 1, key: 0, client: 0, atMs: 0, deadlineMs: durationMs };
  if (isForged) return withDeployment({ ...base, faults: [], operations: [forger] });
  const rollsBack = rng.chance(400_000);
  if (isCanary)
    return withFeatures(withDeployment({ ...base, faults: [], isCanary }, true), [tables]);
  // Without the repair, the program has no new migrations.
  if (rollsBack && seed % 2 === 1) return withFeatures(withRepairedRollback(base), [tables]);
  const deployed = withDeployment(base, rollsBack);
  if (seed % 4 !== 0) return withFeatures(deployed, [tables]);
  if (seed % 8 === 0) return deployed;
  const workers = [0, 1, 2].map((key) => {
    const id = drawn.operations.length + 1 + key;
    return {
      type: "revision",
      id,
      key,
      client: 0,
      atMs: rng.below(durationMs / 2),
      deadlineMs: durationMs,
    };
  });
  return { ...deployed, operations: [...base.operations, ...workers] };
}

/** A rollback is held if the migration has begun. So all members finally restart with the old code and that migration. */
function withRepairedRollback(schedule: Schedule): Schedule {
  const { durationMs, nodes } = schedule;
  const repairAtMs = durationMs - 50;
  const { faults, ...rest } = withDeployment(schedule, true);
  const firstId = Math.max(...faults.map(({ id }) => id)) + 1;
  const restarts = Array.from(
    { length: nodes },
    (_, target) =>
      ({
        id: firstId + target,
        when: { type: "at", atMs: repairAtMs },
        action: { type: "crash", target, downMs: 1 },
      }) as const,
  );
  return { ...rest, repairAtMs, faults: [...faults, ...restarts] };
}
