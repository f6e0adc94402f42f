/**
 * A process with clients that watch one key, each with its own connection: `watch-process.js CLIENTS` with an `Access`. It is ready when
 * all of them have received the state. See `WatchJob`.
 */

import { setTimeout as sleep } from "node:timers/promises";
import type { WatchEvent } from "../../src/index.ts";
import { Histogram } from "../load/histogram.ts";
import type { LoadResult, WatchJob } from "../load/job.ts";
import { serveJobs, tellParent } from "../load/serve-jobs.ts";
import { clientsFor, givenAccess } from "./access.ts";

const KEY = "watched";

/**
 * Time that each client takes for a change before it asks for the next one. In production, clients run on other machines. Here, their
 * requests would take processor time from the delivery of the change to the others.
 */
const HANDLING_MS = 100;

/** Maximum time until all clients have received a change. */
const PATIENCE_MS = 20_000;

const connect = await clientsFor(givenAccess());
const clients = Number(process.argv[2]);
const writer = connect();
/** Latencies of the current change. */
let latency = new Histogram();
let onArrival = (): void => undefined;

await Promise.all(Array.from({ length: clients }, open));
serveJobs(nextChange, () => process.exit(0));
tellParent({ type: "ready" });

/** Resolves when a new client has received the state. */
async function open(): Promise<void> {
  const events = connect().watch({ key: KEY });
  await events.next();
  void follow(events);
}

async function follow(events: AsyncIterable<WatchEvent>): Promise<void> {
  for await (const { changes } of events) {
    // An idle watch only learns its position.
    if (changes.length === 0) continue;
    // The value is the time at which it was sent.
    latency.record(microseconds() - Number(changes.at(-1)?.value));
    onArrival();
    await sleep(HANDLING_MS);
  }
}

async function nextChange({ writes }: WatchJob): Promise<LoadResult> {
  const startedAt = performance.now();
  const all = new Promise<void>((resolve) => {
    onArrival = () => {
      if (latency.total >= clients) resolve();
    };
    // Another process can have changed the key before this job arrived.
    onArrival();
  });
  if (writes) await writer.put(KEY, microseconds());
  const patience = new AbortController();
  await Promise.race([all, sleep(PATIENCE_MS, undefined, patience).catch(() => undefined)]);
  patience.abort();
  const count = latency.total;
  const result = { count, elapsedMs: performance.now() - startedAt, latency: latency.counts };
  latency = new Histogram();
  const failed = clients - count;
  return { ...result, failed, ...(failed === 0 ? {} : { failure: "a change did not arrive" }) };
}

/** The monotonic clock of the system, which all processes share. */
function microseconds(): number {
  return Number(process.hrtime.bigint() / 1000n);
}
