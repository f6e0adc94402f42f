/** The check of a starting instance, for ordinary edits of a service. */

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { defineModule, table, workflow } from "../../../../src/index.ts";
import type { Module, TableDefinition } from "../../../../src/index.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";
import { checkRelease, describeRollout, steerRelease } from "../../../../src/tools/admin/index.ts";
import { temporaryFolder } from "../../../tools/cli/support.ts";
import { start } from "../../support/rollouts.ts";

const User = z.object({ email: z.string(), city: z.string() });
type Old = z.infer<typeof User>;

const shopOf = (users: TableDefinition): Module => defineModule("shop", { tables: { users } });
const shop = defineModule("shop", { tables: { users: table(User) } });
const aged = shopOf(table(User.extend({ age: z.number() })));
const inCurrency = (name: string) =>
  shopOf(table(User.extend({ currency: z.string().default(name) })));
const renaming = table(z.object({ mail: z.string(), city: z.string() }))
  .migrate("email-to-mail", ({ email, ...rest }: Old) => ({ ...rest, mail: email }))
  .unique("byMail", "mail");

async function open(module: Module = shop) {
  const db = await testCluster({ modules: [module] });
  onTestFinished(() => db.close());
  for (const name of ["ann", "bob"])
    await db.put(`shop/users/${name}`, { email: name, city: "Oslo" });
  return db;
}

const BAD: readonly (readonly [string, Module, string])[] = [
  ["a required field", aged, 'into a command ("shop/users/ann" and at least 1 more)'],
  [
    "a random default",
    shopOf(table(User.extend({ id: z.number().default(() => Math.random()) }))),
    "shop.users.id differs at each read",
  ],
  [
    "an indexed default",
    shopOf(table(User.extend({ rank: z.number().default(1) })).index("byRank", "rank")),
    "indexed field rank",
  ],
  ["a unique index on duplicates", shopOf(table(User).unique("byCity", "city")), "the same city"],
  [
    "a renamed table",
    defineModule("shop", { tables: { members: table(User) } }),
    '.storedAs("users")',
  ],
  [
    "a renamed module",
    defineModule("store", { tables: shop.tables }),
    "a module with the name shop",
  ],
  [
    "a migration that throws",
    shopOf(table(User).migrate("parse", (row: Old) => JSON.parse(row.city) as Old)),
    '"parse"',
  ],
  [
    "a migration that makes duplicates",
    shopOf(
      table(User)
        .migrate("same", (row: Old) => ({ ...row, email: "x" }))
        .unique("byEmail", "email"),
    ),
    "the same email",
  ],
];

test("the description of a rollout names a waiting release and a queue with parked jobs", async () => {
  const db = await open();
  const queue = db.queue("orders");
  let step = "charge";
  void queue.work(
    workflow((_, flow) => flow.step(step, () => 1).then(() => flow.sleep("wait", 1000))),
  );
  await queue.enqueue(null);
  await db.advance(500);

  step = "pay";
  await db.advance(1000);
  await db.deploy([defineModule("shop", { version: 2, tables: shop.tables })], { members: 1 });

  expect((await describeRollout(db)).remarks).toEqual([
    expect.stringContaining("go on with its rollout"),
    expect.stringContaining('"orders" has parked 1'),
  ]);
});

