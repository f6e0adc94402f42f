/** The turns of a run, with systems that only note their jobs. */

import { expect, test } from "vitest";
import type { Clusters } from "../../bench/clusters.ts";
import type { Job } from "../../bench/load/job.ts";
import { measuredOf } from "../../bench/measured.ts";
import { DEFAULT } from "../../bench/options.ts";
import { Run } from "../../bench/run.ts";
import { MEASURES } from "../../bench/sections/all.ts";
import { sum } from "../../bench/statistics.ts";
import type { System, SystemName } from "../../bench/system.ts";

const NO_SAMPLE = { servers: [], load: undefined, host: undefined, diskBytes: 0 };
const ignore = (): void => undefined;

function setUp(rounds = DEFAULT.rounds) {
  const run = new Run(
    { ...DEFAULT, rounds },
    { measured: ignore },
    { step: ignore, round: ignore },
  );
  const jobs: (Job & { readonly count: number })[] = [];
  const system = (name: SystemName, count = 1, failed = 0): System => ({
    name,
    isNative: name === "etcd" || name === "Redis",
    measure: async (job) => {
      jobs.push({ ...job, count });
      const result = { count, elapsedMs: 1000, latency: [], failed, failure: "busy" };
      return measuredOf(result, NO_SAMPLE, NO_SAMPLE);
    },
    stop: async () => undefined,
  });
  return { run, jobs, system };
}

test("clusters take turns in alternating order, and those of one build share a figure", async () => {
  const { run, jobs, system } = setUp(2);
  const systems = [system("quorate", 1), system("other build", 2, 1), system("quorate", 3)];

  await run.measureLoad(systems, { what: "writes", load: { count: 1, unit: "clients" }, job: {} });

  // Each system is warmed up first.
  expect(jobs.map(({ count }) => count).join("")).toBe("111222333123321");
  const { figures, failures } = run.measurements;
  expect(figures.map(({ system: name, clusters }) => `${name} ${clusters.join("|")}`)).toEqual([
    "quorate 1,1|3,3",
    "other build 2,2",
  ]);
  expect(failures).toMatchObject([{ system: "other build", count: 5, message: "busy" }]);
});

test("a system is warmed up by a number of operations, once for each kind of load", async () => {
  const { run, jobs, system } = setUp(1);
  const systems = [system("quorate"), system("etcd")];
  const workload = { what: "writes", load: { count: 1, unit: "clients" }, job: { concurrency: 1 } };

  await run.measureLoad(systems, workload);
  await run.measureLoad(systems, workload);

  const warmUps = jobs.filter(({ operations = Infinity }) => operations < 1e9);
  expect(warmUps.map(({ operations, concurrency }) => `${operations} by ${concurrency}`)).toEqual([
    "300000 by 256",
    "3000 by 1",
    "30000 by 256",
    "300 by 1",
  ]);
});

test.each([
  { rates: [100, 150, 200, 204, 300], steps: 4 },
  { rates: Array.from({ length: 20 }, (_, step) => 2 ** step), steps: 8 },
])("a warm-up goes on while the rate rises, here for $steps seconds", async ({ rates, steps }) => {
  for (const name of ["quorate", "etcd"] as const) {
    const { run, jobs, system } = setUp();
    const rising: System = {
      ...system(name),
      measure: (job) => system(name, rates[jobs.length - 1]).measure(job),
    };

    await run.warmUp(rising, {}, 1000);

    expect(sum(jobs.slice(1).map(({ measureMs }) => measureMs))).toBe(1000 * steps);
  }
});

test("the measurements of the default run with etcd and Redis take less than 90 seconds", async () => {
  const { run, jobs, system } = setUp();
  const [quorate, etcd, redis] = [system("quorate"), system("etcd"), system("Redis")];
  const clusters = {
    stores: async () => [quorate],
    etcd: async () => [etcd],
    redis: async () => [redis],
    ofEachBuild: async () => [quorate],
    stop: async () => undefined,
  } as unknown as Clusters;

  for (const section of DEFAULT.sections)
    if (!section.startsWith("failover")) await MEASURES[section](run, clusters);

  const timed = jobs.filter(({ operations }) => operations === undefined);
  expect(sum(timed.map(({ warmUpMs, measureMs }) => warmUpMs + measureMs))).toBeLessThan(90_000);
});
