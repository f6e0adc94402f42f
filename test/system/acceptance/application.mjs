/**
 * One of the application processes. If it is elected, it runs a job every second. It also increments a counter under a lock. Uses the
 * built package, and ends when its parent disconnects.
 */

import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../dist/bundles/src/index.js";

const JOB_INTERVAL_MS = 1000;

/** Time between reading and writing the counter. */
const THINKING_MS = 100;

const { application, server, ttlMs, endpoints } = JSON.parse(process.argv[2]);
const client = connect({ endpoints, leaseTtlMs: ttlMs });
const stopping = new AbortController();
const { signal } = stopping;
process.on("disconnect", () => stopping.abort());
// The parent may have disconnected while the imports were loaded.
if (!process.connected) stopping.abort();

class OutdatedToken extends Error {}

/** Reads the token of a lock, and notes when. */
function tokenOf(lock) {
  const readAt = performance.now();
  return { token: lock.token, readAt };
}

/** Reads or writes a file of the server. Returns its content. */
async function access(method, file, { token, readAt }, text = "") {
  const query = new URLSearchParams({ application, token, text });
  const response = await fetch(`${server}/${file}?${query}`, { method });
  const body = await response.text();
  if (response.ok) return body;
  if (Number(body) > performance.now() - readAt) {
    const problem = `the client returned the token ${token} when another process already had the lock`;
    process.stderr.write(`application ${application}, ${file}: ${problem}\n`);
    process.exit(1);
  }
  throw new OutdatedToken();
}

async function runJobs(leader) {
  while (!leader.signal.aborted) {
    await access("POST", "jobs", tokenOf(leader), leader.token);
    await delay(JOB_INTERVAL_MS, undefined, { signal: leader.signal });
  }
}

/** Uses a copy of the token, because `lock.token` throws if the lock is lost. So only the server can prevent a wrong write. */
async function increment(lock) {
  const token = tokenOf(lock);
  const value = Number(await access("GET", "counter", token));
  await delay(THINKING_MS);
  await access("PUT", "counter", token, value + 1);
}

async function count() {
  while (!signal.aborted) {
    try {
      await client.lock("counter").run(increment, { signal });
    } catch (error) {
      const isLost = error instanceof OutdatedToken || error.code === "RAFT_OWNERSHIP_LOST";
      if (!isLost && !signal.aborted) throw error;
    }
  }
}

await Promise.all([client.election("jobs").run(runJobs, { signal }), count()]);
await client.close();
