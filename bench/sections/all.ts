/** The function that measures each section. */

import type { Clusters } from "../clusters.ts";
import type { Section } from "../options.ts";
import type { Run } from "../run.ts";
import { measureAdapters } from "./adapters.ts";
import { measureCommands } from "./commands.ts";
import * as failover from "./failover.ts";
import { measureFootprint } from "./footprint.ts";
import { measureLibrary } from "./library.ts";
import * as loads from "./loads.ts";
import { measureOverload } from "./overload.ts";
import { measureServiceJobs } from "./service-jobs.ts";
import { measureServiceReads, measureYcsb } from "./service-reads.ts";
import * as shop from "./shop.ts";
import { measureSnapshots } from "./snapshots.ts";
import { measureStart } from "./start.ts";
import { measureWorkflows } from "./workflows.ts";

type Measure = (run: Run, clusters: Clusters) => Promise<void>;

export const MEASURES: Readonly<Record<Section, Measure>> = {
  writes: loads.measureWrites,
  reads: loads.measureReads,
  latency: loads.measureLatency,
  locks: loads.measureLocks,
  jobs: loads.measureJobs,
  failover: alone(failover.measureFailover),
  "failover-frozen": alone(failover.measureFrozenFailover),
  "failover-embed": alone(failover.measureEmbeddedFailover),
  overload: alone(measureOverload),
  "single-jobs": alone(loads.measureSingleJobs),
  workflows: alone(measureWorkflows),
  "service-jobs": alone(measureServiceJobs),
  library: alone(measureLibrary),
  snapshots: alone(measureSnapshots),
  "service-reads": alone(measureServiceReads),
  ycsb: alone(measureYcsb),
  commands: alone(measureCommands),
  "shop-queries": shop.measureShopQueries,
  "shop-commands": shop.measureShopCommands,
  "shop-mixed": shop.measureShopMixed,
  "shop-instance": alone(shop.measureShopInstance),
  "shop-watches": alone(shop.measureShopWatches),
  "shop-migration": alone(shop.measureShopMigration),
  adapters: alone(measureAdapters),
  start: alone(measureStart),
  footprint: alone(measureFootprint),
};

/** Stops the clusters of earlier sections before a section that needs new ones. */
function alone(measure: Measure): Measure {
  return async (run, clusters) => {
    await clusters.stop();
    await measure(run, clusters);
  };
}
