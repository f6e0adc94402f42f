/**
 * One of the worker processes of an order service. It runs the jobs of all queues. Each job calls an external service and counts its effect.
 * Uses the built package, and ends when its parent disconnects.
 */

import { subscribe } from "node:diagnostics_channel";
import { connect } from "../../../dist/bundles/src/index.js";

const { application, server, ttlMs, endpoints, concurrency } = JSON.parse(process.argv[2]);
const client = connect({ endpoints, leaseTtlMs: ttlMs });
const stopping = new AbortController();
const { signal } = stopping;
process.on("disconnect", () => stopping.abort());
// The parent may have disconnected while the imports were loaded.
if (!process.connected) stopping.abort();

subscribe("quorate:job", (event) => {
  // The callback ignores that the parent has disconnected.
  if (event.type === "lost") process.send?.(event, () => undefined);
});

const work = (queue) => {
  const call = async (job, tx) => {
    const { order } = job.data;
    const query = new URLSearchParams({ application, order, key: job.id, attempt: job.attempt });
    const response = await fetch(`${server}/${queue}?${query}`, { signal: job.signal });
    const text = await response.text();
    if (!response.ok) throw new Error(`the service has failed with the status ${response.status}`);
    if (text === "kill") process.kill(process.pid, "SIGKILL");
    if (text === "block") Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * ttlMs);
    tx.increment(`done/${queue}/${order}`);
  };
  return client.queue(queue).work(call, { concurrency, graceMs: 1_000, signal });
};

await Promise.all(["mail", "invoice", "stock"].map(work));
await client.close();
