/**
 * Section `log`: the cost of a long log. A single member without snapshots is filled by its own process. At each length it is
 * killed and restarted.
 */

import { readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Clusters } from "../clusters.ts";
import { UNLIMITED_MS } from "../load/job.ts";
import { mebibytes, usageOf } from "../process-usage.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import type { Run } from "../run.ts";
import { sum } from "../statistics.ts";

export async function measureLog(run: Run, clusters: Clusters): Promise<void> {
  const systems = await clusters.ofEachBuild((build) =>
    EmbeddedSystem.start(build, 1, { snapshots: false }),
  );
  let before = 0;
  for (const entries of run.plan.entries) {
    run.progress.step(`${entries} entries`);
    for (const system of systems) await grow(run, system, before, entries);
    before = entries;
  }
}

/** Writes until the log has grown from `before` entries to `entries`. */
async function grow(
  run: Run,
  system: EmbeddedSystem,
  before: number,
  entries: number,
): Promise<void> {
  const record = (what: string, value: number | undefined): void =>
    run.record(system, { what, load: { count: entries, unit: "entries" } }, value);
  const { perSecond } = await run.measure(system, {
    concurrency: 1000,
    warmUpMs: 0,
    measureMs: UNLIMITED_MS,
    operations: entries - before,
  });
  const member = await system.leader();
  record("writes/s", perSecond);
  record("memory in MiB", mebibytes(usageOf(member.pid)?.anonymousBytes));
  await member.kill();
  record("folder in MiB", mebibytes(await sizeOf(system.folder)));

  const again = await system.launch("n1");
  record("ms until it is open", again.openMs);
  record("ms until it is applied", await again.untilApplied());
}

async function sizeOf(folder: string): Promise<number> {
  const names = await readdir(folder, { recursive: true });
  const stats = await Promise.all(names.map((name) => stat(join(folder, name))));
  return sum(stats.filter((each) => each.isFile()).map(({ size }) => size));
}
