/** Section `indexes`: what indexes cost when they are written, built and read. The column "no index" does the same without them. */

import type { Clusters } from "../clusters.ts";
import { startPostgres } from "../dbos/postgres.ts";
import { library } from "../libraries.ts";
import { Histogram } from "../load/histogram.ts";
import { idOf, PAGE, pageStart, ticketOf } from "../load/tickets.ts";
import { THIS_BUILD } from "../quorate/build.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import type { Run } from "../run.ts";
import { variantOf } from "../system.ts";

const SERVICE = { snapshots: true, tickets: "plain" } as const;
const WRITES = { concurrency: 64, connections: 1, atFollower: true };
const WARM_UP = { commands: 30_000, pages: 2000 };

export async function measureIndexes(run: Run, clusters: Clusters): Promise<void> {
  for (const system of await clusters.add(EmbeddedSystem.start(THIS_BUILD, 3, SERVICE))) {
    for (const [what, ours, other] of [
      ["command that adds a row with two indexes", "indexed", "plain"],
      ["command that obeys a count", "count", "counter"],
    ] as const) {
      const variants = [
        variantOf(system, "quorate", { tickets: ours }),
        variantOf(system, "no index", { tickets: other }),
      ];
      for (const variant of variants) await run.warmUp(variant, WRITES, WARM_UP.commands);
      run.progress.step(what);
      await run.inTurns(variants, run.plan.rounds, async (variant) => {
        const { perSecond, serversMicros } = await run.measure(variant, WRITES);
        run.record(variant, { what: `${what}: per second` }, perSecond);
        run.record(variant, { what: `${what}: CPU in µs` }, serversMicros);
      });
    }
  }
  await clusters.stop();
  for (const system of await clusters.add(EmbeddedSystem.start(THIS_BUILD, 1, SERVICE)))
    await measureTable(run, clusters, system, run.plan.entries.at(-1) ?? 0);
}

/** Fills a table, builds its index while 16 callers change its rows, and reads pages. */
async function measureTable(
  run: Run,
  clusters: Clusters,
  system: EmbeddedSystem,
  rows: number,
): Promise<void> {
  const load = { count: rows, unit: "rows" };
  run.progress.step(`adding ${rows} rows`);
  await run.measure(system, { tickets: "fill", keys: rows, concurrency: 4 });
  run.progress.step("building the index");
  await system.deploy({ tickets: "indexed" });
  const startedAt = performance.now();
  const { latency } = await run.measure(system, { tickets: "build", keys: rows, concurrency: 16 });
  run.record(system, { what: "build: s", load }, (performance.now() - startedAt) / 1000);
  for (const [name, percent] of [
    ["median", 50],
    ["longest", 100],
  ] as const) {
    const ms = Histogram.of(latency).percentile(percent) / 1000;
    run.record(system, { what: `build: ${name} write in ms`, load }, ms);
  }

  const job = { operation: "get", concurrency: 1, connections: 1, keys: rows } as const;
  const variants = [
    variantOf(system, "quorate", { tickets: "page by index" }),
    variantOf(system, "no index", { tickets: "page by key" }),
  ];
  for (const variant of variants) await run.warmUp(variant, job, WARM_UP.pages);
  await using postgres = await postgresWith(rows, clusters);
  await postgres?.pagesPerSecond(run.plan.measureMs);
  run.progress.step("pages");
  await run.inTurns(
    [...variants, ...(postgres ? [postgres] : [])],
    run.plan.rounds,
    async (each) => {
      const perSecond =
        "pagesPerSecond" in each
          ? await each.pagesPerSecond(run.plan.measureMs)
          : (await run.measure(each, job)).perSecond;
      run.record(each, { what: `page of ${PAGE}: µs`, load }, 1e6 / perSecond);
    },
  );
}

/** Starts a PostgreSQL with the same rows and the same index, if it is installed. This process is its client. */
async function postgresWith(rows: number, clusters: Clusters) {
  const programs = clusters.findPostgres();
  if (programs === undefined) return undefined;
  const server = await startPostgres(programs);
  const client = new (library("pg").Client)(server.url);
  const stop = async (): Promise<void> => {
    await client.end().catch(() => undefined);
    await server.stop();
  };
  try {
    await client.connect();
    await client.query(
      'create table tickets (id text primary key, tenant text, number int, status text, "createdAt" int, title text)',
    );
    for (let first = 0; first < rows; first += 10_000) {
      const numbers = Array.from({ length: Math.min(10_000, rows - first) }, (_, at) => first + at);
      const json = JSON.stringify(numbers.map((n) => ({ id: idOf(n), ...ticketOf(n) })));
      await client.query(
        "insert into tickets select * from json_populate_recordset(null::tickets, $1)",
        [json],
      );
    }
    await client.query('create index on tickets (tenant, status, "createdAt")');
    await client.query("vacuum analyze tickets");
  } catch (error) {
    await stop();
    throw error;
  }
  const text = `select * from tickets where tenant = $1 and status = 'open' and "createdAt" >= $2 order by "createdAt" limit ${PAGE}`;
  return {
    name: "PostgreSQL",
    async pagesPerSecond(durationMs: number): Promise<number> {
      const startedAt = performance.now();
      let count = 0;
      for (; performance.now() - startedAt < durationMs; count += 1) {
        const { tenant, createdAt } = pageStart(rows);
        await client.query({ name: "page", text, values: [tenant, createdAt] });
      }
      return (1000 * count) / (performance.now() - startedAt);
    },
    [Symbol.asyncDispose]: stop,
  } as const;
}
