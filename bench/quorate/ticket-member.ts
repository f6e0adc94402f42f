/** A service of the section `indexes`: `ticket-member.js OPTIONS`, where OPTIONS is a `MemberOptions` as JSON. */

import { pathToFileURL } from "node:url";
import { programPath } from "../files.ts";
import { Histogram } from "../load/histogram.ts";
import type { Job, LoadResult } from "../load/job.ts";
import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import { settle } from "../load/target.ts";
import type { Target } from "../load/target.ts";
import { idOf, pageStart, ticketOf } from "../load/tickets.ts";
import { importFrom } from "./build.ts";
import type { MemberOptions } from "./embedded-cluster.ts";

/** Number of rows that one transaction adds. */
const BATCH = 500;

const { build, id, members, folder, tickets } = JSON.parse(process.argv[2] ?? "") as MemberOptions;
// The module of the machine reads this variable when it is loaded, here and in the member's thread.
process.env["BENCH_HAS_INDEX"] = tickets === "indexed" ? "yes" : "";
const { desk } = await import("./ticket-machine.ts");
const { embed } = await importFrom(build, "quorate");
const db = await embed({
  id,
  peers: members.map((member) => `${member.id}=${member.address}`).join(),
  data: folder,
  machines: pathToFileURL(programPath("quorate/ticket-machine.js")),
  timeoutMs: 60_000,
});
const calls = db.use(desk);
let added = 0;

const CALLS: Readonly<Record<NonNullable<Job["tickets"]>, (rows: number) => Promise<unknown>>> = {
  plain: () => calls.write("plain", idOf((added += 1)), ticketOf(added)),
  indexed: () => calls.write("indexed", idOf((added += 1)), ticketOf(added)),
  count: () => calls.openWithCount(idOf((added += 1)), ticketOf(added, 1)),
  counter: () => calls.openWithCounter(idOf((added += 1)), ticketOf(added, 1)),
  fill(rows) {
    const numbers = Array.from({ length: Math.min(BATCH, rows - added) }, () => added++);
    return db.transaction({
      then: numbers.map((n) => ({
        type: "put",
        key: `desk/archive/${idOf(n)}`,
        value: ticketOf(n),
      })),
    });
  },
  build(rows) {
    const ticket = { ...pageStart(rows), title: "The fire is out." };
    return db.table(desk, "archive").put(idOf(ticket.number), ticket);
  },
  "page by key": (rows) => calls.pageByKey(idOf(pageStart(rows).number)),
  "page by index"(rows) {
    const { tenant, createdAt } = pageStart(rows);
    return calls.pageByIndex(tenant, createdAt);
  },
};

/** Repeats a call without a pause until `isDone`, so that the latencies miss no stall. */
async function repeat(
  call: () => Promise<unknown>,
  callers: number,
  isDone: () => boolean,
): Promise<LoadResult> {
  const [latency, failures, startedAt] = [new Histogram(), [] as string[], performance.now()];
  const caller = async (): Promise<void> => {
    while (!isDone() && failures.length < 1000) {
      const calledAt = performance.now();
      await call().catch((error: unknown) => failures.push(String(error)));
      latency.record(1000 * (performance.now() - calledAt));
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const [count, elapsedMs] = [latency.total, performance.now() - startedAt];
  return {
    count,
    elapsedMs,
    latency: latency.counts,
    failed: failures.length,
    failure: failures[0],
  };
}

async function run(job: Job): Promise<LoadResult> {
  const { tickets: name = "plain", keys: rows = 0, concurrency } = job;
  const call = () => CALLS[name](rows);
  await db.ready();
  if (name === "fill") return await repeat(call, concurrency, () => added === rows);
  if (name === "build") {
    let isBuilt = false;
    void db.waitForRelease().finally(() => (isBuilt = true));
    return await repeat(call, concurrency, () => isBuilt);
  }
  const target: Target = {
    prepare: () => Promise.resolve(),
    put: (token, _key, _value, outcome) => settle(call(), token, outcome),
    get: (token, _key, outcome) => settle(call(), token, outcome),
  };
  return await runLoad(target, job);
}

serveJobs(run, () => process.exit(0));
tellParent({ type: "ready" });
db.member.on("role", ({ role }) => tellParent({ type: "role", role }));
tellParent({ type: "role", role: (await db.member.status()).role });
