/** A service of the shop, which embeds a member or calls PostgreSQL. `BENCH_SHOP` has its `ServiceOptions` as JSON. */

import { pathToFileURL } from "node:url";
import { programPath } from "../files.ts";
import type { Job, LoadResult } from "../load/job.ts";
import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import { settle } from "../load/target.ts";
import { importFrom } from "../quorate/build.ts";
import { countOf, dateOf, keyOf, pick, rowOf, STATUSES } from "./data.ts";
import type { ShopCalls } from "./data.ts";
import { postgresShop } from "./postgres.ts";
import type { ServiceOptions } from "./systems.ts";

/** Number of rows that one call adds. */
const BATCH = 100;

const { build, shop, place } = JSON.parse(process.env["BENCH_SHOP"] ?? "") as ServiceOptions;
const calls: ShopCalls & { analyze?(): Promise<unknown> } =
  typeof place === "string" ? await postgresShop(place) : await embeddedShop(place);

const someStatus = (): string => STATUSES[Math.floor(Math.random() * STATUSES.length)] ?? "";
const CALLS = {
  command: () => calls.advance(keyOf(shop, "orders", pick(shop, "orders")), someStatus()),
  list: () => calls.list(keyOf(shop, "customers", pick(shop, "customers"))),
  join: () => calls.join(someStatus(), dateOf(pick(shop, "orders"))),
};

async function embeddedShop(options: Exclude<typeof place, string>): Promise<ShopCalls> {
  const { machine } = await import("./machine.ts");
  const { embed } = await importFrom(build, "quorate");
  const machines = pathToFileURL(programPath("shop/machine.js"));
  const db = await embed({ ...options, machines, timeoutMs: 120_000, commandTimeoutMs: 30_000 });
  db.member.on("role", ({ role }) => tellParent({ type: "role", role }));
  void db.ready().then(() => tellParent({ type: "applied", afterMs: performance.now() }));
  return db.use(machine);
}

async function fill(callers: number): Promise<LoadResult> {
  const startedAt = performance.now();
  for (const table of ["customers", "products", "orders"] as const) {
    const count = countOf(shop, table);
    let added = 0;
    const caller = async (): Promise<void> => {
      while (added < count) {
        const numbers = Array.from({ length: Math.min(BATCH, count - added) }, () => added++);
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

function run(job: Job): Promise<LoadResult> {
  const { shop: name = "command" } = job;
  if (name === "fill") return fill(job.concurrency);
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
