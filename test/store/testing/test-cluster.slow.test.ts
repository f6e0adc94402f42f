/** `testCluster`, as the tests of a service use it. */

import { AsyncLocalStorage } from "node:async_hooks";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { setTimeout as realSleep } from "node:timers/promises";
import { afterEach, describe, expect, test, vi } from "vitest";
import { defineModule, defineQueue, table } from "../../../src/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { newBilling, oldBilling } from "../support/billing.ts";
import { MINUTE, HOUR, DAY, now } from "./test-cluster.support.ts";

const expiry = defineQueue<{ seat: string }>("expiry");
const seats = defineModule("seats", {
  tables: { holds: table<string>() },
  commands: {
    reserve({ holds, enqueue }, seat: string, user: string) {
      if (holds.has(seat)) throw new Error("taken");
      holds.set(seat, user);
      enqueue(expiry, { seat }, { delayMs: 10 * MINUTE });
    },
    expire: ({ holds }, seat: string) => holds.delete(seat),
    look: () => [Date.now(), new Date().getTime(), new Date(5).getTime(), Math.random()],
    spin() {
      for (;;);
    },
  },
  queries: { holder: ({ holds }, seat: string) => holds.get(seat) },
});

afterEach(() => void vi.useRealTimers());

describe.each(["real", "fake"])("a test cluster with %s timers", (timers) => {
  test("calls work before, during and after each of several crashes of the leader", async () => {
    if (timers === "fake") vi.useFakeTimers();
    await using db = await testCluster();
    const leaders = [(await db.waitForLeader()).id];

    for (let round = 0; round < 5; round += 1) {
      await Promise.all([db.increment("count"), db.killLeader(), db.increment("count")]);
      await db.increment("count");
      leaders.push((await db.waitForLeader()).id);
    }

    expect((await db.get("count")).value).toBe(15);
    expect(leaders.filter((id, at) => id === leaders[at - 1])).toEqual([]);
  });

  test("a reservation survives a crash of the leader, and its job ends it after ten minutes", async () => {
    if (timers === "fake") vi.useFakeTimers();
    await using db = await testCluster({ modules: [seats] });
    const shop = db.use(seats);
    void db.queue("expiry").work(() => shop.expire("A1"));

    await shop.reserve("A1", "ann");
    await db.killLeader();
    await expect(shop.reserve("A1", "bob")).rejects.toThrow("taken");
    await db.advance(10 * MINUTE);

    expect(await shop.holder("A1")).toBeUndefined();
  });

  test("commands see the time of the cluster and repeatable random numbers, and other code does not", async () => {
    if (timers === "fake") vi.useFakeTimers();
    const before = [Date, Math.random];
    await using db = await testCluster({ modules: [seats], now });
    await using other = await testCluster({ modules: [seats], now });

    await db.advance(DAY);
    const seen = await db.use(seats).look();

    const time = now.getTime() + DAY;
    expect(seen).toEqual([time, time, 5, (await other.use(seats).look())[3]]);
    expect((await db.use(seats).look())[3]).not.toBe(seen[3]);
    expect([Date, Math.random]).toStrictEqual(before);
  });

  test("a delayed job and a TTL are due after exactly their time", async () => {
    if (timers === "fake") vi.useFakeTimers();
    await using db = await testCluster({ now });
    void db.queue("mail").work((_, tx) => tx.put("sent", 1));
    await db.queue("mail").enqueue({}, { delayMs: 10 * MINUTE });
    await db.put("code", "1234", { ttlMs: 10 * MINUTE });
    const keys = async (): Promise<string[]> => (await db.range()).entries.map(({ key }) => key);

    await db.advance(MINUTE);
    await db.advance(9 * MINUTE - 1);
    expect(await keys()).toEqual(["code"]);
    await db.advance(1);

    expect(await keys()).toEqual(["sent"]);
    expect(db.now()).toBe(now.getTime() + 10 * MINUTE);
  });
});

test("advance runs delayed jobs, appointments, schedules and the jobs that they add at their times", async () => {
  await using db = await testCluster({ now });
  const seen: string[] = [];
  const note = (what: string): void => {
    seen.push(`${new Date(db.now()).toISOString().slice(8, 16)} ${what}`);
  };
  const queue = db.queue<string>("work");
  void queue.work(async ({ data }) => {
    note(data);
    if (data === "first") await queue.enqueue("second", { delayMs: 20 * HOUR });
  });
  void db.cron("report", "0 7 * * *", () => note("report"), { timeZone: "UTC" });
  await queue.enqueue("first", { delayMs: 5 * HOUR });
  await queue.enqueue("appointment", { at: new Date("2030-01-01T12:30Z") });

  await db.killLeader();
  await db.advance(2 * DAY);

  expect(seen).toEqual([
    "01T05:00 first",
    "01T07:00 report",
    "01T12:30 appointment",
    "02T01:00 second",
    "02T07:00 report",
  ]);
});

