/** Sections `lifetimes`, `commands`, `channels` and `default-reads`: single kinds of calls of a service that calls `embed`. */

import type { Clusters } from "../clusters.ts";
import { Histogram } from "../load/histogram.ts";
import { UNLIMITED_MS } from "../load/job.ts";
import type { Job } from "../load/job.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import { prepareRedis } from "../redis/server.ts";
import { IoredisServices } from "../redis/services.ts";
import type { Run } from "../run.ts";
import type { System } from "../system.ts";
import { ADAPTER_LIBRARIES } from "./adapters.ts";

const JOB = { concurrency: 64, connections: 1, atFollower: true, keys: 1000 };
const HOUR_MS = 3_600_000;

/** Number of calls that warm up a cluster. The first 20,000 commands cost two or three times as much as later ones. */
const WARM_UP = { first: 60_000, later: 5000 };

export async function measureLifetimes(run: Run, clusters: Clusters): Promise<void> {
  const hasAdapters = clusters.hasLibraries("measure the adapters", ADAPTER_LIBRARIES);
  await compare(run, await services(clusters, 3), {
    "put with a lifetime of 1 h": { ttlMs: HOUR_MS },
    // By default, each measurement lasts for two lifetimes, and all of a cluster for 21 s.
    "put with a lifetime of 2 s": { ttlMs: 2000, measureMs: 7 * run.plan.measureMs },
    ...(hasAdapters ? { "write of sessionStore": { adapter: "session" } } : {}),
    "put of a new key": { ttlMs: HOUR_MS, keys: 2 ** 40, random: true },
  });
}

export async function measureCommands(run: Run, clusters: Clusters): Promise<void> {
  // Unlike other sections, this one has Redis next to another build, too.
  const hasRedis =
    typeof (await prepareRedis()) === "object" &&
    clusters.hasLibraries("compare with a Lua script", ["ioredis"]);
  const builds = await services(clusters, 3);
  const systems = [...builds, ...(await clusters.add(hasRedis && IoredisServices.start()))];
  await compare(run, systems, {
    "command of 1,000 callers": { incrementBy: "row", concurrency: 1000, keys: 10_000 },
    command: { incrementBy: "row" },
    "command on 4 keys": { incrementBy: "row", keys: 4 },
    "command on one key": { incrementBy: "row", keys: 1 },
    "single command": { incrementBy: "row", concurrency: 1 },
  });
  await compare(run, builds, { "command of the README": { incrementBy: "seat" } }, WARM_UP.later);
}

export async function measureChannels(run: Run, clusters: Clusters): Promise<void> {
  const systems = await services(clusters, 3);
  // Messages share their requests, so only single ones warm up the members.
  await compare(run, systems, {
    "single durable message": { channel: "durable", concurrency: 1 },
    "durable message": { channel: "durable" },
    "single message without the log": { channel: "volatile", concurrency: 1 },
    "message without the log": { channel: "volatile" },
  });
}

export async function measureDefaultReads(run: Run, clusters: Clusters): Promise<void> {
  const single = { operation: "get", concurrency: 1 } as const;
  await compare(run, await services(clusters, 3), {
    get: { operation: "get" },
    "single get": single,
    "single get on the leader": { ...single, atFollower: false },
    "single get with a lifetime": { ...single, ttlMs: HOUR_MS },
  });
  await clusters.stop();
  await compare(run, await services(clusters, 5), { "single get with 5 members": single });
}

export function services(clusters: Clusters, size: number): Promise<System[]> {
  return clusters.ofEachBuild((build) =>
    EmbeddedSystem.start(build, size, { snapshots: true, thread: true }),
  );
}

/** Records the duration of single calls. For other calls, records the rate, and the processor time of all services. */
async function compare(
  run: Run,
  systems: readonly System[],
  rows: Readonly<Record<string, Partial<Job>>>,
  firstWarmUp = WARM_UP.first,
): Promise<void> {
  for (const [at, [name, row]] of Object.entries(rows).entries()) {
    const job = { ...JOB, ...row };
    const isSingle = job.concurrency === 1;
    for (const system of systems) {
      const fill = { operations: JOB.keys, warmUpMs: 0, measureMs: UNLIMITED_MS };
      if (job.operation === "get")
        await run.measure(system, { ...job, ...JOB, ...fill, operation: "put" });
      await run.warmUp(system, job, at === 0 && !isSingle ? firstWarmUp : WARM_UP.later);
    }
    run.progress.step(name);
    await run.inTurns(systems, run.plan.rounds, async (system) => {
      const { perSecond, serversMicros, latency } = await run.measure(system, job);
      if (isSingle && job.channel !== undefined)
        run.record(
          system,
          { what: `${name}: µs until it arrives` },
          Histogram.of(latency).percentile(50),
        );
      if (isSingle) return run.record(system, { what: `${name}: µs` }, 1e6 / perSecond);
      const load = { count: job.concurrency, unit: "at a time" };
      run.record(system, { what: `${name}: per second`, load }, perSecond);
      run.record(system, { what: `${name}: CPU in µs`, load }, serversMicros);
    });
  }
}
