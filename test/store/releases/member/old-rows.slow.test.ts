/** Tests writes of the rows that a running migration has not reached. */

import { describe, expect, test } from "vitest";
import { defineModule, table } from "../../../../src/index.ts";
import type { Client, JobHandler, Module, PlainValue } from "../../../../src/index.ts";
import { partsOf } from "../../../../src/store/client/client.ts";
import { NearbyQueries } from "../../../../src/store/modules/client/nearby-queries.ts";
import { KeptIndexes } from "../../../../src/store/releases/member/kept-indexes.ts";
import { StoreMachine } from "../../../../src/store/member/state-machine.ts";
import {
  indexesOf,
  type TableDefinition,
} from "../../../../src/store/modules/protocol/define-module.ts";
import { identityOf } from "../../../../src/store/modules/protocol/indexes.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { start } from "../../support/rollouts.ts";

const KEY = "shop/rows/z";

/** Returns a cluster whose pass is far from `KEY`. */
async function migrating(next: Module, valueOf: (key: string) => PlainValue) {
  const world = await start([defineModule("shop", { tables: { rows: table() } })], {
    indexRows: 2,
  });
  const { db, done, deploy, clock } = world;
  const keys = [...Array.from({ length: 600 }, (_, at) => `${at}`), "y", "z"];
  await done(Promise.all(keys.map((key) => db.put(`shop/rows/${key}`, valueOf(key)))));
  for (const id of ["n2", "n3"]) await deploy(id, [next]);
  while ((await done(db.listMigrations())).length === 0) await clock.advance(200);
  const outcome = async () => [
    (await done(db.get(KEY))).value,
    (await done(db.listMigrations()))[0]?.state,
  ];
  return { ...world, outcome };
}

async function runOnce(db: Client, handler: JobHandler): Promise<unknown> {
  const queue = db.queue("q");
  void queue.work(handler);
  return queue.result((await queue.enqueue(0, { maxAttempts: 1 })).id);
}

const scaled = defineModule("shop", {
  tables: {
    rows: table<number | string>().migrate("m", (row: number | string) =>
      row === "a" ? "A" : 60 * Number(row),
    ),
  },
});

test.each<[string, PlainValue, (db: Client) => Promise<unknown>, PlainValue]>([
  ["increment", 10, (db) => db.increment(KEY, 30), 630],
  ["append", "a", (db) => db.append(KEY, "b"), "Ab"],
  ["compareAndSet", 10, (db) => db.compareAndSet(KEY, { type: "value", value: 10 }, 40), 600],
  [
    "a transaction",
    10,
    (db) => db.transaction(async (tx) => tx.put(KEY, Number(await tx.get(KEY)) + 30)),
    630,
  ],
  ["a job", 10, (db) => runOnce(db, (_, tx) => tx.increment(KEY, 30)), 630],
])("%s builds on the migrated value", async (_, before, write, after) => {
  const { db, done, outcome } = await migrating(scaled, () => before);

  await done(write(db));

  expect(await outcome()).toEqual([after, "running"]);
});

const renamed = defineModule("shop", {
  tables: {
    rows: table<{ mail: string; visits: number }>()
      .migrate("m", ({ email }: { email: string }) => ({ mail: email, visits: 0 }))
      .unique("byMail", "mail"),
  },
  commands: {
    visit({ rows }) {
      for (const key of ["y", "z"]) rows.set(key, { mail: key, visits: 1 });
    },
  },
});

test.each<[string, (db: Client) => Promise<unknown>]>([
  ["put", (db) => db.table(renamed, "rows").put("z", { mail: "z", visits: 1 })],
  ["the command of a job", (db) => runOnce(db, (_, tx) => tx.use(renamed).visit())],
])("%s can keep a renamed unique value, while new values wait", async (_, write) => {
  const { db, done, failure, outcome } = await migrating(renamed, (email) => ({ email }));

  await done(write(db));

  const stealing = db
    .table(renamed, "rows")
    .put("z", { mail: "99", visits: 0 }, { timeoutMs: 500 });
  expect(await failure(stealing)).toMatchObject({ code: "RAFT_NOT_READY" });
  expect(await outcome()).toEqual([{ mail: "z", visits: 1 }, "running"]);
});

