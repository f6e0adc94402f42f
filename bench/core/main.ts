/**
 * Measures the core alone: `main.js FOLDER speed|allocation BATCH MILLISECONDS`. Prints proposals per second, or the bytes that one
 * proposal allocates in all three cores. The latter needs a young generation that is large enough to avoid garbage collection.
 */

import { PerformanceObserver } from "node:perf_hooks";
import { importFrom } from "../quorate/build.ts";
import { CoreGroup } from "./group.ts";

const [folder = "", what, batch = "1", milliseconds = "1000"] = process.argv.slice(2);
const commands = Array.from({ length: Number(batch) }, () => new Uint8Array(128).fill(118));
const group = new CoreGroup(await importFrom(folder, "quorate/core"));
if (what === "allocation") {
  process.stdout.write(JSON.stringify(await allocation()));
} else {
  proposeFor(Number(milliseconds) / 2);
  process.stdout.write(JSON.stringify(proposeFor(Number(milliseconds))));
}

/** Returns proposals per second. */
function proposeFor(durationMs: number): number {
  const before = group.applied;
  const start = performance.now();
  let now = start;
  while (now < start + durationMs) {
    for (let n = 0; n < 64; n += 1) group.propose(commands);
    now = performance.now();
  }
  return ((group.applied - before) / (now - start)) * 1000;
}

/** Returns bytes per proposal. Rejects if the garbage collector ran, because the result would be wrong. */
async function allocation(): Promise<number> {
  proposeFor(Number(milliseconds));
  globalThis.gc?.();
  let collections = 0;
  const observer = new PerformanceObserver((list) => (collections += list.getEntries().length));
  observer.observe({ entryTypes: ["gc"] });
  const before = { applied: group.applied, heap: process.memoryUsage().heapUsed };
  for (let n = 0; n < 6400 / commands.length; n += 1) group.propose(commands);
  const after = { applied: group.applied, heap: process.memoryUsage().heapUsed };
  await new Promise((resolve) => setTimeout(resolve, 10));
  observer.disconnect();
  if (collections > 0) throw new Error("a collection came between");
  return (after.heap - before.heap) / (after.applied - before.applied);
}
