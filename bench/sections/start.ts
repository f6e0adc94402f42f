/** Section `start`: a service that calls `embed`, from the start of its process to its first write. */

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { removeScratch, scratchFolder } from "../../sim/simulator/util/scratch.ts";
import type { Clusters } from "../clusters.ts";
import { programPath } from "../files.ts";
import type { Build } from "../quorate/build.ts";
import type { FirstWrite } from "../quorate/first-write.ts";
import type { Run } from "../run.ts";

const SCRIPT = programPath("quorate/first-write.js");
const START_WITHIN_MS = 60_000;

export async function measureStart(run: Run, { builds }: Clusters): Promise<void> {
  run.progress.step("starting services");
  // The first start of a build may read its files from the disk.
  for (const build of new Set(builds)) await firstWrite(build);
  await run.inTurns(builds, run.plan.rounds, async (build) => {
    const { cpuMs, afterMs } = await firstWrite(build);
    run.record(build, { what: "CPU in ms until the first write" }, cpuMs);
    run.record(build, { what: "ms until the first write" }, afterMs);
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
