/** Section `commands`: commands of a module in a service that calls `embed`, next to a Lua script in Redis. */

import type { Clusters } from "../clusters.ts";
import type { Job } from "../load/job.ts";
import { prepareRedis } from "../redis/server.ts";
import { IoredisServices } from "../redis/services.ts";
import type { Run } from "../run.ts";
import type { System } from "../system.ts";

const JOB = { concurrency: 64, connections: 1, atFollower: true, keys: 1000 };

/** Number of calls that warm up a cluster. The first 20,000 commands cost two or three times as much as later ones. */
const WARM_UP = { first: 60_000, later: 5000 };

export async function measureCommands(run: Run, clusters: Clusters): Promise<void> {
  // Unlike other sections, this one has Redis next to another build, too.
  const hasRedis =
    typeof (await prepareRedis()) === "object" &&
    clusters.hasLibraries("compare with a Lua script", ["ioredis"]);
  const builds = await clusters.services();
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
    for (const system of systems)
      await run.warmUp(system, job, at === 0 && !isSingle ? firstWarmUp : WARM_UP.later);
    run.progress.step(name);
    await run.inTurns(systems, run.plan.rounds, async (system) => {
      const { perSecond, serversMicros } = await run.measure(system, job);
      if (isSingle) return run.record(system, { what: `${name}: µs` }, 1e6 / perSecond);
      const load = { count: job.concurrency, unit: "at a time" };
      run.record(system, { what: `${name}: per second`, load }, perSecond);
      run.record(system, { what: `${name}: CPU in µs`, load }, serversMicros);
    });
  }
}
