/** Node loads this file before `quorate node` (`--import`). It runs each `ProbeJob`, and ends the member when the benchmark ends. */

import { monitorEventLoopDelay } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import type { LoadResult, ProbeJob } from "../load/job.ts";
import { serveJobs, tellParent } from "../load/serve-jobs.ts";

/** V8 returns free memory to the system after the collection, on other threads, and some of it only after the next collection. */
const COLLECTIONS = 5;
const PAUSE_MS = 200;

const delays = monitorEventLoopDelay({ resolution: 1 });

serveJobs(run, () => process.exit(0));
tellParent({ type: "ready" });

async function run({ probe }: ProbeJob): Promise<LoadResult> {
  if (probe === "watch") {
    delays.reset();
    delays.enable();
  }
  // The timer needs some turns to begin, and to notice the last block.
  await sleep(10);
  if (probe === "report") delays.disable();
  const result = { count: 0, elapsedMs: delays.max / 1e6, latency: [], failed: 0 };
  return probe === "collect" ? { ...result, heapBytes: await collect() } : result;
}

/** Returns the bytes that are still in use. */
async function collect(): Promise<number> {
  for (let count = 0; count < COLLECTIONS; count += 1) {
    globalThis.gc?.();
    await sleep(PAUSE_MS);
  }
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}
