/** Tests a test cluster over a month of its time. */

import { afterEach, expect, test, vi } from "vitest";
import { testCluster } from "../../../src/store/testing/index.ts";
import { DAY, now } from "./test-cluster.support.ts";

afterEach(() => void vi.useRealTimers());

test("clients keep their locks, leases, registrations and watches for a month, with few log entries", async () => {
  await using db = await testCluster({ now });
  const lock = await db.lock("invoices").acquire();
  const lease = await db.grantLease({ ttlMs: 2000 });
  const { index } = await db.put("alive", 1, { lease });
  await db.register("api", { address: "api:80" });
  const cache = await db.connect().cache({ prefix: "config/" });
  const { currentTerm } = await db.waitForLeader();
  let reports = 0;
  void db.cron("report", "0 7 * * *", () => void (reports += 1));

  await db.advance(30 * DAY);
  const written = await db.put("config/a", 1);
  await db.advance(0);

  expect([lock.signal.aborted, lease.signal.aborted]).toEqual([false, false]);
  expect((await db.get("alive")).value).toBe(1);
  expect((await db.service("api")).instances).toHaveLength(1);
  expect(cache.get("config/a")).toBe(1);
  expect(reports).toBe(30);
  expect((await db.waitForLeader()).currentTerm).toBe(currentTerm);
  expect(written.index - index).toBeLessThan(1000);
});
