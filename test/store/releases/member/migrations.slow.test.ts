/** Tests migrations. The simulator adds crashes and races. */

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { defineModule, table } from "../../../../src/index.ts";
import { partsOf } from "../../../../src/store/client/client.ts";
import { releaseOf } from "../../../../src/store/releases/protocol.ts";
import { inspectRow } from "../../../../src/store/modules/protocol/rows.ts";
import { EXPORT_FORMAT } from "../../../../src/tools/admin/lines.ts";
import { toStored } from "../../../../src/store/protocol/values.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";
import { exportBackup, importFile } from "../../../../src/tools/admin/index.ts";
import { temporaryFolder } from "../../../tools/cli/support.ts";

type Account = { user: string; amount: number };

const VERSION_MISMATCH = { code: "RAFT_VERSION_MISMATCH", outcome: "rejected" };
const BRIEF = { timeoutMs: 200 };

function bankWith(...all: readonly ((row: Account) => Account)[]) {
  let declared = table<Account>().index("byAmount", "amount").unique("byUser", "user");
  for (const [at, run] of all.entries()) declared = declared.migrate(`m${at}`, run);
  return defineModule("bank", {
    tables: { accounts: declared },
    commands: { read: ({ accounts }, key: string) => accounts.get(key)?.amount },
  });
}

function toCents(row: Account): Account {
  if (row.amount < 0) throw new Error("a debt");
  return { ...row, amount: 100 * row.amount };
}

const upper = (row: Account) => ({ ...row, user: row.user.toUpperCase() });

const [old, next] = [bankWith(), bankWith(toCents)];

async function start(bank = old) {
  const db = await testCluster({ modules: [bank] });
  onTestFinished(() => db.close());
  const [before, after] = [db.table(old, "accounts"), db.table(next, "accounts")];
  const amounts = async () =>
    (await db.range({ prefix: "bank/" })).entries.map(({ value }) => (value as Account).amount);
  await db.table(bank, "accounts").put("ann", { user: "ann", amount: 1 });
  /** Goes on with a rollout although rows fail that were written next to its canary. */
  const force = async (code: typeof old): Promise<void> => {
    await expect(db.deploy([code])).rejects.toThrow("fails the migration");
    await partsOf(db).leases.calls.call({
      type: "steer-release",
      action: "accept",
      id: releaseOf([code]).id,
    });
    for (let step = 0; step < 10; step += 1) await db.advance(1);
    await db.deploy([code]);
  };
  return { db, before, after, amounts, force };
}

test("each row passes each migration once, and keeps its lifetime, its lease and its indexes", async () => {
  const { db, before, amounts } = await start();
  const lease = await db.grantLease();
  await before.put("bob", { user: "bob", amount: 2 }, { ttlMs: 60_000 });
  await before.put("cy", { user: "cy", amount: 3 }, { lease });
  const last = bankWith(toCents, (row) => ({ ...row, amount: row.amount + 1 }));

  await db.deploy([last]);
  await db.waitForRelease();

  expect(await amounts()).toEqual([101, 201, 301]);
  const done = {
    module: "bank",
    table: "accounts",
    state: "done",
    rows: 3,
    failedRows: 0,
    failures: [],
  };
  expect(await db.listMigrations()).toEqual(["m0", "m1"].map((name) => ({ ...done, name })));
  const { entries } = await db.table(last, "accounts").byAmount.range({ equal: [201] });
  expect(entries).toEqual([{ key: "bob", value: { user: "bob", amount: 201 } }]);
  await lease.release();
  await db.advance(60_000);
  expect(await amounts()).toEqual([101]);
});

test("an index follows a migration that changes the entry of only one row", async () => {
  const { db, before } = await start();
  await before.put("bob", { user: "bob", amount: 2 });
  await before.put("cy", { user: "cy", amount: 3 });
  const last = bankWith((row) => ({ ...row, amount: row.user === "bob" ? 9 : row.amount }));

  await db.deploy([last]);
  await db.waitForRelease();

  const { entries } = await db.table(last, "accounts").byAmount.range();
  expect(entries.map(({ key }) => key)).toEqual(["ann", "cy", "bob"]);
});

