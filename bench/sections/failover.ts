/** The sections that measure the time from the death of the leader until the next write is acknowledged. */

import { setTimeout as sleep } from "node:timers/promises";
import type { Clusters } from "../clusters.ts";
import type { Run } from "../run.ts";
import type { Replicated } from "../system.ts";

/** Minimum time from the restart of a member to the next failure. For one election timeout, a restarted member does not vote. */
const SETTLE_MS = 600;

/** Longer than the interval between two heartbeats. */
const MAX_PAUSE_MS = 200;

interface Scenario {
  readonly what: string;
  readonly signal: "SIGKILL" | "SIGSTOP";
  /** Whether the leader fails only once, and is not restarted. */
  readonly isFinal?: boolean;
}

/** The process of the leader dies, and the kernel closes its connections. */
export async function measureFailover(run: Run, clusters: Clusters): Promise<void> {
  const systems = [...(await clusters.quorate()), ...(await clusters.etcd())];
  await failInTurns(run, systems, { what: "failover in ms, killed", signal: "SIGKILL" });
}

/** The leader falls silent and its connections stay open, as if its host had lost power. */
export async function measureFrozenFailover(run: Run, clusters: Clusters): Promise<void> {
  // Windows cannot freeze a process.
  if (process.platform === "win32") return;
  const systems = [...(await clusters.quorate()), ...(await clusters.etcd())];
  await failInTurns(run, systems, { what: "failover in ms, frozen", signal: "SIGSTOP" });
}

/** The same for services that call `embed`. */
export async function measureEmbeddedFailover(run: Run, clusters: Clusters): Promise<void> {
  if (process.platform === "win32") return;
  const systems = await clusters.services();
  await failInTurns(run, systems, { what: "failover in ms, frozen, embed", signal: "SIGSTOP" });
}

export async function failInTurns(
  run: Run,
  systems: readonly Replicated[],
  { what, signal, isFinal = false }: Scenario,
): Promise<void> {
  run.progress.step(`sending ${signal} to the leader`);
  const startedAt = performance.now();
  const restartedAt = new Map<Replicated, number>();
  await run.inTurns(systems, isFinal ? 1 : run.plan.kills, async (system) => {
    await using leader = await system.findLeader();
    const settledInMs = (restartedAt.get(system) ?? startedAt) + SETTLE_MS - performance.now();
    // A random moment between two heartbeats.
    await sleep(Math.max(0, settledInMs) + Math.random() * MAX_PAUSE_MS);

    const failedAt = performance.now();
    process.kill(leader.pid, signal);
    await leader.write();
    run.record(system, { what }, performance.now() - failedAt);

    if (!isFinal) await leader.restart();
    restartedAt.set(system, performance.now());
  });
}