test("every client sees a change without time passing, whichever member it uses", async () => {
  await using db = await testCluster({ now });
  const changes = Array.from({ length: 9 }, async () => {
    for await (const event of db.connect().watch({ key: "a" }))
      if (event.changes.length > 0) return event.type;
    return "ended";
  });
  await db.advance(0);
  await db.killLeader();
  const before = db.now();

  await db.put("a", 1);

  expect(new Set(await Promise.all(changes))).toEqual(new Set(["changes"]));
  expect(db.now()).toBe(before);
});

test("transaction functions that conflict all end without time passing", async () => {
  await using db = await testCluster({ now });

  await Promise.all(
    Array.from({ length: 20 }, () =>
      db.connect().transaction(async (tx) => tx.put("n", Number((await tx.get("n")) ?? 0) + 1)),
    ),
  );

  expect((await db.get("n")).value).toBe(20);
  expect(db.now()).toBe(now.getTime());
});

test("a handler that waits for a real timer does not time out, and has ended when advance resolves", async () => {
  await using db = await testCluster({ handlerWaitMs: MINUTE });
  const queue = db.queue("slow");
  await queue.configure({ attemptTimeoutMs: 25 });
  void queue.work(async (job, tx) => {
    await realSleep(60);
    tx.put("attempt", job.attempt);
  });
  await queue.enqueue({}, { delayMs: MINUTE });

  await db.advance(DAY);

  expect((await db.get("attempt")).value).toBe(1);
});

test("a handler that hangs times out during advance, and its job becomes a dead letter", async () => {
  await using db = await testCluster({ handlerWaitMs: 0 });
  const queue = db.queue("stuck");
  await queue.configure({ attemptTimeoutMs: MINUTE, maxAttempts: 2 });
  void queue.work(() => new Promise(() => undefined));
  await queue.enqueue({});

  await db.advance(HOUR);

  expect((await db.queue("stuck").list({ state: "dead" })).jobs).toMatchObject([
    { attempts: 2, error: expect.stringContaining("longer than 60000 ms") },
  ]);
});

test("a wait for a lock times out during advance", async () => {
  await using db = await testCluster();
  await db.connect().lock("a").acquire();
  let code: unknown;
  db.lock("a")
    .acquire({ timeoutMs: MINUTE })
    .catch((error: { code: string }) => (code = error.code));

  await db.advance(MINUTE - 1000);
  expect(code).toBeUndefined();
  await db.advance(1000);

  expect(code).toBe("RAFT_TIMEOUT");
});

test("the lock and the job of an instance that crashes go to another one, and the attempt counts", async () => {
  await using db = await testCluster({ handlerWaitMs: MINUTE });
  const other = db.connect();
  const held = await other.lock("a").acquire();
  await db.queue("mail").enqueue({});
  await new Promise<void>((started) => {
    void other.queue("mail").work(() => new Promise(() => started()));
  });
  void db.queue("mail").work((job, tx) => tx.put("attempt", job.attempt));

  await other.crash();

  expect(held.signal.aborted).toBe(true);
  await db.lock("a").acquire();
  await db.advance(MINUTE);
  expect((await db.get("attempt")).value).toBe(2);
  await expect(other.get("a")).rejects.toMatchObject({ code: "RAFT_STOPPED" });
});

test("closing a test cluster ends its workers and a running advance, and later controls reject", async () => {
  const db = await testCluster({ handlerWaitMs: MINUTE });
  await db.queue("a").enqueue({});
  const started = vi.fn<() => Promise<void>>(() => new Promise(() => undefined));
  const working = db.connect().queue("a").work(started);
  const advancing = db.advance(DAY);
  await vi.waitUntil(() => started.mock.calls.length > 0, { interval: 1 });

  await db.close();

  await Promise.all([working, advancing, db.close()]);
  await expect(db.advance(1)).rejects.toMatchObject({ code: "RAFT_STOPPED" });
  await expect(db.killLeader()).rejects.toMatchObject({ code: "RAFT_STOPPED" });
});

test("a test cluster works if node:test has faked the timers before the import, and an open one lets the process end", async () => {
  const program = `
    (await import("node:test")).mock.timers.enable();
    const db = await (await import("quorate/testing")).testCluster();
    void db.queue("mail").work(() => console.log("sent"));
    await db.queue("mail").enqueue({}, { delayMs: 1000 });
    await db.advance(1000);`;

  const run = promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);

  expect((await run).stdout).toBe("sent\n");
});

test("a command that loops forever is rejected, and Date and Math.random are restored", async () => {
  const before = [Date, Math.random];
  await using db = await testCluster({ modules: [seats], commandTimeoutMs: 100 });

  await expect(db.use(seats).spin()).rejects.toThrow("seats.spin was interrupted");

  expect([Date, Math.random]).toStrictEqual(before);
});

