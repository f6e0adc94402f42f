// Runs a job once per minute, however many processes run this program. It needs a cluster: npx quorate start
// Run it in several terminals: node examples/cron.ts

import { setTimeout } from "node:timers/promises";
import { connect } from "quorate";
import type { Leader } from "quorate";

const local = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103";    // the cluster of "npx quorate start"
const db = connect(process.env.QUORATE_ENDPOINTS ?? local);
const stopping = new AbortController();
process.once("SIGINT", () => stopping.abort());

async function job({ token, signal }: Leader) {
  console.log(`the job runs with token ${token}`);                         // instead, do your work here, and pass on both
}

async function everyMinute(leader: Leader) {
  const slot = `cron/${Math.floor(Date.now() / 60_000)}`;
  const { status } = await db.compareAndSet(slot, { type: "absent" }, leader.token, { ttlMs: 3_600_000 });
  if (status === "ok") await job(leader);
}

await db.election("cron", { value: `process ${process.pid}` }).run(async (leader) => {
  while (!leader.signal.aborted) {
    await everyMinute(leader).catch(console.error);
    await setTimeout(1_000);
  }
}, { signal: stopping.signal });
await db.close();
