/**
 * Edits whose outcome depends on the way back: a withdrawn canary, or a rollback after a complete rollout. `check.slow.test.ts` has the edits that
 * are held at once, `rollout.slow.test.ts` the other edits of commands, and `parking.slow.test.ts` those of workflows.
 */

import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { defineModule, table, type TableDefinition } from "../../../../src/index.ts";
import { Metrics } from "../../../../src/store/metrics/index.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";
import { steerRelease } from "../../../../src/tools/admin/index.ts";

const User = z.object({ mail: z.string(), plan: z.enum(["free"]) });
const ANN = { mail: "a", plan: "free" as const };
const [VERSION_MISMATCH, DUPLICATE] = [{ code: "RAFT_VERSION_MISMATCH" }, { statusCode: 409 }];

function shopOf(declared: TableDefinition) {
  return defineModule("shop", {
    tables: { users: declared as TableDefinition<object> },
    commands: { touch: ({ users }, key: string) => users.set(key, { ...users.get(key) }) },
  });
}

const shop = shopOf(table(User));
const unique = shopOf(table(User).unique("byMail", "mail"));

async function open(module = shop) {
  const db = await testCluster({ modules: [module] });
  onTestFinished(() => db.close());
  await db.put("shop/users/ann", ANN);
  const stored = async (key: string) => (await db.get(`shop/users/${key}`)).value;
  const putTwin = () => db.put("shop/users/twin", ANN);
  return { db, stored, putTwin };
}

describe.for([
  ["a withdrawn canary", 1],
  ["a rollback", 3],
] as const)("%s", ([, members]) => {
  const isCanary = members === 1;

  test("keeps an optional field, a default and the rows of a new table", async () => {
    const { db, stored } = await open();
    const users = table(User.extend({ age: z.int().optional(), rank: z.int().default(1) }));
    const next = defineModule("shop", { tables: { users, carts: table<number>() } });
    await db.deploy([next], { members });
    await db.table(next, "users").put("ann", { mail: "a", plan: "free", age: 7 });
    await db.table(next, "carts").put("ann", 2);

    await db.deploy([shop], { members });
    await db.use(shop).touch("ann");

    expect(await stored("ann")).toEqual({ ...ANN, age: 7, rank: 1 });
    expect((await db.get("shop/carts/ann")).value).toBe(2);
  });

  test("follows a tightened field that all rows fit", async () => {
    const { db, stored } = await open();

    await db.deploy([shopOf(table(User.extend({ mail: z.string().max(1) })))], { members });
    await db.deploy([shop], { members });
    await db.use(shop).touch("ann");

    expect(await stored("ann")).toEqual(ANN);
  });

  test.for([
    ["a removed field", User.omit({ plan: true }), { mail: "b" }],
    ["a wider enum", User.extend({ plan: z.enum(["free", "pro"]) }), { mail: "b", plan: "pro" }],
  ] as const)("stops at the rows of %s, and counts them", async ([, schema, bob]) => {
    const [{ db, stored }, next, metrics] = [await open(), shopOf(table(schema)), new Metrics()];
    onTestFinished(() => metrics.stop());
    await db.deploy([next], { members });
    await db.use(next).touch("ann");
    await db.table(next, "users").put("bob", bob);

    if (!isCanary) {
      await expect(db.deploy([shop])).rejects.toThrow("does not fit its schema at plan");
      await steerRelease(db, "accept", (await db.listReleases())[0]?.id ?? "");
      await db.advance(10);
    }
    await db.deploy([shop], { members });

    await expect(db.use(shop).touch("bob")).rejects.toMatchObject(VERSION_MISMATCH);
    expect([await stored("ann"), await stored("bob")]).toEqual([ANN, bob]);
    expect(metrics.text()).toMatch(/^quorate_invalid_row_reads_total\S* 1$/m);
  });

  test("brings back a renamed command, whose calls have waited for their release", async () => {
    const { db } = await open();
    const next = defineModule("shop", { tables: shop.tables, commands: { poke: () => 1 } });
    const [old, renamed] = [db.use(shop, { timeoutMs: 200 }), db.use(next, { timeoutMs: 200 })];
    await db.deploy([next], { members });
    await expect(isCanary ? renamed.poke() : old.touch("ann")).rejects.toMatchObject(
      VERSION_MISMATCH,
    );

    await db.deploy([shop], { members });

    await old.touch("ann");
  });

  test("restores a migrated unique field, with the reverse if the migration has begun", async () => {
    const { db, stored, putTwin } = await open(unique);
    const users = table(User)
      .unique("byMail", "mail")
      .migrate("upper", (row: typeof ANN) => ({ ...row, mail: row.mail.toUpperCase() }));
    const reversed = users.migrate("lower", (row: typeof ANN) => ({
      ...row,
      mail: row.mail.toLowerCase(),
    }));
    const next = defineModule("shop", {
      tables: { users },
      commands: { touch: () => 1, poke: () => 1 },
    });
    await db.deploy([next], { members });

    const refused = isCanary ? db.use(next, { timeoutMs: 200 }).poke() : db.deploy([unique]);
    await expect(refused).rejects.toMatchObject(VERSION_MISMATCH);
    await db.deploy([isCanary ? unique : shopOf(reversed)], { members });

    expect(await stored("ann")).toEqual(ANN);
    await expect(putTwin()).rejects.toMatchObject(DUPLICATE);
  });

  test("ends a new constraint at once, and drops the new indexes later", async () => {
    const { db, putTwin } = await open();
    await db.deploy([shopOf(table(User).unique("byMail", "mail").index("byPlan", "plan"))], {
      members,
    });
    expect(await db.listIndexes()).toMatchObject([{ state: "ready" }, { state: "ready" }]);
    await expect(putTwin()).rejects.toMatchObject(DUPLICATE);

    await db.deploy([shop], { members });

    await putTwin();
    for (const ms of [601_000, 10, 10]) await db.advance(ms);
    expect(await db.listIndexes()).toEqual([]);
  });

  test.for([
    ["renamed", table(User).unique("byAddress", "mail")],
    ["widened", table(User).unique("byMail", "mail", "plan")],
    ["removed", table(User)],
  ] as const)("guards with a unique index that was %s", async ([edit, users]) => {
    const { db, putTwin } = await open(unique);
    await db.deploy([shopOf(users)], { members });
    if (edit === "removed" && !isCanary) {
      await putTwin();
      await expect(db.deploy([unique])).rejects.toThrow("the same mail");
      await db.delete("shop/users/twin");
    } else await expect(putTwin()).rejects.toMatchObject(DUPLICATE);

    await db.deploy([unique], { members });

    await expect(putTwin()).rejects.toMatchObject(DUPLICATE);
  });
});