test("a command that gets no processor time succeeds, with the same random numbers", async () => {
  const dice = defineModule("dice", {
    commands: {
      roll(_, stallMs: number) {
        const number = Math.random();
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, stallMs);
        return number;
      },
    },
  });
  const rolls = async (stallMs: number) => {
    await using db = await testCluster({ modules: [dice] });
    return await Promise.all([0, stallMs, 0].map((ms) => db.use(dice).roll(ms)));
  };

  expect(await rolls(300)).toEqual(await rolls(0));
});

test("a command that computes too long fails, although a stall has given it more real time", async () => {
  let runs = 0;
  const slow = defineModule("slow", {
    commands: {
      compute() {
        // The first three runs hardly run until they are interrupted.
        if ((runs += 1) <= 3) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
        for (const start = process.cpuUsage(); process.cpuUsage(start).user < 120_000;)
          "x".repeat(9999).split("");
      },
    },
  });
  await using db = await testCluster({ modules: [slow], commandTimeoutMs: 10 });

  await expect(db.use(slow).compute()).rejects.toMatchObject({ code: "RAFT_COMMAND_FAILED" });
});

test("invalid options and times are refused", async () => {
  const invalid = { code: "RAFT_INVALID_OPTION" };
  await expect(testCluster({ now: new Date(NaN) })).rejects.toMatchObject(invalid);
  await using db = await testCluster();
  for (const ms of [-1, 0.5, NaN, Infinity])
    await expect(db.advance(ms)).rejects.toMatchObject(invalid);
  await expect(db.grantLease({ ttlMs: 1 })).rejects.toMatchObject(invalid);
});

test("deploy runs two versions side by side, and calls take no time", async () => {
  const [old, next] = [oldBilling(1), newBilling(2)];
  await using db = await testCluster({ modules: [old] });
  const { add, total } = db.use(old);
  const seen = [];

  for (const [module, members] of [
    [next, 1],
    [old, 1],
    [next, 2],
    [next, 3],
  ] as const) {
    await db.deploy([module], { members });
    await add(100);
    await db.killLeader();
    await add(100);
    await db.advance(60_000);
    seen.push(await total());
  }

  expect(seen.map(({ code }) => code)).toEqual(["old", "old", "new", "new"]);
  expect(seen.at(-1)?.total).toBe(800);
  await expect(db.deploy([old, next])).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
  await db.deploy([old]);
  expect(await db.use(old).total()).toMatchObject({ code: "old" });
});

test("time stands still again after a rollout in stages", async () => {
  const next = newBilling(2);
  await using db = await testCluster({ modules: [oldBilling(1)] });
  for (const members of [1, 2, 3]) await db.deploy([next], { members });
  const before = db.now();

  const increment = () =>
    db.transaction(async (tx) => tx.put("n", Number((await tx.get("n")) ?? 0) + 1));
  await Promise.all(Array.from({ length: 20 }, increment));

  expect(db.now()).toEqual(before);
});

test("commands and queries in a test cluster see no caller's context", async () => {
  const tenant = new AsyncLocalStorage<string>();
  const look = () => tenant.getStore() ?? "none";
  const module = defineModule("tenants", {
    tables: { rows: table<number>() },
    commands: { write: look },
    queries: { now: look, later: ({ rows }) => rows.range().then(look) },
  });
  await using db = await tenant.run("first", () => testCluster({ modules: [module] }));
  const calls = db.use(module);

  const seen = await tenant.run("ann", () =>
    Promise.all([calls.write(), calls.now(), calls.later()]),
  );

  expect(seen).toEqual(["none", "none", "none"]);
});

test("a query sees no context if a request has loaded the library", async () => {
  const script = `
    const tenant = new (require("node:async_hooks").AsyncLocalStorage)();
    tenant.run("ann", async () => {
      const [{ defineModule }, { testCluster }] = [require("quorate"), require("quorate/testing")];
      const module = defineModule("tenants", { queries: { look: () => tenant.getStore() ?? "none" } });
      const db = await testCluster({ modules: [module] });
      console.log(await db.use(module).look(), tenant.getStore());
      await db.close();
    });`;

  const { stdout } = await promisify(execFile)(process.execPath, [
    "--input-type=commonjs",
    "-e",
    script,
  ]);

  expect(stdout).toBe("none ann\n");
});

test("a test cluster fails a query that depends on more than its arguments and tables", async () => {
  let runs = 0;
  const module = defineModule("moody", {
    tables: { rows: table<number>() },
    queries: {
      counter: () => (runs += 1),
      later: ({ rows }) => rows.range().then(() => (runs += 1)),
      random: () => Math.random(),
      today: () => new Date().toDateString(),
      expiring() {
        if (Date.now() > now.getTime() + DAY) throw new Error("expired");
      },
    },
  });
  await using db = await testCluster({ modules: [module], now });

  for (const [name, query] of Object.entries(db.use(module)))
    await expect(query()).rejects.toMatchObject({
      code: "RAFT_QUERY_FAILED",
      message: expect.stringContaining(`moody.${name} gave two answers`),
    });
});
