/** Sections `service-reads` and `ycsb`: services that call `embed` and read, next to services that use ioredis. */

import type { Clusters } from "../clusters.ts";
import { UNLIMITED_MS, type Job } from "../load/job.ts";
import { DEFAULT_KEYS } from "../load/target.ts";
import { THIS_BUILD } from "../quorate/build.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import { IoredisServices } from "../redis/services.ts";
import type { Run } from "../run.ts";
import { variantOf, type System } from "../system.ts";

const WITH_LEASES = { consistency: "lease" } as const;

/** The shares of reads in the core workloads of YCSB. */
const MIXES = { A: 0.5, B: 0.95, C: 1 };
const CALLERS_PER_SERVICE = 16;

/** One caller in a follower reads keys in turn. */
export async function measureServiceReads(run: Run, clusters: Clusters): Promise<void> {
  const reads = { operation: "get", concurrency: 1, connections: 1, atFollower: true } as const;
  const compare = async (what: string, systems: readonly System[], job: Partial<Job> = {}) => {
    for (const system of systems) {
      await fill(run, system, job);
      await run.warmUp(system, { ...reads, ...job }, 2 * DEFAULT_KEYS);
    }
    run.progress.step(what);
    await run.inTurns(systems, run.plan.rounds, async (system) => {
      const { perSecond } = await run.measure(system, { ...reads, ...job });
      run.record(system, { what }, 1e6 / perSecond);
    });
  };

  const leased: System[] = [];
  for (const build of new Set(clusters.builds))
    leased.push(...(await clusters.add(EmbeddedSystem.start(build, 3, WITH_LEASES))));
  const withLeases = [...leased, ...(await ioredis(clusters))];
  await compare("µs per get, lease", withLeases);
  await compare("µs per query, lease", withLeases, { inModule: true });
  await clusters.stop();
  const usual = await clusters.services();
  await compare("µs per get, default", [...usual, ...(await ioredis(clusters))]);
}

/** Three services read and write keys with a zipfian distribution (Cooper et al.: "Benchmarking Cloud Serving Systems with YCSB", 2010). */
export async function measureYcsb(run: Run, clusters: Clusters): Promise<void> {
  const usual = await clusters.add(EmbeddedSystem.start(THIS_BUILD, 3));
  const systems = [
    ...(await clusters.add(EmbeddedSystem.start(THIS_BUILD, 3, WITH_LEASES))),
    ...usual.map((system) => variantOf(system, "no leases", {})),
    ...(await ioredis(clusters)),
  ];
  const load = { count: 3 * CALLERS_PER_SERVICE, unit: "callers" };
  for (const system of systems) await fill(run, system, {});
  for (const [name, readShare] of Object.entries(MIXES)) {
    const job = { readShare, concurrency: CALLERS_PER_SERVICE, connections: 1, atAll: true };
    for (const system of systems) await run.warmUp(system, job, 2 * DEFAULT_KEYS);
    const what = `operations/s, ${name} (${100 * readShare} % reads)`;
    run.progress.step(what);
    await run.inTurns(systems, run.plan.rounds, async (system) =>
      run.record(system, { what, load }, (await run.measure(system, job)).perSecond),
    );
  }
}

function ioredis(clusters: Clusters): Promise<System[]> {
  const isThere =
    clusters.compared.hasRedis && clusters.hasLibraries("compare with ioredis", ["ioredis"]);
  return clusters.add(isThere && IoredisServices.start());
}

async function fill(run: Run, system: System, job: Partial<Job>): Promise<void> {
  const all = { connections: 1, warmUpMs: 0, measureMs: UNLIMITED_MS, operations: DEFAULT_KEYS };
  await run.measure(system, { ...job, ...all });
}
