/** Node loads this file before `quorate node` (`--import`). It runs each `ProbeJob`, and ends the member when the benchmark ends. */

import { setTimeout as sleep } from "node:timers/promises";
import type { LoadResult } from "../load/job.ts";
import { serveJobs, tellParent } from "../load/serve-jobs.ts";

/** V8 returns free memory to the system after the collection, on other threads, and some of it only after the next collection. */
const COLLECTIONS = 5;
const PAUSE_MS = 200;

serveJobs(run, () => process.exit(0));
tellParent({ type: "ready" });

async function run(): Promise<LoadResult> {
  return { count: 0, elapsedMs: 0, latency: [], failed: 0, heapBytes: await collect() };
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