test("the steps of a migration do not wait for heartbeats", async () => {
  const { clock, outcome } = await migrating(scaled, () => 1);

  // The 300 steps would need 15 seconds of heartbeats.
  await clock.advance(5000);

  expect(await outcome()).toEqual([60, "done"]);
});

test("a canary warns beforehand of an index that its migration will make wait", async () => {
  const { cluster, db, done, deploy } = await start([
    defineModule("shop", { tables: { rows: table() } }),
  ]);
  await done(db.put(KEY, { email: "z" }));

  await deploy("n3", [renamed]);
  await done(cluster.node("n3").ready());

  expect(await done(db.listMigrations())).toEqual([]);
  expect(cluster.log.join()).toContain("byMail of shop.rows, so its reads and new values wait");
});

const shopOf = <Rows extends TableDefinition>(rows: Rows) =>
  defineModule("shop", { tables: { rows } });

test("an index that the new release lacks also waits for the pass", async () => {
  const plain = table<{ size: number }>();
  const scaledRows = plain.migrate("m", ({ size }: { size: number }) => ({ size: 10 * size }));
  const old = shopOf(plain.count("perSize", "size"));
  const { db, done, failure, deploy, clock } = await start([old], { indexRows: 2 });
  const keys = Array.from({ length: 600 }, (_, at) => `shop/rows/${at}`);
  await done(Promise.all(keys.map((key) => db.put(key, { size: 1 }))));
  const { perSize } = db.table(shopOf(scaledRows.count("perSize", "size")), "rows");

  await deploy("n2", [shopOf(scaledRows)]);
  // Only the old release has the index, and its last instances stop here.
  await Promise.all([deploy("n3", [shopOf(scaledRows)]), deploy("n1", [shopOf(scaledRows)])]);
  while ((await done(db.listMigrations())).length === 0) await clock.advance(20);

  expect(await failure(perSize.get(10, { timeoutMs: 100 }))).toMatchObject({
    code: "RAFT_NOT_READY",
  });
  expect(await done(perSize.get(10, { timeoutMs: 10_000 }))).toBe(600);
});

test("the index of a withdrawn canary gives its code no answer", async () => {
  const plain = table<{ size: number }>();
  const rows = plain
    .migrate("m", ({ size }: { size: number }) => ({ size: 10 * size }))
    .count("perSize", "size");
  const old = defineModule("shop", { tables: { rows: plain } });
  const canary = defineModule("shop", { tables: { rows } });
  const { db, done, failure, deploy, clock } = await start([old]);
  await done(db.put("shop/rows/a", { size: 1 }));
  await deploy("n2", [canary]);
  while ((await done(db.listIndexes())).length === 0) await clock.advance(20);

  await deploy("n2", [old]);
  await clock.advance(1000);

  const { perSize } = db.table(canary, "rows");
  expect(await failure(perSize.get(10, { timeoutMs: 100 }))).toMatchObject({
    code: "RAFT_VERSION_MISMATCH",
  });
});

