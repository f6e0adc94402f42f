/** The section that offers more writes than a cluster can serve, and counts those that succeed in time. */

import type { Clusters } from "../clusters.ts";
import type { Run } from "../run.ts";

/** With small values, the load process would reach its limit before the cluster does. */
const JOB = { valueBytes: 16 * 1024, keys: 1000 };

/** Much shorter than a load, so that a queue cannot hide the overload. */
const TIMEOUT_MS = 2000;

const WARM_UP_WRITES = 10_000;
const PERCENTS = [50, 100, 200, 300];

export async function measureOverload(run: Run, clusters: Clusters): Promise<void> {
  const measureMs = run.plan.overloadMs;
  // The systems take no turns, because one that still works off its queue would slow down the other.
  for (const start of [() => clusters.quorate(), () => clusters.etcd()]) {
    for (const system of await start()) {
      await run.send(system, JOB, WARM_UP_WRITES);
      const capacity = (await run.measure(system, { ...JOB, measureMs })).perSecond;
      run.record(system, { what: "capacity in writes/s" }, capacity);
      for (const count of PERCENTS) {
        run.progress.step(`${system.name}, ${count} % of its capacity`);
        const perSecond = Math.max(1, (capacity * count) / 100);
        const measured = await run.measure(system, {
          ...JOB,
          measureMs,
          perSecond,
          timeoutMs: TIMEOUT_MS,
        });
        const { failed, rejected = 0 } = measured;
        const load = { count, unit: "% of the capacity" };
        run.record(system, { what: "offered writes/s", load }, measured.offeredPerSecond);
        run.record(system, { what: "successful writes/s", load }, measured.perSecond);
        run.record(system, { what: "rejected writes", load }, rejected);
        run.record(system, { what: "unknown outcomes", load }, failed - rejected);
      }
    }
    await clusters.stop();
  }
}
