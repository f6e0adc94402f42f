/** Section `watch`: the time until a change of one key reaches all clients that watch it. */

import { setTimeout as sleep } from "node:timers/promises";
import type { Child } from "../child.ts";
import type { Clusters } from "../clusters.ts";
import { Histogram } from "../load/histogram.ts";
import type { Named, Run } from "../run.ts";

/** The clients of each system share at most this number of processes. */
const MAX_PROCESSES = 4;

/** Another process is started only for more than this number of clients. */
const MIN_CLIENTS = 50;

const WARM_UP_CHANGES = 25;

/** Changes in each round of the plan. */
const CHANGES = 2;

/** Time before each change, in which the clients of quorate handle the last one and ask for the next one. */
const PAUSE_MS = 250;

/** The processes with the clients of one cluster. */
interface Watchers extends Named {
  readonly processes: readonly Child[];
}

export async function measureWatch(run: Run, clusters: Clusters): Promise<void> {
  const { rounds, watchers, warmUpFactor } = run.plan;
  const processes = Math.min(MAX_PROCESSES, Math.ceil(watchers / MIN_CLIENTS));
  const share = Math.ceil(watchers / processes);
  const load = { count: processes * share, unit: "clients" };
  const all: Watchers[] = [];
  try {
    for (const system of [...(await clusters.quorate()), ...(await clusters.etcd())]) {
      run.progress.step(`warming up ${system.name}`);
      const starting = Array.from({ length: processes }, () => system.startWatchers(share));
      const started: Watchers = { name: system.name, processes: await Promise.all(starting) };
      all.push(started);
      for (let n = 0; n < WARM_UP_CHANGES * warmUpFactor; n += 1) await change(run, started);
    }
    run.progress.step("changing the key");
    await run.inTurns(all, CHANGES * rounds, async (each) => {
      await sleep(PAUSE_MS);
      const latency = await change(run, each);
      run.record(each, { what: "ms until half have it", load }, latency.percentile(50) / 1000);
      run.record(each, { what: "ms until all have it", load }, latency.percentile(100) / 1000);
    });
  } finally {
    await Promise.all(all.flatMap((each) => each.processes).map((child) => child.stop()));
  }
}

/** Changes the key, and returns the latencies of all clients. */
async function change(run: Run, watchers: Watchers): Promise<Histogram> {
  const jobs = watchers.processes.map((child, at) => child.run({ writes: at === 0 }));
  const results = await Promise.all(jobs);
  for (const result of results) run.recordFailures(watchers, result);
  return Histogram.of(...results.map(({ latency }) => latency));
}
