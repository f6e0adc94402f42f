/** A program without types can pass anything in the place of options. */

import { expect, test } from "vitest";
import { z } from "zod";
import { defineModule, table, workflow } from "../../../src/index.ts";
import { copyOfOptions } from "../../../src/raft/util/check-options.ts";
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

test("a scan reads its range once, when it is called, and also from a getter", async () => {
  await using db = await testCluster();
  for (const key of ["a/1", "b/1"]) await db.put(key, 1);
  const range = { prefix: "a/" };

  const scans = [db.scan(range), db.scan(Object.create({ prefix: "a/" }) as object)];
  range.prefix = "b/";

  for (const scan of scans) expect(await Array.fromAsync(scan, ({ key }) => key)).toEqual(["a/1"]);
});

test("a copy of options shares no date, list or group with them", () => {
  const given = { start: new Date(1), equal: [new Date(2)], backoff: { baseMs: 3 }, undo: String };

  const copy = copyOfOptions(given, {});
  for (const date of [given.start, ...given.equal]) date.setTime(0);
  given.backoff.baseMs = 0;

  expect(copy).toEqual({
    start: new Date(1),
    equal: [new Date(2)],
    backoff: { baseMs: 3 },
    undo: String,
  });
});

test("a transaction says that it needs a table, and not its name", async () => {
  await using db = await testCluster();

  await expect(db.transaction((tx) => tx.table("stock" as never).get("a"))).rejects.toMatchObject({
    code: "RAFT_INVALID_COMMAND",
  });
});

test("a row with a Buffer is refused if its schema could not read it again", async () => {
  const files = defineModule("files", {
    tables: {
      strict: table(z.object({ body: z.instanceof(Buffer) }) as never),
      plain: table(z.object({ body: z.instanceof(Uint8Array) })),
    },
  });
  await using db = await testCluster({ modules: [files] });
  const row = { body: Buffer.of(1) };

  await expect(db.table(files, "strict").put("a", row as never)).rejects.toThrow(
    /could not be read again.*accept a Uint8Array/s,
  );
  await db.table(files, "plain").put("a", row);
});

const inherited = <Options extends object>(options: Options) => Object.create(options) as Options;

test("jobs, schedules and transactions keep options that are inherited", async () => {
  await using db = await testCluster();
  const queue = db.queue("q");
  const later = (id: string) => inherited({ id, delayMs: 60_000 });
  const put = Object.assign(inherited({ ttlMs: 5000 }), {
    type: "put",
    key: "k",
    value: 1,
  } as const);
  void db.queue("parent").work(workflow((_, flow) => flow.child("c", queue, 1, later("child"))));
  void db.cron("tick", "0 3 * * *", () => undefined, inherited({ timeZone: "Asia/Tokyo" }));

  await queue.configure(inherited({ maxRunning: 3 }));
  await queue.enqueue(1, later("one"));
  await queue.enqueueMany([Object.assign(later("many"), { data: 1 })]);
  await db.transaction((tx) => tx.enqueue(queue, 1, later("tx")));
  await db.transaction({ then: [put] });
  await db.queue("parent").enqueue(1);
  await db.advance(100);

  for (const id of ["one", "many", "tx", "child"])
    expect.soft(await queue.get(id), id).toMatchObject({ state: "delayed" });
  expect.soft((await db.listQueues()).at(-1)).toHaveProperty("maxRunning", 3);
  expect.soft(await db.get("k")).toMatchObject({ expiresInMs: 4900 });
  expect.soft(await db.listSchedules()).toMatchObject([{ timeZone: "Asia/Tokyo" }]);
});
