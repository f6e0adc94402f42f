/** Section `failover`: the time from a SIGKILL of the leader until the next write of a client with default settings is acknowledged. */

import { setTimeout as sleep } from "node:timers/promises";
import type { Clusters } from "../clusters.ts";
import type { QuorateSystem } from "../quorate/cluster.ts";
import type { Run } from "../run.ts";

/** Longer than the interval between two heartbeats. */
const MAX_PAUSE_MS = 200;

export async function measureFailover(run: Run, clusters: Clusters): Promise<void> {
  const systems = await clusters.quorate();
  run.progress.step("killing the leader");
  await run.inTurns(systems, run.plan.kills, async (system) => {
    run.record(system, { what: "failover in ms" }, await killLeader(system));
  });
}

/** Returns the time until the next write. Starts the killed member again. */
async function killLeader(system: QuorateSystem): Promise<number> {
  await using client = system.connect();
  await client.put("trial", "before");
  const { leaderHint } = await client.waitForLeader();
  const id = leaderHint?.id ?? "";
  // A random moment between two heartbeats.
  await sleep(Math.random() * MAX_PAUSE_MS);

  const killedAt = performance.now();
  await system.member(id).kill();
  await client.put("trial", "after");
  const tookMs = performance.now() - killedAt;

  await system.launch(id);
  await system.untilCaughtUp(id);
  return tookMs;
}
