/** Section `workflows`: the speed of workflows with five steps, and the memory of sleeping ones. */

import { setTimeout as sleep } from "node:timers/promises";
import type { Queue } from "../../src/index.ts";
import type { Clusters } from "../clusters.ts";
import { findPostgres } from "../dbos/postgres.ts";
import { startDbos } from "../dbos/system.ts";
import { jobDataOf, STEPS } from "../load/job-data.ts";
import { UNLIMITED_MS, type Job } from "../load/job.ts";
import { mebibytes, usageOf } from "../process-usage.ts";
import { importFrom, THIS_BUILD } from "../quorate/build.ts";
import { QuorateSystem } from "../quorate/cluster.ts";
import type { Load } from "../results.ts";
import type { Named, Run } from "../run.ts";
import { sum } from "../statistics.ts";
import type { System } from "../system.ts";

const AT_A_TIME = 1000;
const JOB = { operation: "enqueue", concurrency: AT_A_TIME, connections: 1 } as const;
const WARM_UP = 3000;

/** Workflows that start together also end together. So a round counts whole waves, one for each such part of `--seconds`. */
const WAVE_MS = 600;

const DAY_MS = 86_400_000;

/** Maximum time until a wave of workflows is asleep. */
const TIMEOUT_MS = 60_000;

export async function measureWorkflows(run: Run, clusters: Clusters): Promise<void> {
  const ours = await clusters.quorate();
  await measureSteps(run, [...ours, ...(await dbosOf(clusters))], "plain");
  await measureSteps(run, ours, "undoable");
  const count = run.plan.entries.at(-1) ?? 0;
  for (const name of ["quorate", "delayed jobs"] as const) {
    await clusters.stop();
    run.progress.step(`${count} ${name === "quorate" ? "sleeping workflows" : name}`);
    for (const system of await clusters.add(QuorateSystem.start(THIS_BUILD, 1))) {
      await using client = system.connect();
      await fill(client.queue("sleepers"), count, name === "quorate" ? 0 : DAY_MS);
      await recordMemory(run, system, { count, unit: "sleeping workflows" }, { name });
    }
  }
}

function dbosOf(clusters: Clusters): Promise<System[]> {
  const programs = findPostgres();
  if (programs === undefined)
    clusters.hints.add(
      "To compare with DBOS, run `apt install postgresql` or `brew install postgresql`.",
    );
  const hasLibrary = clusters.hasLibraries("compare with DBOS", ["@dbos-inc/dbos-sdk"]);
  return clusters.add(hasLibrary && programs !== undefined && startDbos(programs));
}

export async function measureSteps(
  run: Run,
  systems: readonly System[],
  steps: "plain" | "undoable",
  place: Partial<Job> = {},
): Promise<void> {
  const operations = AT_A_TIME * Math.ceil(run.plan.measureMs / WAVE_MS);
  const job = { ...JOB, ...place, steps, operations, warmUpMs: 0, measureMs: UNLIMITED_MS };
  const suffix = steps === "plain" ? "" : ", with undo";
  for (const system of systems) await run.warmUp(system, job, WARM_UP);
  run.progress.step(`workflows${suffix}`);
  await run.inTurns(systems, run.plan.rounds, async (system) => {
    const { perSecond, serversMicros, clientsMicros } = await run.measure(system, job);
    const record = (what: string, value: number): void =>
      run.record(system, { what: what + suffix }, value);
    record("workflows/s", perSecond);
    if (serversMicros === undefined || clientsMicros === undefined) return;
    record("CPU in µs per step", (serversMicros + clientsMicros) / STEPS.length);
    record("server CPU in µs per step", serversMicros / STEPS.length);
  });
}

/** Adds jobs that sleep once they have started. Resolves when all of them are delayed or asleep. */
async function fill(queue: Queue, count: number, delayMs: number): Promise<void> {
  const { workflow } = await importFrom(THIS_BUILD.folder, "quorate");
  await queue.configure({ maxRunning: AT_A_TIME, maxWaiting: count });
  const handler = workflow((_, flow) => flow.sleep("day", DAY_MS));
  void queue.work(handler, { concurrency: AT_A_TIME });
  for (let added = 0; added < count; added += AT_A_TIME) {
    const length = Math.min(AT_A_TIME, count - added);
    await queue.enqueueMany(Array.from({ length }, (_, n) => ({ data: jobDataOf(n), delayMs })));
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    while ((await queue.status({ signal })).delayed < added + length) await sleep(10);
  }
}

/** Records the memory of all members, without garbage, as figures of `source`. */
async function recordMemory(
  run: Run,
  system: QuorateSystem,
  load: Load,
  source: Named,
): Promise<void> {
  const probes = await Promise.all(
    system.members.map((member) => member.run({ probe: "collect" })),
  );
  const heapBytes = sum(probes.map((probe) => probe.heapBytes ?? 0));
  run.record(source, { what: "heap in MiB", load }, mebibytes(heapBytes));
  const bytes = system.pids.flatMap((pid) => usageOf(pid)?.anonymousBytes ?? []);
  if (bytes.length > 0) run.record(source, { what: "memory in MiB", load }, mebibytes(sum(bytes)));
}
