/** `simulate` with the modules of a service: it finds a user's mistake, and passes the correct version. */

import assert from "node:assert/strict";
import { expect, expectTypeOf, test } from "vitest";
import { simulate, SimulationError } from "../../../sim/user-code/index.ts";
import type { SimulateStoreOptions, StoreSeen } from "../../../sim/user-code/index.ts";
import { defineModule, defineQueue, table, type Job } from "../../../src/index.ts";
import { newBilling, oldBilling } from "../../store/support/billing.ts";

const SHORT = { members: 3, durationMs: 1000, callsPerSecond: 50, shrinkRuns: 0, seed: 1 };

const expiry = defineQueue<{ ticket: string }>("expiry");

const shop = defineModule("shop", {
  tables: { tickets: table<{ at: number; date: string }>(), counts: table<number>() },
  commands: {
    add({ tickets, counts }) {
      const ticket = String(Math.random());
      tickets.set(ticket, { at: Date.now(), date: new Date().toISOString() });
      counts.set("sold", (counts.get("sold") ?? 0) + 1);
    },
    buy({ tickets, counts, enqueue }) {
      const sold = counts.get("sold") ?? 0;
      if (sold >= 3) return false;
      const ticket = String(Math.random());
      tickets.set(ticket, { at: Date.now(), date: new Date().toISOString() });
      counts.set("sold", sold + 1);
      enqueue(expiry, { ticket }, { delayMs: 100 });
      return true;
    },
    expire({ tickets, counts }, ticket: string) {
      if (!tickets.has(ticket)) return;
      tickets.delete(ticket);
      counts.set("sold", (counts.get("sold") ?? 0) - 1);
    },
    fail() {
      throw new RangeError("a mistake");
    },
  },
  queries: { sold: ({ counts }) => counts.get("sold") ?? 0 },
});

function invariant({ tables }: StoreSeen): void {
  const { tickets, counts } = tables(shop);
  assert.equal(tickets.size, counts.get("sold") ?? 0);
  assert.ok(tickets.size <= 3, "more tickets than seats");
}

async function violationOf(options: SimulateStoreOptions): Promise<SimulationError> {
  const found: unknown = await simulate({ ...SHORT, modules: [shop], ...options }).catch(
    (error: unknown) => error,
  );
  if (found instanceof SimulationError) return found;
  throw new Error(`expected a violation, got ${JSON.stringify(found)}`);
}

test("commands, invariants and dead letters of a simulation have dates", async () => {
  const diary = defineModule("diary", {
    tables: { days: table<Date>() },
    commands: {
      note({ days, enqueue }, at: Date) {
        days.set(String(at instanceof Date), new Date());
        enqueue("late", at);
      },
    },
  });
  let seen: unknown;

  await simulate({
    ...SHORT,
    runs: 1,
    modules: [diary],
    jobs: { late: (job) => job.deadLetter("late") },
    workload: ({ db }) => db.use(diary).note(new Date(5)),
    atEnd({ tables, deadLetters }) {
      seen = [tables(diary).days.get("true") instanceof Date, deadLetters[0]?.data];
    },
  });

  expect(seen).toEqual([true, new Date(5)]);
});

test("a module with a unique index and a count keeps both under faults", async () => {
  const users = table<{ name: number }>().unique("byName", "name").count("total");
  const club = defineModule("club", {
    tables: { users },
    commands: {
      join(tables, name: number) {
        if (tables.users.total.get() < 3) tables.users.set(String(Math.random()), { name });
      },
    },
  });
  let names: number[] = [];

  await simulate({
    ...SHORT,
    runs: 1,
    modules: [club],
    async workload({ db }) {
      const name = Math.floor(4 * Math.random());
      await db
        .use(club)
        .join(name)
        .catch((error: { statusCode?: number }) => {
          if (error.statusCode !== 409) throw error;
        });
    },
    atEnd({ tables }) {
      names = [...tables(club).users.values()].map(({ name }) => name);
    },
  });

  expect([names.length, new Set(names).size]).toEqual([3, 3]);
});

