/** The sections of the shop, which has rows of a realistic size, which do not fit into the caches. */

import { cp, open, readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Clusters } from "../clusters.ts";
import { diskBytesWritten } from "../disk-probe.ts";
import { Histogram } from "../load/histogram.ts";
import { UNLIMITED_MS } from "../load/job.ts";
import { mebibytes, usageOf } from "../process-usage.ts";
import type { Build } from "../quorate/build.ts";
import type { Run } from "../run.ts";
import { JOINED, LISTED, type Shop } from "../shop/data.ts";
import { EmbeddedShop, startPostgresShop, type ShopSystem } from "../shop/systems.ts";
import type { System } from "../system.ts";
import { sum } from "../statistics.ts";

/** They change 120 MB of rows. With less, a large write buffer would hide its compactions. */
const COMMANDS = 25_000;
const WARM_UP = { commands: 3000, queries: 1000 };

/** Commands per second that keep the clients of all instances connected to the leader. */
const FEW_COMMANDS = 6;

/** Processes are idle if they use less than this share of a core each. */
const IDLE = { share: 0.07, forMs: 1000, maxWaits: 120 };

export async function measureShopQueries(run: Run, clusters: Clusters): Promise<void> {
  const { systems, load } = await sharedShops(run, clusters);
  for (const [shop, what] of [
    ["list", `list of ${LISTED}`],
    ["join", `join of ${JOINED}`],
  ] as const) {
    const job = { shop, operation: "get", concurrency: 16 } as const;
    for (const system of systems) await run.warmUp(system, job, WARM_UP.queries);
    for (const system of systems) await untilIdle(system);
    run.progress.step(what);
    await run.inTurns(systems, run.plan.rounds, async (system) => {
      const { perSecond, serversMicros } = await run.measure(system, job);
      run.record(system, { what: `${what}: per second`, load }, perSecond);
      run.record(system, { what: `${what}: CPU in µs`, load }, serversMicros);
    });
  }
}

export async function measureShopCommands(run: Run, clusters: Clusters): Promise<void> {
  const { systems, load } = await sharedShops(run, clusters);
  const job = { shop: "command", concurrency: 64, warmUpMs: 0, measureMs: UNLIMITED_MS } as const;
  const operations = Math.min(COMMANDS, load.count);
  for (const system of systems) await run.send(system, job, WARM_UP.commands);
  for (const system of systems) await untilIdle(system);
  run.progress.step(`${operations} commands`);
  await run.inTurns(systems, Math.min(2, run.plan.rounds), async (system) => {
    const record = (what: string, value = 0): void =>
      run.record(system, { what, load }, value || undefined);
    const [micros, bytes] = [cpuMicrosOf(system.pids), diskBytesWritten()];
    const { perSecond } = await run.measure(system, { ...job, operations });
    const memory = Math.max(...system.pids.map((pid) => usageOf(pid)?.anonymousBytes ?? 0));
    const busyMs = await untilIdle(system);
    record("commands/s", perSecond);
    record("commands/s until idle", operations / (operations / perSecond + busyMs / 1000));
    record("CPU in µs each", (cpuMicrosOf(system.pids) - micros) / operations);
    record("disk bytes each", (diskBytesWritten() - bytes) / operations);
    if (system instanceof EmbeddedShop) record("private MiB of a service", mebibytes(memory));
  });
}

/**
 * Three instances next to the leader send queries and commands. The leader's share is measured with few commands, minus a run with only
 * those. Many commands cannot be subtracted, because they form larger batches on a busy host. So their processor time counts as that of the queries.
 */