describe("a bad edit halts its rollout", () => {
  test.for(BAD)("%s is held, is found in a backup, and changes nothing", async ([, next, text]) => {
    const db = await open();
    const { entries } = await db.range({ prefix: "shop/" });
    const path = join(await temporaryFolder(), "backup");
    await db.backup((stream) => writeFile(path, stream));

    await expect(db.deploy([next])).rejects.toThrow(text);

    expect((await describeRollout(db)).remarks.join()).toContain(text);
    expect((await checkRelease(path, [next])).problems.join()).toContain(text);
    await db.deploy([shop]);
    expect((await db.range({ prefix: "shop/" })).entries).toEqual(entries);
  });

  test("a repeated deployment halts at the same member", async () => {
    const [db, next] = [await open(), shopOf(table(User.extend({ age: z.number() })))];

    for (let n = 0; n < 2; n += 1) await expect(db.deploy([next])).rejects.toThrow("halts at n1");
  });

  test.for([
    ["an optional field", shopOf(table(User.extend({ age: z.number().optional() })))],
    ["a constant default", inCurrency("EUR")],
    ["a removed field", shopOf(table(User.omit({ city: true })))],
    ["a unique index", shopOf(table(User).unique("byEmail", "email"))],
    ["a new table", defineModule("shop", { tables: { ...shop.tables, carts: table<number>() } })],
    ["a removed table", defineModule("shop", {})],
    [
      "a table with storedAs",
      defineModule("shop", { tables: { members: table(User).storedAs("users") } }),
    ],
  ] as const)("%s is deployed and rolled back", async ([, next]) => {
    const db = await open();

    for (const module of [next, shop]) {
      await db.deploy([module]);
      await db.waitForRelease();
    }

    expect((await db.table(shop, "users").get("ann")).value).toEqual({
      email: "ann",
      city: "Oslo",
    });
  });

  test("a changed default is held while rows need it", async () => {
    const db = await open(inCurrency("EUR"));

    await expect(db.deploy([inCurrency("USD")])).rejects.toThrow(
      "the default of shop.users.currency has changed",
    );
  });

  test("a row that the serving code cannot read either blocks no deployment", async () => {
    const db = await open();
    await db.put("shop/users/odd", { email: 7 });

    await db.deploy([defineModule("shop", { version: 2, tables: shop.tables })]);

    expect(await db.listReleases()).toMatchObject([{ modules: [{ version: "2" }] }]);
  });

  test("one old bad row does not excuse a schema that refuses all rows in the same field", async () => {
    const loose = shopOf(table(User.extend({ age: z.number().optional() })));
    const db = await open(loose);
    await db.put("shop/users/a", { email: "a", city: "Oslo", age: "x" });
    await db.deploy([loose]);

    await expect(db.deploy([aged])).rejects.toThrow("does not fit its schema at age");
  });

  test("a cluster of one starts with a warning", async () => {
    const { cluster, db, done, deploy } = await start([shop], { size: 1 });
    await done(db.put("shop/users/ann", { email: "ann", city: "Oslo" }));

    await deploy("n1", [aged]);
    await done(cluster.node("n1").ready());

    expect(cluster.log.join()).toContain("does not fit its schema at age");
  });
});

describe("a held instance can go on", () => {
  test("it says ready when the rows are corrected", async () => {
    const { cluster, db, done, deploy } = await start([shop]);
    await done(db.put("shop/users/ann", { email: "ann", city: "Oslo" }));
    await deploy("n3", [aged]);
    expect(cluster.node("n3").status().waitingFor).toContain("its release is held");
    expect(cluster.node("n3").status().isCatchingUp).toBe(false);

    await done(db.delete("shop/users/ann"));

    await done(cluster.node("n3").ready());
    expect(cluster.node("n3").status().isCatchingUp).toBe(true);
  });

  test("one acceptance is enough for the whole rollout", async () => {
    const { cluster, db, done, deploy } = await start([shop]);
    await done(db.put("shop/users/ann", { email: "ann", city: "Oslo" }));
    await deploy("n3", [aged]);

    await done(steerRelease(db, "accept", (await done(db.listReleases()))[0]?.id ?? ""));
    await done(cluster.node("n3").ready());
    await deploy("n2", [aged]);

    expect(cluster.node("n2").status().waitingFor).toBeUndefined();
  });

  test("a rollback past a migration cannot be accepted", async () => {
    const db = await open();
    await db.deploy([shopOf(renaming)]);

    await expect(db.deploy([shop])).rejects.toThrow('lacks the migration "email-to-mail"');
    await steerRelease(db, "accept", (await db.listReleases())[1]?.id ?? "");
    await db.advance(100);

    expect((await db.listReleases())[1]?.instances).toMatchObject([{ state: "held" }]);
  });
});

