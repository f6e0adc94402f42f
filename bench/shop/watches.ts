/** The load of the section `shop-watches`. A watch that has to load its state again counts as a failure. */

import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../../src/index.ts";
import { Histogram } from "../load/histogram.ts";
import type { Job, LoadResult } from "../load/job.ts";
import { runLoad } from "../load/serve-jobs.ts";
import { settle } from "../load/target.ts";
import { keyOf, rowOf, type Shop } from "./data.ts";

/** Number of watches that are opened at a time. */
const OPENING = 200;

const TIMEOUT_MS = 10_000;

/** Returns the delays from the moments when writes were due to their events. A change that does not arrive is a failure. */
export async function runWatches(db: Client, shop: Shop, job: Job): Promise<LoadResult> {
  const { keys = 1, perSecond = 1 } = job;
  const keyAt = (n: number): string => `carts/${keyOf(shop, "customers", n)}`;
  const [latency, unseen, watches] = [
    new Histogram(),
    new Set<number>(),
    Array.from({ length: keys }, (_, n) => db.watch({ key: keyAt(n) })),
  ];
  let [reloads, writes] = [0, 0];
  const onArrival = (dueAt: number): void => {
    if (unseen.delete(dueAt)) latency.record(1000 * (performance.now() - dueAt));
  };
  for (let at = 0; at < keys; at += OPENING)
    await Promise.all(watches.slice(at, at + OPENING).map((events) => events.next()));
  const following = watches.map(async (events) => {
    for await (const { type, changes } of events) {
      if (type === "state") reloads += 1;
      for (const { value } of changes) onArrival(Number(value));
    }
  });
  let startedAt: number | undefined;
  const others = Array.from({ length: 100 }, (_, n) => rowOf(shop, "orders", n));
  const write = (): Promise<unknown> => {
    startedAt ??= performance.now();
    const [n, dueAt] = [Math.floor(Math.random() * keys), startedAt + (1000 * writes) / perSecond];
    if ((writes += 1) % 10 !== 0) return db.put(`visits/${n}`, others[n % others.length] ?? 0);
    if (dueAt > startedAt + job.warmUpMs) unseen.add(dueAt);
    return db.put(keyAt(n), dueAt).catch((error: unknown) => {
      // It counts as a failed write, and not also as a lost change.
      unseen.delete(dueAt);
      throw error;
    });
  };
  const result = await runLoad(
    {
      prepare: () => Promise.resolve(),
      put: (token, _key, _value, outcome) => settle(write(), token, outcome),
      get: () => undefined,
    },
    job,
  );
  for (let ms = 0; unseen.size > 0 && ms < TIMEOUT_MS; ms += 100) await sleep(100);
  const failed = result.failed + reloads + unseen.size;
  for (const dueAt of unseen) onArrival(dueAt);
  for (const events of watches) void events.return?.();
  await Promise.all(following);
  return { ...result, latency: latency.counts, failed };
}
