/** Fills a store like that of a large shop: 100,000 keys, 10,000 dead letters, schedules, and the oddest values and names. */

import { vi } from "vitest";
import type { Client, PlainValue } from "../../../src/index.ts";

export const HTML = "<img src=x onerror=document.title='attack'>";
export const LONG = `${"長".repeat(1000)}-end`;

const PEOPLE = ["ann", "bob", "chloe", "dmitri", "emeka", "farah", "gus"];
const LONG_TIMEOUT = { timeout: 120_000 };

export const idOf = (number: number): string => `order-${String(number).padStart(5, "0")}`;
const mailOf = (number: number): string => `${PEOPLE[number % 7]}${number}@example.com`;

export async function fillKeys(db: Client): Promise<void> {
  const fill = async (length: number, entryAt: (at: number) => readonly [string, PlainValue]) => {
    for (let start = 0; start < length; start += 1000) {
      const entries = Array.from({ length: 1000 }, (_, at) => entryAt(start + at));
      await db.transaction({ then: entries.map(([key, value]) => ({ type: "put", key, value })) });
    }
  };
  await fill(70_000, (at) => [
    `shop/orders/${idOf(at)}`,
    {
      customer: mailOf(at),
      items: [{ sku: `A-${at % 97}`, count: 1 + (at % 3) }],
      paid: at % 5 > 0,
      placedAt: new Date(1_790_000_000_000 + at * 61_000),
      total: (at * 731) % 20_000,
    },
  ]);
  await fill(1000, (at) => [`shop/stock/A-${at}`, at % 40]);
  await fill(9000, (at) => [`users/${at}`, { mail: mailOf(at), name: PEOPLE[at % 7] }]);
  await fill(20_000, (at) => [`sess:${at}`, "token"]);
  await db.put("seats/holds/A1", { user: "ann" }, { ttlMs: 600_000 });
  const odd: Readonly<Record<string, PlainValue>> = {
    [HTML]: { [HTML]: `</script>${HTML}` },
    [LONG]: true,
    "a&b=c#d?e+f %41": "",
    bytes: new Uint8Array(2 ** 20).fill(171),
    "control\n\u202Egnp.exe": "two\nlines\0",
    list: Array.from({ length: 100_000 }, (_, at) => at),
    mixed: { $bytes: "mine", at: new Date(0), file: new Uint8Array(5000), none: null, z: [[], {}] },
    text: "x".repeat(2 ** 20),
    wide: Object.fromEntries(Array.from({ length: 20_000 }, (_, at) => [`f${at}`, at])),
  };
  for (const [key, value] of Object.entries(odd)) await db.put(`odd/${key}`, value);
}

/** Adds jobs, and lets each of them fail once or twice. */
export async function addDeadLetters(db: Client, name: string, length: number): Promise<void> {
  const [queue, stop] = [db.queue<{ to: string; order: number }>(name), new AbortController()];
  const limits = { maxDeadLetters: 20_000, maxRunning: 1000, backoff: { baseMs: 1 } };
  await queue.configure({ ...limits, maxAttempts: 1 });
  await queue.enqueueMany(
    Array.from({ length }, (_, order) => ({
      id: idOf(order),
      data: { to: mailOf(order), order },
      maxAttempts: order % 100 === 42 ? 3 : 1,
    })),
  );
  const working = queue.work(
    function sendReceipt({ data }) {
      throw new Error(`550 the mailbox ${data.to} is unavailable`);
    },
    { signal: stop.signal, concurrency: 1000 },
  );
  await vi.waitUntil(async () => (await queue.status()).dead === length, LONG_TIMEOUT);
  stop.abort();
  await working;
}

export async function fillQueues(db: Client): Promise<void> {
  await addDeadLetters(db, "mail", 10_000);
  const exports = db.queue("exports");
  await exports.enqueueMany(PEOPLE.map((user) => ({ id: `export-${user}`, data: { user } })));
  await exports.enqueue({ user: "hana" }, { id: "export-hana", delayMs: 7_200_000 });
  void exports.work(
    async (job) => {
      job.progress({ rows: 1200, of: 5000 });
      if (job.id < "export-d") return { url: `https://files.example.com/${job.id}.csv` };
      return await new Promise((resolve) => job.signal.addEventListener("abort", resolve));
    },
    { concurrency: 2 },
  );
  await db.queue(HTML).enqueue({ [HTML]: "y".repeat(16_000) }, { id: LONG });
  await db.queue("webhooks").enqueue({ event: "order.paid" });
  await db.queue("webhooks").pause();
  const nightly = { queue: "reports", data: { format: "pdf" }, timeZone: "Europe/Berlin" };
  await db.schedule("sales-report", { ...nightly, cron: "30 2 * * MON-FRI" });
  await db.schedule("sync-stock", { everyMs: 1000, queue: "stock" });
  void db.cron("clean-carts", "@hourly", () => undefined);
}