describe("an index answers no code that sees other values in it", () => {
  type Item = { size: number; color: string };
  const plain = table<Item>().count("perSize", "size").count("perColor", "color");
  const shopWith = (rows: typeof plain) =>
    defineModule("shop", {
      tables: { rows },
      queries: {
        perSize: (all, size: number) => all.rows.perSize.get(size),
        perColor: (all, color: string) => all.rows.perColor.get(color),
      },
    });
  const old = shopWith(plain);
  // The migration changes no entry of a row with the size 0.
  const next = shopWith(plain.migrate("m", (row: Item) => ({ ...row, size: 10 * row.size })));
  const BRIEF = { timeoutMs: 500 };
  const VERSION_MISMATCH = { code: "RAFT_VERSION_MISMATCH", outcome: "rejected" };

  /** Returns a cluster with one row, in which only n2 has the migration, and a client like that of `embed` on n2. */
  async function withCanary(size: number, node = {}) {
    const world = await start([old], { node });
    await world.done(world.db.put("shop/rows/a", { size, color: "red" }));
    await world.deploy("n2", [next]);
    await world.lead("n1");
    const own = world.connect("n1");
    await world.done(own.get("a"));
    partsOf(own).leases.calls.modules = new NearbyQueries(partsOf(own).calls, "n2:1");
    return { ...world, own, rows: own.table(next, "rows") };
  }

  test("new code waits for its migration, unless its member knows that the entries stay", async () => {
    const { own, rows, done, failure } = await withCanary(1);

    expect(await failure(rows.perSize.get(10, BRIEF))).toMatchObject(VERSION_MISMATCH);
    expect(await failure(own.use(next, BRIEF).perSize(10))).toMatchObject({
      code: "RAFT_NOT_READY",
    });
    expect(await done(rows.perColor.get("red", BRIEF))).toBe(1);
    expect(await done(own.use(next, BRIEF).perColor("red"))).toBe(1);
  });

  test("new code begins to wait when old code writes a row whose entry would change", async () => {
    const { db, rows, done, failure } = await withCanary(0);
    expect(await done(rows.perSize.get(0, BRIEF))).toBe(1);

    await done(db.table(old, "rows").put("b", { size: 1, color: "red" }));

    expect(await failure(rows.perSize.get(10, BRIEF))).toMatchObject(VERSION_MISMATCH);
  });

  test.each(["linearizable", "lease", "local"] as const)(
    "a canary reads an unchanged index without a pause, with the consistency %s",
    async (consistency) => {
      const { cluster, rows, done, failure } = await withCanary(1);
      await done(cluster.node("n2").ready());

      expect(await done(rows.perColor.get("red", { consistency, timeoutMs: 40 }))).toBe(1);
      expect(await failure(rows.perSize.get(10, { consistency, ...BRIEF }))).toMatchObject(
        VERSION_MISMATCH,
      );
    },
  );

  test("a local read of an index stays with the leader once the migration has begun", async () => {
    const { rows, done, deploy, lead, lost } = await withCanary(1);
    await deploy("n3", [next]);
    await done(rows.perSize.get(10));
    await lead("n3");

    lost.add("n2");
    await done(rows.put("b", { size: 10, color: "red" }));

    expect(await done(rows.perColor.get("red", { consistency: "local" }))).toBe(2);
  });

  test.each(["ready", "starting"])(
    "a %s canary tries its migration again on the rows of a snapshot",
    async (state) => {
      const snapshot = { everyEntries: 20, keepEntries: 2 };
      const { cluster, clock, db, own, rows, done, failure, lost } = await withCanary(0, {
        snapshot,
      });
      expect(await done(rows.perSize.get(0))).toBe(1);
      if (state === "ready") await done(cluster.node("n2").ready());
      lost.add("n2");
      await clock.advance(20_000);
      await done(db.table(old, "rows").put("b", { size: 1, color: "red" }));
      for (let at = 0; at < 60; at += 1) {
        await done(db.put("other", at));
        await clock.advance(100);
      }
      const { lastIncluded } = cluster.server("n1").node.state.snapshot;
      const { lastApplied } = cluster.server("n2").node.state;
      expect(lastIncluded.index).toBeGreaterThan(lastApplied + snapshot.everyEntries);

      lost.clear();
      await clock.advance(10_000);

      // A ready canary repeats its dry run at once, and a starting one at the first read.
      expect(await done(rows.perColor.get("red", state === "ready" ? BRIEF : {}))).toBe(2);
      expect(await done(own.use(next, BRIEF).perColor("red"))).toBe(2);
      expect(await failure(rows.perSize.get(10, BRIEF))).toMatchObject(VERSION_MISMATCH);
      expect((await done(db.listReleases()))[1]?.instances).toMatchObject([{ state: "ready" }]);
    },
  );

  test("a member asks for a new dry run if too many changes wait for their trial", async () => {
    const clock = new ManualClock();
    const releases = new StoreMachine().releases;
    let repeats = 0;
    const kept = new KeptIndexes([next], releases, clock, () => (repeats += 1));
    const indexes = indexesOf(next);
    kept.onDryRun().kept = indexes.map(identityOf);

    const change = { type: "put", key: KEY, value: 1, index: 1 } as const;
    kept.record(Array.from({ length: 50_001 }, () => change));
    await clock.advance(1);

    expect([repeats, indexes.some((each) => kept.has(each))]).toEqual([1, false]);
  });

  test("old code gets an error after the migration, and new code gets its answer", async () => {
    const { db, rows, done, failure, deploy } = await withCanary(1);

    await deploy("n3", [next]);

    expect(await done(rows.perSize.get(10))).toBe(1);
    expect(await failure(db.table(old, "rows").perSize.get(1, BRIEF))).toMatchObject(
      VERSION_MISMATCH,
    );
  });
});
