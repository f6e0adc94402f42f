/** Section `core`: proposals per second and memory per proposal of three cores without I/O. */

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { Clusters } from "../clusters.ts";
import { programPath } from "../files.ts";
import type { Run } from "../run.ts";

const SCRIPT = programPath("core/main.js");
const BATCHES = [1, 64];

/** A young generation that is large enough to avoid garbage collection. */
const NO_COLLECTION = ["--expose-gc", "--max-semi-space-size=256", "--min-semi-space-size=256"];

export async function measureCore(run: Run, { builds }: Clusters): Promise<void> {
  const { rounds, measureMs } = run.plan;
  for (const count of BATCHES) {
    const load = { count, unit: "at a time" };
    run.progress.step(`batches of ${count}`);
    await run.inTurns([...new Set(builds)], rounds, async (build) => {
      const args = (what: string, ms: number): string[] =>
        [SCRIPT, build.folder, what, count, ms].map(String);
      run.record(build, { what: "proposals/s", load }, await numberFrom(args("speed", measureMs)));
      const bytes = await numberFrom([...NO_COLLECTION, ...args("allocation", 200)]);
      run.record(build, { what: "allocated bytes each", load }, bytes);
    });
  }
}

async function numberFrom(args: readonly string[]): Promise<number> {
  const { stdout } = await promisify(execFile)(process.execPath, args);
  return Number(stdout);
}
