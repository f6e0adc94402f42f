/** The function that measures each section. */

import type { Clusters } from "../clusters.ts";
import type { Section } from "../options.ts";
import type { Run } from "../run.ts";
import { measureAdapters } from "./adapters.ts";
import { measureCore } from "./core.ts";
import { measureDue } from "./due.ts";
import { measureElections } from "./elections.ts";
import { measureEmbedding } from "./embedding.ts";
import * as failover from "./failover.ts";
import { measureIndexes } from "./indexes.ts";
import { measureLibrary } from "./library.ts";
import * as loads from "./loads.ts";
import { measureLog } from "./log.ts";
import { measureOverload } from "./overload.ts";
import * as calls from "./service-calls.ts";
import { measureScans } from "./scans.ts";
import { measureServiceJobs } from "./service-jobs.ts";
import { measureReadCosts, measureServiceReads, measureYcsb } from "./service-reads.ts";
import * as shop from "./shop.ts";
import { measureStart } from "./start.ts";
import { measureFootprint, measureMemory, measureStore, measureVerify } from "./store.ts";
import { measureTransfer } from "./transfer.ts";
import { measureWatch } from "./watch.ts";
import { measureWorkflows } from "./workflows.ts";

type Measure = (run: Run, clusters: Clusters) => Promise<void>;

export const MEASURES: Readonly<Record<Section, Measure>> = {
  writes: loads.measureWrites,
  reads: loads.measureReads,
  latency: loads.measureLatency,
  sockets: loads.measureSockets,
  http: loads.measureHttp,
  locks: loads.measureLocks,
  jobs: loads.measureJobs,
  watch: measureWatch,
  failover: alone(failover.measureFailover),
  "failover-busy": alone(failover.measureBusyFailover),
  "failover-frozen": alone(failover.measureFrozenFailover),
  "failover-embed": alone(failover.measureEmbeddedFailover),
  elections: alone(measureElections),
  overload: alone(measureOverload),
  transfer: alone(measureTransfer),
  "single-jobs": alone(loads.measureSingleJobs),
  workflows: alone(measureWorkflows),
  "service-jobs": alone(measureServiceJobs),
  embedded: alone(loads.measureEmbedded),
  library: alone(measureLibrary),
  embedding: alone(measureEmbedding),
  "service-reads": alone(measureServiceReads),
  "read-costs": alone(measureReadCosts),
  ycsb: alone(measureYcsb),
  lifetimes: alone(calls.measureLifetimes),
  commands: alone(calls.measureCommands),
  indexes: alone(measureIndexes),
  scans: alone(measureScans),
  "shop-queries": shop.measureShopQueries,
  "shop-commands": shop.measureShopCommands,
  "shop-mixed": shop.measureShopMixed,
  "shop-instance": alone(shop.measureShopInstance),
  "shop-watches": alone(shop.measureShopWatches),
  "shop-migration": alone(shop.measureShopMigration),
  due: alone(measureDue),
  channels: alone(calls.measureChannels),
  "default-reads": alone(calls.measureDefaultReads),
  adapters: alone(measureAdapters),
  members: alone(loads.measureMembers),
  values: alone(loads.measureValues),
  security: alone(loads.measureSecurity),
  log: alone(measureLog),
  store: alone(measureStore),
  start: alone(measureStart),
  footprint: alone(measureFootprint),
  verify: alone(measureVerify),
  memory: alone(measureMemory),
  core: alone(measureCore),
};

/** Stops the clusters of earlier sections before a section that needs new ones. */
function alone(measure: Measure): Measure {
  return async (run, clusters) => {
    await clusters.stop();
    await measure(run, clusters);
  };
}
