/** Section `transfer`: a new member gets the state over a line with a long round trip. */

import type { Clusters } from "../clusters.ts";
import { UNLIMITED_MS } from "../load/job.ts";
import { LongLine } from "../long-line.ts";
import { QuorateSystem } from "../quorate/cluster.ts";
import type { Run } from "../run.ts";

const ROUND_TRIP_MS = 20;
const VALUE_BYTES = 16 * 1024;

export async function measureTransfer(run: Run, clusters: Clusters): Promise<void> {
  const load = { count: run.plan.stateMiB, unit: "MiB" };
  const keys = (load.count * 2 ** 20) / VALUE_BYTES;
  const writes = { concurrency: 16, valueBytes: VALUE_BYTES, keys, operations: keys };
  for (const build of clusters.builds) {
    for (const system of await clusters.add(QuorateSystem.start(build, 1))) {
      run.progress.step(`sending ${load.count} MiB to a new member of ${system.name}`);
      await run.measure(system, { ...writes, warmUpMs: 0, measureMs: UNLIMITED_MS });
      using line = new LongLine(ROUND_TRIP_MS);
      const admit = await system.launchNew("n2", line);

      const startedAt = performance.now();
      await admit();
      run.record(system, { what: "MB/s on the line", load }, line.megabytesPerSecond);
      run.record(system, { what: "ms until it votes", load }, performance.now() - startedAt);
    }
    await clusters.stop();
  }
}
