/** Section `service-jobs`: workflows and jobs of a service that calls `embed`, and both adds and runs them. */

import type { Clusters } from "../clusters.ts";
import { prepareRedis, RedisSystem } from "../redis/server.ts";
import type { Run } from "../run.ts";
import { bullmqOf } from "./loads.ts";
import { measureSteps } from "./workflows.ts";

const JOB = { operation: "enqueue", connections: 1, atFollower: true } as const;

/** Numbers of single workflows and of jobs that warm up a cluster. */
const WARM_UP = { workflows: 300, jobs: 100_000 };

export async function measureServiceJobs(run: Run, clusters: Clusters): Promise<void> {
  const ours = await clusters.services();
  await measureSteps(run, ours, "undoable", JOB);
  // BullMQ also takes part with `--against`.
  const hasRedis = typeof (await prepareRedis()) === "object";
  const bullmq = await bullmqOf(clusters, hasRedis, () => clusters.add(RedisSystem.start()));
  const single = { ...JOB, steps: "undoable", concurrency: 1 } as const;
  const jobs = { ...JOB, concurrency: 1000 };
  for (const [what, systems, job, warmUp] of [
    ["workflows/s, with undo, one at a time", ours, single, WARM_UP.workflows],
    ["jobs/s", [...ours, ...bullmq], jobs, WARM_UP.jobs],
  ] as const) {
    for (const system of systems) await run.warmUp(system, job, warmUp);
    run.progress.step(what);
    await run.inTurns(systems, run.plan.rounds, async (system) =>
      run.record(system, { what }, (await run.measure(system, job)).perSecond),
    );
  }
}