test("new code reads before and after a migration, and only code with the begun migrations writes", async () => {
  const { db, before, after, amounts } = await start();
  const row = { user: "bob", amount: 5 };
  const readsOf = (accounts: typeof before) => [
    async () => (await accounts.get("ann")).value,
    async () => (await accounts.range()).entries[0]?.value,
    async () => (await accounts.cache()).get("ann"),
    async () =>
      (await accounts.compareAndSet("ann", { type: "absent" }, undefined)).previous?.value,
    () => db.transaction((tx) => tx.table(accounts).get("ann")),
  ];
  const writesOf = (accounts: typeof before) => [
    () => accounts.put("bob", row, BRIEF),
    () => accounts.compareAndSet("bob", { type: "absent" }, row, BRIEF),
    () => db.transaction((tx) => tx.table(accounts).put("bob", row), BRIEF),
  ];
  const [cache, watch] = [await before.cache(), before.watch()];
  await watch.next();

  await db.deploy([next], { members: 1 });
  for (const read of readsOf(after)) expect((await read())?.amount).toBe(100);
  for (const write of writesOf(after))
    await expect(write()).rejects.toMatchObject(VERSION_MISMATCH);
  // This client asks the leader, which cannot know whether the migration changes the index.
  await expect(after.byUser.get("ann", BRIEF)).rejects.toMatchObject(VERSION_MISMATCH);
  expect(await amounts()).toEqual([1]);

  await db.deploy([next]);
  for (const read of readsOf(after)) expect((await read())?.amount).toBe(100);
  expect((await after.byUser.get("ann"))?.value.amount).toBe(100);
  await expect(before.byUser.get("ann", BRIEF)).rejects.toMatchObject(VERSION_MISMATCH);
  for (const call of [...readsOf(before), ...writesOf(before), () => watch.next()])
    await expect(call()).rejects.toMatchObject(VERSION_MISMATCH);
  expect(() => cache.get("ann")).toThrow('has passed the migration "m0", which this code lacks');
  await before.delete("ann", { previous: true });
  expect(await amounts()).toEqual([]);
});

test("a put without options names its migration, too", async () => {
  const { before } = await start(next);

  await expect(before.put("bob", { user: "bob", amount: 5 })).rejects.toMatchObject(
    VERSION_MISMATCH,
  );
});

test("compareAndSet compares the migrated value of an old row", async () => {
  const { after } = await start();
  const remove = async (amount: number) =>
    (await after.compareAndSet("ann", { type: "value", value: { user: "ann", amount } }, undefined))
      .status;

  expect([await remove(1), await remove(100)]).toEqual(["mismatch", "ok"]);
});

test("transactions that take turns do not migrate each other's writes", async () => {
  const { db, after, amounts } = await start(next);
  const add = (_: unknown, at: number) =>
    db.transaction(async (tx) => {
      const row = { user: "ann", amount: 1 + ((await tx.table(after).get("ann"))?.amount ?? 0) };
      if (at % 2 === 0) tx.table(after).put("ann", row);
      else tx.put("bank/accounts/ann", row);
    });

  await Promise.all(Array.from({ length: 8 }, add));

  expect(await amounts()).toEqual([9]);
});

test("failed rows stay and are listed, until they are deleted or a leader has a corrected function", async () => {
  const { db, before, after, amounts, force } = await start();
  const debtors = Array.from({ length: 22 }, (_, at) => `a${10 + at}`);
  await db.deploy([next], { members: 1 });
  await Promise.all(debtors.map((user) => before.put(user, { user, amount: -1 })));

  await force(next);
  expect(await db.listMigrations()).toMatchObject([{ state: "done", rows: 1, failedRows: 22 }]);
  await expect(db.increment("bank/accounts/a10", 1, BRIEF)).rejects.toThrow("overwrite or delete");
  await expect(after.get("a10")).rejects.toMatchObject(VERSION_MISMATCH);
  await expect(db.use(next).read("a10")).rejects.toMatchObject(VERSION_MISMATCH);

  await Promise.all(debtors.slice(0, 21).map((user) => after.delete(user)));
  await db.advance(10);
  const failures = [{ key: "a31", message: 'fails the migration "m0" (a debt)' }];
  expect(await db.listMigrations()).toMatchObject([{ failedRows: 1, failures }]);
  expect(await amounts()).toEqual([-1, 100]);

  await db.deploy([bankWith((row) => ({ ...row, amount: 100 * row.amount }))]);
  expect(await db.listMigrations()).toMatchObject([{ rows: 2, failedRows: 0 }]);
  expect(await amounts()).toEqual([-100, 100]);
});

