/** A program without types can pass anything in the place of options. */

import { expect, test } from "vitest";
import { defineModule, table } from "../../../src/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";

const ODD = {
  "a date": new Date(0),
  // Some builds of Node have no `Temporal`. Its values have a tag, and no fields of their own.
  "a Temporal value": Object.create({ [Symbol.toStringTag]: "Temporal.Duration" }) as object,
  "an array": [],
  "a Map": new Map([["ttlMs", 5]]),
  "a signal": new AbortController().signal,
  "a promise": Promise.resolve({}),
};

test.each(Object.entries(ODD))("each call refuses %s as options", async (_, value) => {
  const odd = value as never;
  const shop = defineModule("shop", {
    tables: { rows: table<{ a: number }>().unique("byA", "a") },
    commands: {
      set: ({ rows }) => rows.set("k", { a: 1 }, odd),
      add: ({ enqueue }) => enqueue("q", 1, odd),
      tell: ({ publish }) => publish("t", 1, odd),
    },
  });
  await using db = await testCluster({ modules: [shop] });
  const [queue, rows] = [db.queue("q"), db.table(shop, "rows")];
  const calls: (() => unknown)[] = [
    () => db.put("k", 1, odd),
    () => db.get("k", odd),
    () => db.delete("k", odd),
    () => db.increment("k", 1, odd),
    () => db.compareAndSet("k", { type: "absent" }, 1, odd),
    () => db.range(odd),
    () => db.scan(odd).next(),
    () => db.grantLease(odd),
    () => db.lock("l").acquire(odd),
    () => db.service("s", odd),
    () => db.listQueues(odd),
    () => db.topic("t").publish(1, odd),
    () => db.transaction((tx) => tx.put("k", 1, odd)),
    () => db.transaction((tx) => tx.enqueue("q", 1, odd)),
    () => db.use(shop, odd),
    () => db.use(shop).set(),
    () => db.use(shop).add(),
    () => db.use(shop).tell(),
    () => rows.watch(odd).next(),
    () => rows.cache(odd),
    () => rows.byA.range(odd),
    () => queue.enqueue(1, odd),
    () => queue.enqueue(1, { backoff: odd }),
    () => queue.configure(odd),
    () => queue.reschedule("j", odd),
    () => queue.redrive(odd),
    () => queue.list(odd),
  ];

  for (const call of calls)
    await expect
      .soft((async () => call())(), String(call))
      .rejects.toThrow("must be a plain object");
});

test("an instance of the application's own class can hold options", async () => {
  class Lifetime {
    readonly ttlMs = 5;
  }
  await using db = await testCluster();

  await db.put("k", 1, new Lifetime());

  expect(await db.get("k")).toMatchObject({ expiresInMs: 5 });
});

test("an AbortController as options ends a cron job", async () => {
  await using db = await testCluster();
  const controller = new AbortController();
  let runs = 0;
  const running = db.cron("tick", { everyMs: 1000 }, () => void (runs += 1), controller);
  await db.advance(2500);

  controller.abort();
  await db.advance(5000);

  expect(runs).toBeLessThan(4);
  await running;
});

test("an AbortController works as options with its signal", async () => {
  await using db = await testCluster();
  const controller = new AbortController();

  controller.abort();

  const queue = db.queue("q");
  const calls = [
    () => db.put("k", 1, controller),
    () => db.deletePrefix("k", controller),
    () => db.listLocks(controller),
    () => db.listQueues(controller),
    () => db.topic("t").publish(1, controller),
    () => queue.enqueue(1, controller),
    () => queue.send("j", "go", 1, controller),
    () => queue.redrive(controller),
    () => queue.deleteDeadLetters(controller),
    () => queue.list(controller),
  ];

  for (const call of calls)
    await expect.soft(call(), String(call)).rejects.toMatchObject({ code: "RAFT_ABORTED" });
});
