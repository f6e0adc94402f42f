/** Section `snapshots`: how long calls of `replicate` wait while the members save, compare and copy a large state. */

import type { Clusters } from "../clusters.ts";
import { programPath } from "../files.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import type { Run } from "../run.ts";

/** The clusters run one after the other, and each is measured once. */
export async function measureSnapshots(run: Run, clusters: Clusters): Promise<void> {
  const rows = run.plan.orders ?? 1_000_000;
  const command = [process.execPath, programPath("quorate/replicated-member.js"), "rows"];
  for (const build of clusters.builds) {
    for (const system of await clusters.add(EmbeddedSystem.start(build, 3, { command }))) {
      run.progress.step(`saving, comparing and copying ${rows} rows in ${system.name}`);
      await system.runAtAll({ large: "fill", rows });
      for (const large of ["snapshots", "comparison", "backup", "copy"] as const) {
        const job = large === "copy" ? { large, to: await system.startSpare() } : { large };
        const results = await system.runAtAll(job);
        for (const name of Object.keys(results[0]?.longestMs ?? {}))
          run.record(
            system,
            { what: `${large}: longest ${name} in ms`, load: { count: rows, unit: "rows" } },
            Math.max(...results.map(({ longestMs }) => longestMs?.[name] ?? 0)),
          );
      }
    }
    await clusters.stop();
  }
}