export async function measureShopMixed(run: Run, clusters: Clusters): Promise<void> {
  const { systems: all, load } = await sharedShops(run, clusters);
  const systems = all.filter((system) => system instanceof EmbeddedShop);
  let capacity = Infinity;
  for (const system of systems) {
    await system.addInstance();
    await run.send(system, { shop: "command", concurrency: 64 }, WARM_UP.commands);
    const { perSecond } = await run.measure(system, { shop: "command", concurrency: 64 });
    capacity = Math.min(capacity, perSecond);
  }
  /** Returns the figures of the queries, and the processor time of all instances and of the leader. */
  const measure = async (system: EmbeddedShop, shop: "list" | "join" | "nothing", rate: number) => {
    const groups = [system.pids, [system.leader.pid]];
    const before = groups.map(cpuMicrosOf);
    const job = { shop, concurrency: 8, warmUpMs: 0, commandsPerSecond: rate / 3 };
    const { perSecond, serversMicros } = await run.measure(othersOf(system), job);
    const [total = 0, leader = 0] = groups.map((pids, at) => cpuMicrosOf(pids) - (before[at] ?? 0));
    return { perSecond, serversMicros, total, leader };
  };
  for (const system of systems)
    for (const shop of ["list", "join"] as const)
      await run.warmUp(othersOf(system), { shop, concurrency: 8 }, WARM_UP.queries);
  await run.inTurns(systems, run.plan.rounds, async (system) => {
    await untilIdle(system);
    const alone = await measure(system, "nothing", FEW_COMMANDS);
    for (const shop of ["list", "join"] as const) {
      const { total, leader } = await measure(system, shop, FEW_COMMANDS);
      const share = (100 * (leader - alone.leader)) / (total - alone.total);
      if (total > alone.total)
        run.record(system, { what: `${shop}: % of the CPU on the leader`, load }, share);
    }
    for (const shop of ["list", "join"] as const) {
      const { perSecond, serversMicros } = await measure(system, shop, capacity / 2);
      run.record(system, { what: `${shop}: per second, next to many commands`, load }, perSecond);
      run.record(system, { what: `${shop}: CPU in µs, with those commands`, load }, serversMicros);
    }
  });
}

/** Returns a shop whose load runs on all instances except the leader. */
function othersOf(system: EmbeddedShop): System {
  const { name } = system;
  return { name, measure: (job) => system.measureOthers(job), stop: () => system.stop() };
}

/** A fourth and a fifth instance are the two rounds. */
export async function measureShopInstance(run: Run, clusters: Clusters): Promise<void> {
  const shop = { data: run.plan.data, orders: run.plan.orders ?? 1_000_000, isBrief: true };
  const load = { count: shop.orders, unit: "orders" };
  const ready = { what: "s until it is ready", load };
  const systems: EmbeddedShop[] = [];
  for (const build of buildsOf(clusters)) systems.push(await startShop(clusters, build, shop));
  await fill(run, systems);
  run.progress.step("new instances");
  await run.inTurns(systems, Math.min(2, run.plan.rounds), async (system) => {
    const leader = [system.leader.pid];
    const [micros, startedAt] = [cpuMicrosOf(leader), performance.now()];
    const { pid } = await system.addInstance();
    run.record(system, ready, (performance.now() - startedAt) / 1000);
    for (const [what, value] of [
      ["CPU of the leader in s", (cpuMicrosOf(leader) - micros) / 1e6],
      ["CPU of the new instance in s", cpuMicrosOf([pid]) / 1e6],
      ["private MiB of the new instance", mebibytes(usageOf(pid)?.anonymousBytes)],
    ] as const)
      run.record(system, { what, load }, value || undefined);
    await untilIdle(system);
  });
  for (const { folder } of systems.slice(0, 1))
    run.record({ name: "copy of the files" }, ready, await secondsToCopy(folder));
}

/** A measurement is long enough to include the moment at which idle watches learn their position. */
export async function measureShopWatches(run: Run, clusters: Clusters): Promise<void> {
  const { data, watchedRate, measureMs, rounds } = run.plan;
  const load = { count: 10 * watchedRate, unit: `watches at ${watchedRate} writes/s` };
  const job = {
    shop: "watch",
    keys: load.count,
    perSecond: watchedRate,
    timeoutMs: UNLIMITED_MS,
  } as const;
  const times = { warmUpMs: 6 * measureMs, measureMs: 18 * measureMs };
  const systems: EmbeddedShop[] = [];
  for (const build of buildsOf(clusters))
    systems.push(await startShop(clusters, build, { data, orders: 100_000, isBrief: false }));
  await run.inTurns(systems, Math.min(3, rounds), async (system) => {
    const { latency, failed, rejected = 0 } = await run.measure(system, { ...job, ...times });
    for (const rank of [50, 99])
      run.record(
        system,
        { what: `p${rank} of the delay in ms`, load },
        Histogram.of(latency).percentile(rank) / 1000,
      );
    run.record(system, { what: "reloads and failures", load }, failed - rejected);
    run.record(system, { what: "writes refused by overload", load }, rejected);
    await untilIdle(system);
  });
}