test("a check in a query before a write in a command is found, and the error shows the calls and how to replay them", async () => {
  const error = await violationOf({
    runs: 5,
    invariant,
    async workload({ db }) {
      if ((await db.use(shop).sold()) < 3) await db.use(shop).add();
    },
  });

  expect(error.property).toBe("invariant");
  expect(error.message).toContain("more tickets than seats");
  expect(error.message).toContain(`replay: simulate({ ..., seed: ${error.seed} })`);
  expect(error.story).toMatch(/shop\.sold\(\) returns \d[^]*calls shop\.add\(\)/);
});

test("the same check inside the command passes, with a handler that calls a command", async () => {
  const left: number[] = [];

  const { answered } = await simulate({
    ...SHORT,
    modules: [shop],
    invariant,
    workload: ({ db }) => db.use(shop).buy(),
    jobs: {
      expiry: ({ data }: Job<{ ticket: string }>, _, { db }) => db.use(shop).expire(data.ticket),
    },
    atEnd({ tables }) {
      expectTypeOf(tables(shop).counts).toEqualTypeOf<ReadonlyMap<string, number>>();
      left.push(tables(shop).tickets.size);
    },
  });

  expect(answered).toBeGreaterThan(10);
  expect(left).toEqual([0, 0]);
});

test("the dates and random numbers of commands depend only on the seed", async () => {
  const { random } = Math;
  const ends: string[] = [];

  await simulate({
    ...SHORT,
    members: 1,
    durationMs: 200,
    runs: 2,
    modules: [shop],
    workload: ({ db }) => db.use(shop).add(),
    atEnd: ({ tables }) => ends.push(JSON.stringify([...tables(shop).tickets])),
  });

  // The first seed runs twice.
  const [first, again, second] = ends;
  expect(first).toContain('"date":"2030-');
  expect(again).toBe(first);
  expect(second?.slice(0, 15)).not.toBe(first?.slice(0, 15));
  expect(Math.random).toBe(random);
});

test("an error of a command that the workload does not catch is a violation", async () => {
  const error = await violationOf({ workload: ({ db }) => db.use(shop).fail() });

  expect(error.property).toBe("workload");
  expect(error.cause).toMatchObject({ name: "RangeError", message: "a mistake" });
});

test("the story of a violation shows the command that causes it, although that call has not returned", async () => {
  const error = await violationOf({
    members: 1,
    profile: "calm",
    invariant: ({ tables }) => assert.equal(tables(shop).tickets.size, 0),
    workload: async ({ db }) =>
      db
        .use(shop)
        .sold()
        .then(() => db.use(shop).add()),
  });

  expect(error.story).toContain("calls shop.add()");
});

test("an invariant that returns a promise is a violation, because its error would be lost", async () => {
  const error = await violationOf({
    invariant: (): unknown => Promise.resolve(),
    workload: () => undefined,
  });

  expect(error.message).toContain("it must be synchronous");
});

function deploymentOf(version?: number): SimulateStoreOptions {
  let highest = 0;
  return {
    ...SHORT,
    durationMs: 4000,
    runs: 20,
    modules: [oldBilling()],
    deploy: [newBilling(version)],
    workload: ({ db }) => db.use(oldBilling()).add(1),
    invariant({ keys }) {
      const stored = keys.get("billing/totals/all") as number | { cents: number } | undefined;
      const total = typeof stored === "object" ? stored.cents : (stored ?? 0);
      assert.ok(total === 0 || total >= highest, "the total has fallen");
      highest = total;
    },
  };
}

test("simulate with rollBack finds old code that misreads the values of new code", async () => {
  const { message } = await violationOf({ ...deploymentOf(2), rollBack: true });

  expect(message).toContain("the total has fallen");
});

test("simulate with deploy finds a deployment that loses writes, and passes it with a version", async () => {
  const { message, seed } = await violationOf(deploymentOf());

  expect(message).toContain("the total has fallen");
  await simulate({ ...deploymentOf(1), seed, runs: 2 });
});

test("a query that reads the clock is found, even if the workload ignores errors", async () => {
  const dated = defineModule("dated", { queries: { today: () => new Date().toDateString() } });

  const running = simulate({
    ...SHORT,
    modules: [dated],
    workload: ({ db }) => db.use(dated).today().catch(String),
  });

  await expect(running).rejects.toMatchObject({
    property: "read",
    message: expect.stringContaining("dated.today gave two answers"),
  });
});
