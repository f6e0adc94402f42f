/** Section `embedding`: what a command of a machine costs, and what the thread of the member costs. The load runs in the leader's process. */

import type { Clusters } from "../clusters.ts";
import type { Job } from "../load/job.ts";
import { THIS_BUILD } from "../quorate/build.ts";
import { QuorateSystem } from "../quorate/cluster.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import type { Run } from "../run.ts";
import { variantOf } from "../system.ts";
import type { System } from "../system.ts";

export async function measureEmbedding(run: Run, clusters: Clusters): Promise<void> {
  const service = (thread: boolean): Promise<System[]> =>
    clusters.add(EmbeddedSystem.start(THIS_BUILD, 3, { snapshots: true, thread }));
  const [inThread, inSameThread] = [await service(true), await service(false)];
  await compare(run, "writes/s", { concurrency: 256, operations: 300_000 }, [
    ...inThread,
    ...inSameThread.map((system) => variantOf(system, "same thread", {})),
  ]);

  // The other build may not have `embed`, so its callers are in a process of their own.
  const { otherBuild } = clusters.compared;
  const others = await clusters.add(otherBuild && QuorateSystem.start(otherBuild, 3));
  await compare(run, "increments of one key/s", { concurrency: 64, keys: 1, operations: 2000 }, [
    ...inThread.flatMap((system) => [
      variantOf(system, "quorate", { incrementBy: "command" }),
      variantOf(system, "increment", { incrementBy: "increment" }),
      variantOf(system, "transaction", { incrementBy: "transaction" }),
    ]),
    ...others.map((system) => variantOf(system, "other build", { incrementBy: "transaction" })),
  ]);
}

/** `load.operations` is the length of the warm-up. */
async function compare(
  run: Run,
  what: string,
  { operations, ...load }: Partial<Job> & Required<Pick<Job, "concurrency" | "operations">>,
  systems: readonly System[],
): Promise<void> {
  const job = { ...load, connections: 1 };
  for (const system of systems) await run.warmUp(system, job, operations);
  run.progress.step(what);
  await run.inTurns(systems, run.plan.rounds, async (system) => {
    const { perSecond } = await run.measure(system, job);
    run.record(system, { what, load: { count: job.concurrency, unit: "callers" } }, perSecond);
  });
}
