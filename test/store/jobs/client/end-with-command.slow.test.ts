/** Tests jobs that end together with the command of a module. */

import { expect, test } from "vitest";
import { defineModule, table, type JobWrites, type Client } from "../../../../src/index.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";

let runs = 0;

const billing = defineModule("billing", {
  tables: { totals: table<number>() },
  commands: {
    pay({ totals, enqueue }, amount: number) {
      runs += 1;
      totals.set("all", (totals.get("all") ?? 0) + amount);
      enqueue("receipts", amount);
      if (amount < 0) throw new RangeError("the amount is negative");
    },
    fill({ totals }, count: number) {
      for (let n = 0; n < count; n += 1) totals.set(String(n), n);
    },
  },
});

const TOTAL = "billing/totals/all";

async function effectsIn(db: Client): Promise<unknown[]> {
  const { waiting } = await db.queue("receipts").status();
  return [(await db.get(TOTAL)).value, (await db.get("calls")).value, waiting];
}

function pay(tx: JobWrites, amount: number): void {
  tx.use(billing).pay(amount);
  tx.increment("calls");
}

test("each command takes effect once with the writes and the end of its job, while leaders are killed", async () => {
  await using db = await testCluster({ modules: [billing] });
  const queue = db.queue<number>("payments");
  void queue.work((job, tx) => (pay(tx, job.data), "paid"), { concurrency: 10 });

  for (let round = 0; round < 3; round += 1)
    await Promise.all([...Array.from({ length: 20 }, () => queue.enqueue(5)), db.killLeader()]);
  const { id } = await queue.enqueue(5);

  expect(await queue.result(id)).toBe("paid");
  await db.advance(1000);
  expect(await effectsIn(db)).toEqual([305, 61, 61]);
});

test("a conflict runs the command again, and not the handler", async () => {
  await using db = await testCluster({ modules: [billing] });
  const queue = db.queue<number>("payments");
  let handled = 0;
  runs = 0;
  void queue.work((job, tx) => {
    handled += 1;
    // This write is still in flight when the command runs.
    void db.increment(TOTAL, 100);
    pay(tx, job.data);
  });

  await queue.result((await queue.enqueue(5)).id);

  expect({ handled, runs }).toEqual({ handled: 1, runs: 2 });
  expect(await effectsIn(db)).toEqual([105, 1, 1]);
});

test("the command has no effect if its attempt no longer holds the job", async () => {
  await using db = await testCluster({ modules: [billing] });
  const queue = db.queue<number>("payments");
  runs = 0;
  void queue.work(async (job, tx) => {
    // The worker cannot learn of this before the handler has returned.
    void queue.cancel(job.id);
    pay(tx, job.data);
  });

  const { id } = await queue.enqueue(5);
  await db.advance(1000);

  expect(runs).toBe(1);
  expect(await queue.get(id)).toMatchObject({ state: "cancelled" });
  expect(await effectsIn(db)).toEqual([undefined, undefined, 0]);
});

const unknown = defineModule("unknown", { commands: { run: () => undefined } });

test("a job whose command no instance has is parked, and runs after the deployment", async () => {
  await using db = await testCluster({ modules: [billing] });
  const queue = db.queue("payments");
  void queue.work((_, tx) => (tx.use(unknown).run(), tx.increment("calls")));

  const { id } = await queue.enqueue(null);
  await db.advance(40_000);
  const error: unknown = expect.stringContaining("no instance has the command unknown.run");
  expect(await queue.get(id)).toMatchObject({ state: "parked", error });

  await db.deploy([billing, unknown]);
  await queue.result(id);
  expect(await effectsIn(db)).toEqual([undefined, 1, 0]);
});

test.each<[string, (tx: JobWrites) => void, RegExp]>([
  ["the command throws", (tx) => pay(tx, -1), /^billing.pay has failed: the amount is/],
  ["a write is refused", (tx) => (pay(tx, 1), tx.append(TOTAL, "x")), /another type/],
  ["there are two commands", (tx) => (pay(tx, 1), pay(tx, 2)), /only one command/],
  ["an argument is no plain data", (tx) => pay(tx, NaN), /argument 1 of billing.pay/],
  ["all writes are too many", (tx) => (tx.use(billing).fill(1024), tx.delete("k")), /at most 1024/],
  [
    "the handler throws afterwards",
    (tx) => {
      pay(tx, 1);
      throw new Error("too late");
    },
    /too late/,
  ],
])("the attempt fails without any effect if %s", async (_, handle, reason) => {
  await using db = await testCluster({ modules: [billing] });
  const queue = db.queue("payments");
  void queue.work((__, tx) => handle(tx));

  const { id } = await queue.enqueue(null, { maxAttempts: 2 });
  await db.advance(10_000);

  const error: unknown = expect.stringMatching(reason);
  expect(await queue.get(id)).toMatchObject({ state: "dead", attempts: 2, error });
  expect(await effectsIn(db)).toEqual([undefined, undefined, 0]);
});
