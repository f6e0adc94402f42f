/** Section `footprint`: the memory of one process with many keys. */

import type { Clusters } from "../clusters.ts";
import { UNLIMITED_MS, type Job } from "../load/job.ts";
import { mebibytes } from "../process-usage.ts";
import { QuorateSystem } from "../quorate/cluster.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import type { Run } from "../run.ts";
import type { System } from "../system.ts";

/** A load that ends after a number of operations. */
const COUNTED = { concurrency: 1000, warmUpMs: 0, measureMs: UNLIMITED_MS };

/**
 * Measures the memory of `quorate node`, and of a service that calls `embed` and writes the keys through its own client. Memory does not
 * depend on the order of the start, so each build has only one member.
 */
export async function measureFootprint(run: Run, clusters: Clusters): Promise<void> {
  for (const keys of run.plan.entries) {
    const fill = async (
      what: string,
      starting: Promise<System>,
      job: Partial<Job>,
    ): Promise<void> => {
      for (const system of await clusters.add(starting)) {
        run.progress.step(`writing ${keys} keys to ${system.name}`);
        const writes = { ...COUNTED, keys, operations: 2 * keys, ...job };
        const { residentBytes } = await run.measure(system, writes);
        run.record(system, { what, load: { count: keys, unit: "keys" } }, mebibytes(residentBytes));
      }
      await clusters.stop();
    };
    for (const build of new Set(clusters.builds)) {
      await fill("MiB of a member", QuorateSystem.start(build, 1), { connections: 8 });
      const service = EmbeddedSystem.start(build, 1);
      await fill("MiB of a service with embed", service, { connections: 1 });
      if (keys !== run.plan.entries[0]) continue;
      const busy = { valueBytes: 1000, operations: 8 * keys, concurrency: 256, thenScans: true };
      const [member, rows] = [QuorateSystem.start(build, 1), "with scans and writes of 1 kB"];
      await fill(`MiB of a member, ${rows}`, member, { ...busy, connections: 8 });
      const embedded = EmbeddedSystem.start(build, 1);
      await fill(`MiB of a service, ${rows}`, embedded, { ...busy, connections: 1 });
    }
  }
}