/** Two followers get the migration, one after the other. The first one checks all rows, and the second one lets the release become active. */
export async function measureShopMigration(run: Run, clusters: Clusters): Promise<void> {
  const shop = { data: run.plan.data, orders: run.plan.orders ?? 1_000_000, isBrief: true };
  const load = { count: shop.orders, unit: "orders" };
  const timed = async (system: ShopSystem, what: string, work: Promise<unknown>): Promise<void> => {
    const startedAt = performance.now();
    await work;
    run.record(system, { what, load }, (performance.now() - startedAt) / 1000);
  };
  const migrate = async (system: ShopSystem): Promise<void> => {
    const { latency } = await run.measure(system, { shop: "migration" });
    run.record(
      system,
      { what: "longest call in ms", load },
      Histogram.of(latency).percentile(100) / 1000,
    );
  };
  const systems: ShopSystem[] = [];
  for (const build of buildsOf(clusters)) systems.push(await startShop(clusters, build, shop));
  const programs = clusters.findPostgres();
  if (programs !== undefined)
    systems.push(...(await clusters.add(startPostgresShop(programs, shop))));
  await fill(run, systems);
  for (const system of systems) {
    run.progress.step(`migrating in ${system.name}`);
    const embedded = system instanceof EmbeddedShop ? system : undefined;
    if (embedded) await timed(system, "s for the check, without calls", embedded.upgrade(0));
    await timed(
      system,
      "further s until all rows are migrated",
      Promise.all([migrate(system), embedded?.upgrade(1)]),
    );
    await untilIdle(system);
  }
}

/** Returns full shops of each build and of PostgreSQL. They are filled once for all sections. */
async function sharedShops(run: Run, clusters: Clusters) {
  const shop = { data: run.plan.data, orders: run.plan.orders ?? 100_000, isBrief: false };
  const systems = await clusters.shareAlone("shop", async () => {
    const all: ShopSystem[] = [];
    for (const build of buildsOf(clusters)) all.push(await startShop(clusters, build, shop));
    const programs = clusters.findPostgres();
    if (programs !== undefined)
      for (const standbys of [0, 2])
        all.push(...(await clusters.add(startPostgresShop(programs, shop, standbys))));
    await fill(run, all);
    return all;
  });
  return { systems, load: { count: shop.orders, unit: "orders" } };
}

/** Each build gets only one cluster, because it takes minutes to fill it. */
function buildsOf(clusters: Clusters): ReadonlySet<Build> {
  return new Set(clusters.hasLibraries("measure the shop", ["zod"]) ? clusters.builds : []);
}

async function startShop(clusters: Clusters, build: Build, shop: Shop): Promise<EmbeddedShop> {
  const system = new EmbeddedShop(build, shop);
  await clusters.add(Promise.resolve(system));
  await system.bootstrap();
  return system;
}

async function fill(run: Run, systems: readonly ShopSystem[]): Promise<void> {
  run.progress.step("adding the rows");
  await Promise.all(systems.map((system) => run.measure(system, { shop: "fill", concurrency: 4 })));
  for (const system of systems) await untilIdle(system);
}

/** Waits for the end of compactions and other late work. Resolves with its duration in milliseconds. */
async function untilIdle({ pids }: ShopSystem): Promise<number> {
  for (let waits = 0; ; waits += 1) {
    const before = cpuMicrosOf(pids);
    await sleep(IDLE.forMs);
    const share = (cpuMicrosOf(pids) - before) / 1000 / IDLE.forMs / pids.length;
    if (share < IDLE.share || waits === IDLE.maxWaits) return waits * IDLE.forMs;
  }
}

function cpuMicrosOf(pids: readonly number[]): number {
  return sum(pids.map((pid) => usageOf(pid)?.cpuMicros ?? 0));
}

/** Copies and syncs the tables of the first instance. */
async function secondsToCopy(folder: string): Promise<number> {
  const [from, to, startedAt] = [
    join(folder, "1", "state"),
    join(folder, "copy"),
    performance.now(),
  ];
  for (const name of await readdir(from)) {
    if (!/\.(ldb|log)$/.test(name)) continue;
    await cp(join(from, name), join(to, name));
    await using file = await open(join(to, name), "r+");
    await file.datasync();
  }
  return (performance.now() - startedAt) / 1000;
}
