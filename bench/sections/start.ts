/** Section `start`: a service that calls `embed`, from the start of its process to its first write, and three services after a restart. */

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { removeScratch, scratchFolder } from "../../sim/simulator/util/scratch.ts";
import type { Clusters } from "../clusters.ts";
import { programPath } from "../files.ts";
import { UNLIMITED_MS } from "../load/job.ts";
import { mebibytes } from "../process-usage.ts";
import type { Build } from "../quorate/build.ts";
import type { FirstWrite } from "../quorate/first-write.ts";
import type { Run } from "../run.ts";

const SCRIPT = programPath("quorate/first-write.js");
const START_WITHIN_MS = 60_000;
const WRITES = { operations: 1000, connections: 1, warmUpMs: 0, measureMs: UNLIMITED_MS };

export async function measureStart(run: Run, clusters: Clusters): Promise<void> {
  const { builds } = clusters;
  run.progress.step("starting services");
  // The first start of a build may read its files from the disk.
  for (const build of new Set(builds)) await firstWrite(build);
  await run.inTurns(builds, run.plan.rounds, async (build) => {
    const { cpuMs, afterMs } = await firstWrite(build);
    run.record(build, { what: "CPU in ms until the first write" }, cpuMs);
    run.record(build, { what: "ms until the first write" }, afterMs);
  });

  const systems = await clusters.services();
  for (const system of systems) await run.measure(system, WRITES);
  run.progress.step("restarting services");
  await run.inTurns(systems, run.plan.rounds, async (system) => {
    const { afterMs, residentBytes } = await system.restartFollower();
    run.record(system, { what: "restart: ms until the first write" }, afterMs);
    run.record(system, { what: "restart: resident MiB after it" }, mebibytes(residentBytes));
  });
}

async function firstWrite({ folder }: Build): Promise<FirstWrite> {
  const data = scratchFolder("bench");
  try {
    const args = [SCRIPT, folder, data];
    const options = { timeout: START_WITHIN_MS };
    const { stdout } = await promisify(execFile)(process.execPath, args, options);
    return JSON.parse(stdout) as FirstWrite;
  } finally {
    removeScratch(data);
  }
}
