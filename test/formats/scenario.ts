/** Uses a store so that each of its tables has a record. The recorder runs this, and `recorded.test.ts` goes on from there. */

import { setTimeout as delay } from "node:timers/promises";
import type { KvClient } from "../../src/kv/client/client.ts";
import { saga } from "../../src/kv/client/jobs/saga.ts";
import { FakeSource, hang, refuse } from "../kv/support/fake-source.ts";
import { RECORDED_AT, seats } from "./recording.ts";
import type { Recording } from "./recording.ts";

const YEAR_MS = 365 * 86_400_000;

/** Leaves a lease, two requests for a lock, a worker and a transaction of two phases unfinished. */
export async function fillStore(client: KvClient): Promise<Recording["ids"]> {
  await writeKeys(client);
  await client.use(seats).reserve("A1", "ann");
  await client
    .use(seats)
    .reserve("A1", "bob")
    .catch(() => undefined);

  await (await client.lock("released").acquire()).release();
  await client.lock("held").acquire();
  client
    .lock("held")
    .acquire({ timeoutMs: 600_000 })
    .catch(() => undefined);
  await client.semaphore("pool", { permits: 2 }).acquire();
  await (await client.grantLease()).release();
  await client.put("leased", "v", { lease: await client.grantLease({ ttlMs: 86_400_000 }) });

  await addWaitingJobs(client);
  await endJobs(client);
  const ids = { idempotencyKey: await beginSaga(client), twoPhase: await beginTwoPhase(client) };
  // The session keeps this result, which is too large for its own record.
  await client.put("large", "", { previous: true });
  return ids;
}

async function writeKeys(client: KvClient): Promise<void> {
  await Promise.all([
    client.put("text", "grüße"),
    client.put("number", -1.5),
    client.put("bytes", Uint8Array.of(0, 255)),
    client.put("json", { list: [1, null, true] }),
    client.put("😀", "a key with surrogates"),
    client.put("large", "x".repeat(200)),
    client.put("deleted", 1),
  ]);
  await client.delete("deleted");
  await client.append("text", "!");
  await client.increment("counter", 2);
  await client.compareAndSet("counter", { type: "value", value: 2 }, 3);
  await client.put("expiring", "v", { ttlMs: YEAR_MS });
  await client.put("expired", "v", { ttlMs: 1 });
  await client.transaction(async (tx) => tx.put("copy", (await tx.get("counter")) ?? 0));
}

async function addWaitingJobs(client: KvClient): Promise<void> {
  const mail = client.queue("mail");
  await mail.configure({ maxAttempts: 3, rateLimit: { max: 100, perMs: 1000 } });
  await mail.pause();
  await mail.enqueue(1, { id: "first", key: "ann", priority: "high" });
  await mail.enqueue(2, { id: "blocked", key: "ann" });
  await mail.enqueueMany([
    { data: 3, id: "grouped", group: "g" },
    { data: 0, id: "cancelled" },
    { data: 0, id: "deleted" },
  ]);
  await mail.cancel("cancelled");
  await mail.delete("deleted");
  await mail.enqueue(4, { id: "delayed" });
  await mail.reschedule("delayed", { delayMs: YEAR_MS });
  await mail.enqueue(5, { id: "appointment", at: new Date(RECORDED_AT + YEAR_MS) });
  await client.topic("news").subscribe("mail");
  await client.topic("news").publish(6, { id: "published" });
  await client.schedule("yearly", {
    cron: "0 3 1 1 *",
    timeZone: "Europe/Berlin",
    queue: "reports",
  });
  await client.schedule("rarely", { everyMs: YEAR_MS, queue: "reports", data: 7 });
  await client.schedule("deleted", { everyMs: YEAR_MS, queue: "reports" });
  await client.unschedule("deleted");
}

async function endJobs(client: KvClient): Promise<void> {
  for (const name of ["removed", "sums"]) {
    const queue = client.queue(name);
    const ending = new AbortController();
    const working = queue.work((job, tx) => {
      if (job.id === "dead") return job.deadLetter("no sum");
      tx.put("written by a job", job.id);
      return 42;
    }, ending);
    await queue.enqueue(0, { id: "dead" });
    await queue.enqueue(0, { id: "done" });
    await queue.result("done");
    await queue.result("dead").catch(() => undefined);
    ending.abort();
    await working;
  }
  await client.queue("removed").remove();
}

/** Returns the idempotency key of the step that never ends. */
async function beginSaga(client: KvClient): Promise<string> {
  const trips = client.queue("trips");
  await trips.configure({ backoff: { baseMs: 1, maxMs: 1 } });
  await trips.enqueue("Rome", { id: "trip" });
  const key = await new Promise<string>((resolve) => {
    const steps = saga([
      { name: "flight", run: () => "booked" },
      { name: "hotel", run: (_, { idempotencyKey }) => (resolve(idempotencyKey), hang()) },
    ]);
    void trips.work(steps);
  });
  // This job waits until the one with the same id has ended.
  await trips.enqueue("Paris", { id: "trip", delayMs: YEAR_MS });
  return key;
}

/** Returns the id of a transaction that is decided, and that one source has not committed. */
async function beginTwoPhase(client: KvClient): Promise<string> {
  const sources = { orders: new FakeSource(), stock: new FakeSource() };
  sources.stock.before.commit = refuse;
  const { id } = await client.twoPhase("shop", sources).run(async (tx) => {
    await tx.prepare("orders", async (rows) => rows.push("order"));
    await tx.prepare("stock", async (rows) => rows.push("item"));
  });
  // The leader computes the next occurrences of the schedules on its own.
  while ((await client.listSchedules()).some(({ next }) => next === undefined)) await delay(10);
  return id;
}
