/**
 * A process that renews leases: `lease-process.js LEASES ENDPOINT...`. The renewals are spread evenly over time, like those of
 * independent clients. See `LeaseJob`.
 */

import { hostname } from "node:os";
import type { LogIndex } from "../../src/core/types.ts";
import { messageOf } from "../../src/errors.ts";
import { CoordinationCalls } from "../../src/kv/client/coordination-calls.ts";
import { storeCalls } from "../../src/kv/client/calls.ts";
import type { LeaseJob, LoadResult } from "../load/job.ts";
import { serveJobs, tellParent } from "../load/serve-jobs.ts";

/** The default TTL. A client renews its lease after a third of it. */
const TTL_MS = 15_000;
const RENEWED_AFTER_MS = TTL_MS / 3;

const [count = "", ...endpoints] = process.argv.slice(2);
const calls = new CoordinationCalls(storeCalls(endpoints));
const holder = { ttlMs: TTL_MS, host: hostname(), process: process.pid };
let leases: readonly LogIndex[] = [];
let timer: NodeJS.Timeout | undefined;
let failures: string[] = [];

serveJobs(run, () => process.exit(0));
tellParent({ type: "ready" });

async function run({ renews }: LeaseJob): Promise<LoadResult> {
  if (renews) await begin();
  else await end();
  const [failure] = failures;
  return { count: leases.length, elapsedMs: 0, latency: [], failed: failures.length, failure };
}

async function begin(): Promise<void> {
  failures = [];
  leases = await Promise.all(Array.from({ length: Number(count) }, () => calls.grant(holder)));
  const startedAt = performance.now();
  const gapMs = RENEWED_AFTER_MS / leases.length;
  let renewals = 0;
  timer = setInterval(() => {
    for (; renewals * gapMs < performance.now() - startedAt; renewals += 1) {
      const lease = leases[renewals % leases.length];
      if (lease !== undefined) void renew(lease);
    }
  }, gapMs);
}

async function renew(lease: LogIndex): Promise<void> {
  try {
    if (!(await calls.renew(lease, 1))) failures.push("a lease has ended");
  } catch (error) {
    failures.push(messageOf(error));
  }
}

async function end(): Promise<void> {
  clearInterval(timer);
  await Promise.all(leases.map((lease) => calls.end(lease)));
}
