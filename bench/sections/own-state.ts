/** The run of `--state-machine`: whether three members hold a user's state and load, and what their pauses, restarts and failovers cost. */

import type { Clusters } from "../clusters.ts";
import { programPath } from "../files.ts";
import { Histogram } from "../load/histogram.ts";
import type { LoadResult } from "../load/job.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import type { Run } from "../run.ts";
import { failInTurns } from "./failover.ts";

const WHAT = "calls of workload";
const MIB = 2 ** 20;

export async function measureOwnState(run: Run, clusters: Clusters, file: string): Promise<void> {
  const command = [process.execPath, programPath("quorate/replicated-member.js"), file];
  const systems = await clusters.ofEachBuild((build) =>
    EmbeddedSystem.start(build, 3, { command }),
  );
  const { rate, clients } = run.plan;
  run.progress.step("setting up the state");
  for (const system of systems) await system.runAtLeader({ own: "set up" });
  for (const system of systems) await system.runAtAll({ own: "watch" });
  if (rate !== undefined) await measureRate(run, systems, rate);
  for (const count of rate === undefined ? clients : []) {
    const job = { concurrency: count, connections: 1 };
    await run.measureLoad(systems, { what: WHAT, load: { count, unit: "callers" }, job });
  }
  for (const system of systems) await measurePauses(run, system);
  await measureRecovery(run, clusters, systems);
}

/** The usual warm-up would send far more calls than the rate, and could change the size of the state. So one round stands in for it. */
async function measureRate(run: Run, systems: readonly EmbeddedSystem[], perSecond: number) {
  const job = { perSecond, connections: 1, isUnbounded: true, ...timesFor(run.plan, perSecond) };
  const load = { count: perSecond, unit: "offered per second" };
  run.progress.step(`${perSecond} ${WHAT} per second`);
  for (const system of systems) await run.measure(system, job);
  await run.inTurns(systems, run.plan.rounds, async (system) => {
    const measured = await run.measure(system, job);
    run.recordLoad(system, { what: WHAT, load, job }, measured);
    run.record(system, { what: "longest call in ms", load }, longestCallOf([measured]));
  });
}

/** Returns times that begin and end halfway between two calls. A round then counts exactly the calls of its rate, however low that is. */
function timesFor({ warmUpMs, measureMs }: Run["plan"], perSecond: number) {
  const gapMs = 1000 / perSecond;
  return {
    warmUpMs: (Math.floor(warmUpMs / gapMs) + 0.5) * gapMs,
    measureMs: Math.max(3, Math.ceil(measureMs / gapMs)) * gapMs,
  };
}

async function measurePauses(run: Run, system: EmbeddedSystem): Promise<void> {
  run.progress.step("saving and comparing the state under load");
  const walks = await system.runAtAll({ own: "walk", perSecond: run.plan.rate });
  for (const result of walks) run.recordFailures(system, result);
  run.record(
    system,
    { what: "longest call in ms while saving and comparing" },
    longestCallOf(walks),
  );
  const reports = await system.runAtAll({ own: "report" });
  const record = (what: string, valueOf: (report: LoadResult) => number): void =>
    run.record(system, { what }, Math.max(...reports.map(valueOf)));
  record("longest stall of a member in ms", ({ longestMs }) => longestMs?.["stall"] ?? 0);
  record("live heap of a member in MiB", ({ heapBytes = 0 }) => heapBytes / MIB);
  record("peak memory of a member in MiB", ({ peakBytes = 0 }) => peakBytes / MIB);
}

async function measureRecovery(run: Run, clusters: Clusters, systems: readonly EmbeddedSystem[]) {
  const scenario = { what: "failover in ms, killed", signal: "SIGKILL" } as const;
  // A member that has lost its data cannot come back under its name.
  if (!systems.every((system) => system.hasFiles)) {
    clusters.hints.add(
      "To measure a restart, let storage keep its data in the folder that it gets.",
    );
    return await failInTurns(run, systems, { ...scenario, isFinal: true });
  }
  run.progress.step("restarting a follower");
  await run.inTurns(systems, run.plan.kills, async (system) => {
    const { afterMs } = await system.restartFollower();
    run.record(system, { what: "restart of a killed member in ms" }, afterMs);
  });
  await failInTurns(run, systems, scenario);
}

function longestCallOf(results: readonly Pick<LoadResult, "latency">[]): number | undefined {
  const all = Histogram.of(...results.map(({ latency }) => latency));
  return all.total === 0 ? undefined : all.percentile(100) / 1000;
}
