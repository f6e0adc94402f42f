// Tests of a service, with three members in memory. They need no ports or files, and no real time passes.
// Run them: node examples/test-service.ts

import assert from "node:assert/strict";
import { test } from "node:test";
import { defineModule, table } from "quorate";
import { testCluster } from "quorate/testing";

const seats = defineModule("seats", {                           // in a real test, import it from your service
  tables: { holds: table<string>() },
  commands: {
    reserve({ holds, enqueue }, seat: string, user: string) {
      if (holds.has(seat)) throw new Error("taken");
      holds.set(seat, user);
      enqueue("expiry", seat, { delayMs: 600_000 });
    },
    expire: ({ holds }, seat: string) => holds.delete(seat),
  },
});

test("a seat is held for ten minutes, even if the leader crashes", async (t) => {
  const db = await testCluster({ modules: [seats] });
  t.after(() => db.close());
  const shop = db.use(seats);
  void db.queue<string>("expiry").work(({ data }) => shop.expire(data));

  await shop.reserve("A1", "ann");
  await db.killLeader();
  await assert.rejects(shop.reserve("A1", "bob"), /taken/);
  await db.advance(600_000);
  await shop.reserve("A1", "bob");
});

test("two instances send one report per day, also after one has crashed", async (t) => {
  const db = await testCluster({ now: new Date("2030-01-01T00:00Z") });
  t.after(() => db.close());
  const other = db.connect();
  let reports = 0;
  for (const instance of [other, db]) void instance.cron("report", "0 7 * * *", () => reports++);

  await db.advance(3 * 86_400_000);
  await other.crash();
  await db.advance(4 * 86_400_000);

  assert.equal(reports, 7);
});
