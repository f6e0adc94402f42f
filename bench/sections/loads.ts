/** The sections that measure the rate and the latency of a load. */

import type { Clusters } from "../clusters.ts";
import { Histogram } from "../load/histogram.ts";
import type { Run } from "../run.ts";
import { variantOf, type System } from "../system.ts";

/** Number of clients that take and release locks. Each has its own connection and its own lease. */
const LOCK_CLIENTS = 64;

/** Numbers of jobs that wait or run. With one, the latency has no time in the queue. */
const JOBS_AT_A_TIME = [1, 1000];

/** Number of jobs with ids that warm up a cluster. They replace all finished jobs that the queue keeps. */
const WARM_UP_WITH_IDS = 20_000;

/** Numbers of workers with which each system is fastest. Each has its own connections. */
const QUORATE_WORKERS = 2;
const BULLMQ_WORKERS = 8;

/** Numbers of jobs that warm up each new cluster, and of its measurements. */
const SINGLE_JOBS = { warmUp: 2000, turns: 3 };

export async function measureWrites(run: Run, clusters: Clusters): Promise<void> {
  await withClients(run, await writers(clusters), "put", "writes");
}

/** Redis is left out, because a single server need not ask others whether it still leads. */
export async function measureReads(run: Run, clusters: Clusters): Promise<void> {
  const systems = [...(await clusters.stores()), ...(await clusters.etcd())];
  await withClients(run, systems, "get", "reads");
}

export async function measureLatency(run: Run, clusters: Clusters): Promise<void> {
  const systems = await writers(clusters);
  for (const perSecond of run.plan.rates) {
    const load = { count: perSecond, unit: "writes/s" };
    await run.measureLoad(systems, { what: "writes", load, job: { perSecond } });
  }
}

export async function measureLocks(run: Run, clusters: Clusters): Promise<void> {
  const systems = [
    ...(await clusters.quorate()),
    ...(await clusters.etcd()).flatMap((etcd) => [
      variantOf(etcd, "etcd Mutex", {}),
      variantOf(etcd, "etcd v3lock", { byLockService: true }),
    ]),
  ];
  await run.measureLoad(systems, {
    what: "locks",
    load: { count: LOCK_CLIENTS, unit: "clients" },
    job: { operation: "lock", concurrency: LOCK_CLIENTS, connections: LOCK_CLIENTS },
  });
}

export async function measureJobs(run: Run, clusters: Clusters): Promise<void> {
  const systems = await queues(clusters);
  for (const concurrency of JOBS_AT_A_TIME)
    await run.measureLoad(systems, {
      what: "jobs",
      load: { count: concurrency, unit: "at a time" },
      job: { operation: "enqueue", concurrency, connections: QUORATE_WORKERS },
    });
  const ours = await clusters.quorate();
  const job = { operation: "enqueue", connections: QUORATE_WORKERS, withIds: true } as const;
  for (const system of ours) await run.warmUp(system, job, WARM_UP_WITH_IDS);
  for (const concurrency of JOBS_AT_A_TIME)
    await run.measureLoad(ours, {
      what: "jobs with ids",
      load: { count: concurrency, unit: "at a time" },
      job: { ...job, concurrency },
    });
}

/** Each round has new clusters, because the latency of a job must not depend on luck at their start. */
export async function measureSingleJobs(run: Run, clusters: Clusters): Promise<void> {
  const job = { operation: "enqueue", concurrency: 1, connections: QUORATE_WORKERS } as const;
  for (let number = 1; number <= run.plan.rounds; number += 1) {
    const systems = await queues(clusters);
    await Promise.all(systems.map((system) => run.send(system, job, SINGLE_JOBS.warmUp)));
    run.progress.step(`cluster ${number}`);
    await run.inTurns(systems, SINGLE_JOBS.turns, async (system) => {
      const latency = Histogram.of((await run.measure(system, { ...job, warmUpMs: 0 })).latency);
      const ms = latency.total > 0 ? latency.percentile(50) / 1000 : undefined;
      run.record(system, { what: `median latency in ms, cluster ${number}` }, ms);
    });
    await clusters.stop();
  }
}

async function writers(clusters: Clusters): Promise<System[]> {
  return [...(await clusters.stores()), ...(await clusters.etcd()), ...(await clusters.redis())];
}

async function queues(clusters: Clusters): Promise<System[]> {
  return [...(await clusters.quorate()), ...(await bullmqOf(clusters))];
}

/** Returns BullMQ on the servers of `start`, if it is installed. */
export async function bullmqOf(
  clusters: Clusters,
  hasRedis: boolean = clusters.compared.hasRedis,
  start: () => Promise<readonly System[]> = () => clusters.redis(),
): Promise<System[]> {
  const hasBullmq = hasRedis && clusters.hasLibraries("compare with BullMQ", ["bullmq", "ioredis"]);
  return (hasBullmq ? await start() : []).map((redis) => ({
    ...variantOf(redis, "BullMQ", { connections: BULLMQ_WORKERS }),
    // Its workers run in Node.
    isNative: false,
  }));
}

/** Measures a closed loop with each number of clients of the plan. */
async function withClients(
  run: Run,
  systems: readonly System[],
  operation: "put" | "get",
  what: string,
): Promise<void> {
  for (const count of run.plan.clients) {
    const job = { concurrency: count, operation };
    await run.measureLoad(systems, { what, load: { count, unit: "clients" }, job });
  }
}
