/** One instance of a service. It writes, adds jobs and workflows, works on both, and tells its parent what became of each call. With `IDLE`, it makes no calls. With `EDITS`, it also runs `bank.mjs`. */

import { once } from "node:events";
import { hostname } from "node:os";
import { setTimeout as pause } from "node:timers/promises";
import { embed, workflow } from "../../../dist/bundles/src/index.js";

const modules = "EDITS" in process.env ? new URL("bank.mjs", import.meta.url) : undefined;
const bank = modules && (await import(modules));
const db = await embed({ modules });
const stopping = new AbortController();
const { signal } = stopping;
process.once("SIGTERM", () => stopping.abort());
process.once("disconnect", () => process.exit(1));
process.send({ type: "started", id: db.member.id });

const order = workflow(async (name, flow) => {
  await flow.step("charge", ({ tx }) => void tx.increment(`charged/${name}`));
  await flow.sleep("pack", 500);
  await flow.step("ship", ({ tx }) => void tx.increment(`shipped/${name}`));
});
const workers = [
  db.queue("mails").work(({ data }, tx) => void tx.increment(`sent/${data}`), { signal }),
  db.queue("orders").work(order, { signal, concurrency: 4 }),
  ...(bank?.serve(db, signal) ?? []),
];

try {
  await db.ready({ timeoutMs: 120_000, signal });
  process.send({ type: "ready" });
} catch (error) {
  if (!signal.aborted) throw error;
}
if (process.env.IDLE) await once(signal, "abort");
for (let count = 0; !signal.aborted; count += 1) {
  const [name, startedAt] = [`${hostname()}-${count}`, performance.now()];
  try {
    await bank?.order(db, count);
    await db.put(`written/${name}`, 1);
    await db.queue("mails").enqueue(name, { id: name });
    await db.queue("orders").enqueue(name, { id: name });
    process.send({ type: "acknowledged", name, ms: performance.now() - startedAt });
  } catch (error) {
    process.send({ type: "failed", text: `${name}: ${error.code}: ${error.message}` });
  }
  await pause(500);
}
await Promise.all(workers);
await db.close();
process.exit(0);