test("a unique field can be renamed, and its new index is complete after the pass", async () => {
  const { db } = await start();
  const accounts = table<{ name: string }>()
    .migrate("rename", ({ user }: Account) => ({ name: user }))
    .unique("byName", "name");
  const bank = defineModule("bank", { tables: { accounts } });

  await db.deploy([bank]);

  const renamed = db.table(bank, "accounts");
  expect((await renamed.byName.get("ann"))?.key).toBe("ann");
  await expect(renamed.put("bob", { name: "ann" })).rejects.toMatchObject({ statusCode: 409 });
});

test.each([
  ["returns nothing", () => undefined, "must be plain data"],
  ["is async", () => Promise.reject(new Error("late")), "must be plain data"],
  ["returns an invalid row", () => ({ cents: "1" }), "does not fit its schema at cents"],
])("a migration fails if it %s", (_, run, text) => {
  const accounts = table(z.object({ cents: z.int() })).migrate("m", run as never);

  expect(inspectRow(accounts, "1", toStored({}), 0)).toEqual({
    problem: expect.stringContaining(text),
    hidden: [],
  });
});

test("an import needs rows with the migrations of their table, or the modules that bring them there", async () => {
  const [{ db, amounts }, other, folder] = [await start(), await start(), await temporaryFolder()];
  const exported = async (name: string): Promise<string> => {
    const path = join(folder, name);
    await db.backup((stream) => writeFile(path, stream));
    const lines: string[] = [];
    for await (const line of exportBackup(path)) lines.push(line);
    await writeFile(path, lines.join("\n"));
    return path;
  };
  const early = await exported("early");
  await db.deploy([next]);
  const late = await exported("late");

  await expect(importFile(db, early)).rejects.toMatchObject(VERSION_MISMATCH);
  await expect(importFile(other.db, late)).rejects.toMatchObject(VERSION_MISMATCH);
  for (const path of [early, late]) {
    await db.delete("bank/accounts/ann");
    await importFile(db, path, { modules: [next] });
    expect(await amounts()).toEqual([100]);
  }
});

const positive = defineModule("bank", {
  tables: {
    accounts: table(z.object({ user: z.string(), amount: z.number().positive() })).migrate(
      "m0",
      toCents,
    ),
  },
});

test("a read rejects the invalid row that a migration returns", async () => {
  const { db, before } = await start();
  await before.put("bob", { user: "bob", amount: 0 });

  await expect(db.table(positive, "accounts").get("bob")).rejects.toMatchObject(VERSION_MISMATCH);
});

test("an import names the lines whose migration throws or returns an invalid row, and works without them", async () => {
  const [{ db, amounts }, path] = [await start(next), join(await temporaryFolder(), "rows")];
  const importAmounts = async (...all: number[]) => {
    const rows = all.map((amount, at) => ({
      type: "key",
      key: `bank/accounts/${at}`,
      migration: "",
      value: { user: `u${at}`, amount },
    }));
    const lines = [{ type: "header", format: EXPORT_FORMAT }, ...rows, { type: "end" }];
    await writeFile(path, lines.map((line) => JSON.stringify(line)).join("\n"));
    return importFile(db, path, { modules: [positive] });
  };

  await expect(importAmounts(-1, 2, 0)).rejects.toThrow(
    /migrated: 2, 4\. .*a debt.*remove these lines/,
  );
  await expect(importAmounts(...new Uint8Array(103))).rejects.toThrow("101 and 3 more");
  await importAmounts(2);
  expect(await amounts()).toEqual([200, 1]);
});

test("a corrected function writes no duplicate of a value that was taken meanwhile", async () => {
  const { db, before, after, force } = await start();
  const faulty = bankWith((row) => upper(toCents(row)));
  await db.deploy([faulty], { members: 1 });
  await before.put("bob", { user: "bob", amount: -1 });
  await force(faulty);
  await after.put("twin", { user: "BOB", amount: 1 });

  await db.deploy([bankWith(upper)]);

  const failures = [{ key: "bob", message: expect.stringContaining("unique index byUser") }];
  expect(await db.listMigrations()).toMatchObject([{ failures }]);
  expect((await after.byUser.get("BOB"))?.key).toBe("twin");
});

test("failed rows can swap their unique values under a corrected function", async () => {
  const { db, before, after, force } = await start();
  await db.deploy([next], { members: 1 });
  for (const user of ["ab", "ba"]) await before.put(user, { user, amount: -1 });
  await force(next);

  await db.deploy([bankWith((row) => ({ ...row, user: row.user === "ab" ? "ba" : "ab" }))]);

  expect(await db.listMigrations()).toMatchObject([{ failedRows: 0 }]);
  expect((await after.byUser.get("ab"))?.key).toBe("ba");
});
