/** A service of the shop, which embeds a member or calls PostgreSQL. `BENCH_SHOP` has its `ServiceOptions` as JSON. */

import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import type { Client } from "../../src/index.ts";
import { programPath } from "../files.ts";
import { Histogram } from "../load/histogram.ts";
import type { Job, LoadResult } from "../load/job.ts";
import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import { settle } from "../load/target.ts";
import { importFrom } from "../quorate/build.ts";
import { countOf, dateOf, keyOf, pick, rowOf, STATUSES, type ShopCalls } from "./data.ts";
import { postgresShop } from "./postgres.ts";
import type { ServiceOptions } from "./systems.ts";
import { runWatches } from "./watches.ts";

/** Number of rows that one call adds. */
const BATCH = 100;

/** Interval at which the commands next to a load are sent. */
const TICK_MS = 20;

const { build, shop, place } = JSON.parse(process.env["BENCH_SHOP"] ?? "") as ServiceOptions;
const calls: ShopCalls & { analyze?(): Promise<unknown>; db?: Client } =
  typeof place === "string" ? await postgresShop(place) : await embeddedShop(place);

const someStatus = (): string => STATUSES[Math.floor(Math.random() * STATUSES.length)] ?? "";
const CALLS = {
  command: () => calls.advance(keyOf(shop, "orders", pick(shop, "orders")), someStatus()),
  list: () => calls.list(keyOf(shop, "customers", pick(shop, "customers"))),
  join: () => calls.join(someStatus(), dateOf(pick(shop, "orders"))),
  nothing: () => sleep(TICK_MS),
};

async function embeddedShop(
  options: Exclude<typeof place, string>,
): Promise<ShopCalls & { db: Client }> {
  const { shopModule } = await import("./module.ts");
  const { embed } = await importFrom(build, "quorate");
  const modules = pathToFileURL(programPath("shop/module.js"));
  const db = await embed({ ...options, modules, timeoutMs: 120_000, commandTimeoutMs: 30_000 });
  db.member.on("role", ({ role }) => tellParent({ type: "role", role }));
  void db.ready().then(() => tellParent({ type: "applied", afterMs: performance.now() }));
  return { ...db.use(shopModule), migrate: () => db.waitForRelease(), db };
}

async function fill(callers: number): Promise<LoadResult> {
  const startedAt = performance.now();
  for (const table of ["customers", "products", "orders"] as const) {
    const count = countOf(shop, table);
    let added = 0;
    const caller = async (): Promise<void> => {
      for (let left; (left = count - added) > 0;) {
        const numbers = Array.from({ length: Math.min(BATCH, left) }, () => added++);
        await calls.add(
          table,
          numbers.map((n) => [keyOf(shop, table, n), rowOf(shop, table, n)]),
        );
      }
    };
    await Promise.all(Array.from({ length: callers }, caller));
  }
  await calls.analyze?.();
  return { count: shop.orders, elapsedMs: performance.now() - startedAt, latency: [], failed: 0 };
}

/** Sends commands and joins until the migration is done. */
async function callWhileMigrating(): Promise<LoadResult> {
  const [latency, ended, failures] = [new Histogram(), new AbortController(), [] as string[]];
  const repeat = async (call: () => Promise<unknown>): Promise<void> => {
    for (; !ended.signal.aborted; await sleep(20)) {
      const sentAt = performance.now();
      await call().catch((error: unknown) => failures.push(String(error)));
      latency.record(1000 * (performance.now() - sentAt));
    }
  };
  const startedAt = performance.now();
  await Promise.all([
    calls.migrate().finally(() => ended.abort()),
    repeat(CALLS.command),
    repeat(CALLS.join),
  ]);
  const elapsedMs = performance.now() - startedAt;
  return {
    count: latency.total,
    elapsedMs,
    latency: latency.counts,
    failed: failures.length,
    failure: failures[0],
  };
}

/** Sends commands at a steady rate while the job runs, and waits for them. */
async function runWithCommands({ commandsPerSecond = 0, ...job }: Job): Promise<LoadResult> {
  const [startedAt, sent] = [performance.now(), [] as Promise<unknown>[]];
  let failed = 0;
  const sendDue = (): void => {
    const seconds = Math.min(performance.now() - startedAt, job.measureMs) / 1000;
    while (sent.length < commandsPerSecond * seconds)
      sent.push(CALLS.command().catch(() => (failed += 1)));
  };
  const timer = setInterval(sendDue, TICK_MS);
  const result = await run(job).finally(() => clearInterval(timer));
  sendDue();
  await Promise.all(sent);
  return { ...result, failed: result.failed + failed };
}

function run(job: Job): Promise<LoadResult> {
  const { shop: name = "command" } = job;
  if (job.commandsPerSecond !== undefined) return runWithCommands(job);
  if (name === "fill") return fill(job.concurrency);
  if (name === "migration") return callWhileMigrating();
  if (name === "watch") return runWatches(calls.db as Client, shop, job);
  return runLoad(
    {
      prepare: () => Promise.resolve(),
      put: (token, _key, _value, outcome) => settle(CALLS[name](), token, outcome),
      get: (token, _key, outcome) => settle(CALLS[name](), token, outcome),
    },
    job,
  );
}

serveJobs(run, () => process.exit(0));
tellParent({ type: "ready" });