describe("uniqueness does not lapse during a migration", () => {
  const lowering = table(User)
    .migrate("lower", (row: Old) => ({ ...row, email: row.email.toLowerCase() }))
    .unique("byEmail", "email");

  test.for([
    ["renames the field", renaming, { mail: "Z", city: "Rome" }],
    ["changes its values", lowering, { email: "z", city: "Rome" }],
  ] as const)("no duplicate gets in if it %s", async ([, users, twin]) => {
    const { db, done, failure, deploy } = await start([
      shopOf(table(User).unique("byEmail", "email")),
    ]);
    const names = [...Array.from({ length: 600 }, (_, at) => `${at}`), "Z"];
    await done(
      Promise.all(names.map((email) => db.put(`shop/users/${email}`, { email, city: "Oslo" }))),
    );
    const next = shopOf(users);
    await deploy("n3", [next]);

    const writes = Array.from({ length: 30 }, (_, at) =>
      db.table(next, "users").put(`twin${at}`, twin),
    );
    const first = Promise.any(writes).catch((error: AggregateError) => error.errors[0] as unknown);
    await deploy("n2", [next]);

    expect(await failure(first)).toMatchObject({ statusCode: 409 });
    expect((await done(db.listIndexes())).at(-1)).toMatchObject({ conflicts: 0 });
  });

  test.for([
    ["waits for the pass if the migration changes", "Z", "done"],
    ["works during the pass if the migration keeps", "z", "running"],
  ])("the index %s a row from after the dry run", async ([, email, state]) => {
    const [old, next] = [shopOf(table(User).unique("byEmail", "email")), shopOf(lowering)];
    const { db, done, failure, deploy } = await start([old], { size: 4, indexRows: 1 });
    const put = (key: string) => db.put(`shop/users/${key}`, { email: key, city: "Oslo" });
    await done(Promise.all(Array.from({ length: 30 }, (_, at) => put(`${at}`))));
    for (const id of ["n3", "n4"]) await deploy(id, [next]);
    await done(put(email as string));

    await done(steerRelease(db, "promote", (await done(db.listReleases()))[1]?.id ?? ""));
    const twin = db.table(next, "users").put("twin", { email: "z", city: "Rome" });

    expect(await failure(twin)).toMatchObject({ statusCode: 409 });
    expect(await done(db.listMigrations())).toMatchObject([{ state, failedRows: 0 }]);
  });

  const longer = shopOf(
    table(User)
      .migrate("longer", (row: Old) => ({ ...row, email: `${row.email}x` }))
      .unique("byEmail", "email"),
  );

  test.for(["put", "transaction"])(
    "a %s cannot give a row its value from before the migration, if another row gets that",
    async (call) => {
      const old = shopOf(table(User).unique("byEmail", "email"));
      const { db, done, failure, deploy } = await start([old], { size: 4, indexRows: 1 });
      const emails = [...Array.from({ length: 30 }, (_, at) => `${at}`), "z", "zx"];
      await done(
        Promise.all(emails.map((email) => db.put(`shop/users/${email}`, { email, city: "Oslo" }))),
      );
      for (const id of ["n3", "n4"]) await deploy(id, [longer]);
      await done(steerRelease(db, "promote", (await done(db.listReleases()))[1]?.id ?? ""));
      // This write waits until the migration has begun.
      await done(db.table(longer, "users").put("0", { email: "0x", city: "Oslo" }));
      expect(await done(db.listMigrations())).toMatchObject([{ state: "running" }]);

      const row = { email: "zx", city: "Rome" };
      const twin =
        call === "put"
          ? db.table(longer, "users").put("zx", row)
          : db.transaction({
              then: [
                { type: "delete", key: "shop/users/zx" },
                { type: "put", key: "shop/users/zx", value: row },
              ],
            });

      expect(await failure(twin as Promise<unknown>)).toMatchObject({ statusCode: 409 });
      expect(await done(db.listMigrations())).toMatchObject([{ state: "done", failedRows: 0 }]);
    },
  );
});

describe("a new default in place of a stored field", () => {
  const without = User.omit({ city: true });
  const renamed = shopOf(table(without.extend({ town: z.string().default("") })));

  test("the release is held as a rename, and one accept lets the whole rollout pass", async () => {
    const db = await open();

    await expect(db.deploy([renamed])).rejects.toThrow(
      "would lose city and get a default for town",
    );

    await steerRelease(db, "accept", (await db.listReleases())[0]?.id ?? "");
    await db.advance(100);
    await db.deploy([renamed]);
  });

  test("the release is held although another table already has such a default", async () => {
    const shops = table(without.extend({ town: z.string().default("") }));
    const codeOf = (users: TableDefinition) => defineModule("shop", { tables: { users, shops } });
    const db = await open(codeOf(table(User)));
    await db.put("shop/shops/a", { email: "a", city: "Oslo" });
    await db.deploy([codeOf(table(User))]);

    await expect(db.deploy([codeOf(shops)])).rejects.toThrow("would lose city");
  });

  test("the release passes if an earlier release has removed that field", async () => {
    const db = await open(shopOf(table(without)));

    await expect(db.deploy([renamed])).resolves.toBeUndefined();
  });
});
