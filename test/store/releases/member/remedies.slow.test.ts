/** Tests the check of a starting instance. Each test makes a harmful edit, and then follows the advice that it gets. */

import { randomUUID } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { type } from "arktype";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { defineModule, table } from "../../../../src/index.ts";
import type { Module, PlainValue, TableDefinition } from "../../../../src/index.ts";
import { systemClock } from "../../../../src/raft/interfaces/clock.ts";
import { Check } from "../../../../src/store/releases/member/check.ts";
import { toStored } from "../../../../src/store/protocol/values.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";
import { checkRelease, importFile, steerRelease } from "../../../../src/tools/admin/index.ts";
import { EXPORT_FORMAT } from "../../../../src/tools/admin/lines.ts";
import { freePorts, quorate, temporaryFolder } from "../../../tools/cli/support.ts";
import { start as embed } from "../../embed/members.ts";
import { start } from "../../support/rollouts.ts";

type Row = { euros: number; news?: boolean };

const ANN = { euros: 7 };
const Base = z.object({ euros: z.number() });
const News = Base.extend({ news: z.boolean().default(true) });
const Optional = Base.extend({ news: z.boolean().optional() });
const Topics = Base.extend({ topics: z.array(z.string()) });
const cents = z.number().default(0);

const same = (row: Row) => row;
const filled = (row: Row) => ({ news: true, ...row });
const toTopics = ({ news, euros }: Row) => ({ euros, topics: news ? ["news"] : [] });
const toCents = ({ euros }: Row) => ({ cents: 100 * euros });

function shop(users: TableDefinition, others: Record<string, TableDefinition> = {}): Module {
  return defineModule("shop", { tables: { ...others, users } });
}

async function open(module: Module, rows: Record<string, PlainValue> = {}) {
  const db = await testCluster({ modules: [module] });
  onTestFinished(() => db.close());
  const all = Object.entries({ "users/ann": ANN, ...rows });
  await Promise.all(all.map(([key, row]) => db.put(`shop/${key}`, row)));
  const accept = async () => {
    await steerRelease(db, "accept", (await db.listReleases()).at(-1)?.id ?? "");
    await db.advance(100);
  };
  const ann = async (code: Module) =>
    structuredClone((await db.table(code, "users").get("ann")).value);
  return { db, accept, ann };
}

/** The name, the code that serves, the edit, its finding, the code that follows the advice, and the row that it reads. */
const EDITS: readonly [
  string,
  TableDefinition,
  TableDefinition,
  RegExp,
  TableDefinition,
  object,
][] = [
  [
    "a migration that overlooks a default",
    table(News),
    table(Topics).migrate("m", toTopics),
    /users.news is lost, because the migration "m"/,
    table(Topics).migrate("m", (row: Row) => toTopics(filled(row))),
    { euros: 7, topics: ["news"] },
  ],
  [
    "a removed default",
    table(News),
    table(Optional),
    /users.news has changed or is gone/,
    table(Optional).migrate("m", filled),
    filled(ANN),
  ],
  [
    "a removed schema",
    table(News),
    table<Row>(),
    /users.news has changed or is gone/,
    table<Row>().migrate("m", filled),
    filled(ANN),
  ],
  [
    "a random default",
    table(Base),
    table(Base.extend({ id: z.string().default(randomUUID) })),
    /make the field optional/,
    table(Base.extend({ id: z.string().optional() })),
    ANN,
  ],
  [
    "a random migration",
    table(),
    table()
      .migrate("a", same)
      .migrate("b", () => ({ id: randomUUID() })),
    /"b" of shop.users returns something else/,
    table().migrate("b", (_, id) => ({ id })),
    { id: "ann" },
  ],
  [
    "a migration that returns an assignment",
    table(),
    table().migrate("m", (row: Row) => (row.euros *= 100)),
    /turns an object into/,
    table().migrate("m", toCents),
    { cents: 700 },
  ],
  [
    "a migration that throws",
    table(),
    table().migrate("m", (row: Row) => BigInt(row.euros / 2).toString()),
    /fails the migration "m".*correct the migration/,
    table().migrate("m", toCents),
    { cents: 700 },
  ],
  [
    "a rename in a loose object",
    table(Base.loose()),
    table(z.looseObject({ cents })),
    /lose euros and get a default for cents/,
    table(z.looseObject({ cents })).migrate("m", toCents),
    { cents: 700 },
  ],
  [
    "a rename with ArkType",
    table(type({ euros: "number" })),
    table(type({ cents: "number = 0" })),
    /lose euros and get a default for cents/,
    table(type({ cents: "number = 0" })).migrate("m", toCents),
    { cents: 700 },
  ],
  [
    "a rollback past a new value",
    table(z.object({ euros: z.literal([1, 7]) })),
    table(z.object({ euros: z.literal(1) })),
    /in a rollback, keep the newer schema/,
    table(z.object({ euros: z.literal([1, 7]) })),
    ANN,
  ],
  [
    "a rule that time has overtaken",
    table(Base),
    table(z.object({ euros: z.number().min(Date.now()) })),
    /reads the clock/,
    table(Base),
    ANN,
  ],
  [
    "an indexed default",
    table(Base),
    table(News).index("byNews", "news"),
    /indexed field news.*migrate the table/,
    table(News).index("byNews", "news").migrate("m", filled),
    filled(ANN),
  ],
  [
    "a rollback past a migration",
    table().migrate("m", same),
    table(),
    /plain rollback is no longer possible/,
    table().migrate("m", same).migrate("back", same),
    ANN,
  ],
  [
    "a swap of migrations",
    table().migrate("a", same),
    table().migrate("b", filled).migrate("a", same),
    /another order.*begin with "a"/,
    table().migrate("a", same).migrate("b", filled),
    filled(ANN),
  ],
];

test.for(EDITS)("%s is held, and the advice works", async ([, old, edit, text, fixed, row]) => {
  const { db, ann } = await open(shop(old));

  await expect(db.deploy([shop(edit)])).rejects.toThrow(text);
  await db.deploy([shop(fixed)]);

  expect(await ann(shop(fixed))).toEqual(row);
});

test.for<[string, TableDefinition, TableDefinition]>([
  ["a loose object", table(Base.loose()), table(News.loose())],
  ["a strict object", table(Base.strict()), table(News.strict())],
  [
    "ArkType",
    table(type({ euros: "number" })),
    table(type({ euros: "number", news: "boolean = true" })),
  ],
  ["a row with an undeclared field", table(z.looseObject({})), table(z.looseObject({ cents }))],
])("a new default with %s is deployed and rolled back", async ([, old, next]) => {
  const { db, ann } = await open(shop(old));

  for (const users of [next, old]) await db.deploy([shop(users)]);

  expect(await ann(shop(old))).toEqual(ANN);
});

test("the check of a backup names a field that a migration reads and rows lack", async () => {
  const [{ db }, path] = [await open(shop(table(News))), join(await temporaryFolder(), "backup")];
  await db.backup((stream) => writeFile(path, stream));
  const hintsOn = async (run: typeof toTopics) =>
    (await checkRelease(path, [shop(table(Topics).migrate("m", run))])).hints.join();

  expect(await hintsOn(toTopics)).toContain("reads shop.users.news, which rows lack");
  expect(await hintsOn((row) => toTopics(filled(row)))).not.toContain("which rows lack");
});

test("a migration that does not need a default passes", async () => {
  const [{ db, ann }, next] = [await open(shop(table(News))), shop(table(News).migrate("m", same))];

  await db.deploy([next]);

  expect(await ann(next)).toEqual(filled(ANN));
});

test("a migration that reads the seconds of the clock is held, also in a cluster of one", async () => {
  const { cluster, clock, db, done, deploy } = await start([shop(table())], { size: 1 });
  await done(db.put("shop/users/ann", ANN));

  await deploy("n1", [shop(table().migrate("m", () => ({ at: Math.floor(clock.now() / 1000) })))]);
  await clock.advance(3000);

  expect(cluster.node("n1").status().waitingFor).toContain('"m" of shop.users returns something');
});

test("only the last migration must return the type of the table", () => {
  const users = table<{ cents: number; plan?: "free" }>().migrate("a", (row: Row) => row.euros);

  // @ts-expect-error -- The migration returns a number.
  defineModule("shop", { tables: { users: users.count("all").storedAs("u") } });
  expect(shop(users.migrate("b", (euros: number) => ({ cents: euros, plan: "free" }))).name).toBe(
    "shop",
  );
});

test("the last migration may leave out optional fields, but no required one", () => {
  type User = { mail: string; plan: "free" | "pro"; pair: [1, string]; visits?: number };
  const { tables } = defineModule("shop", {
    tables: {
      users: table<User>().migrate("m", (mail: string) => ({ mail, plan: "free", pair: [1, ""] })),
      guests: table<{ mail: string; visits?: number }>().migrate("m", (mail: string) => ({ mail })),
    },
  });
  const users = tables.users.migrate("n", ({ mail }: User) => ({ mail }));

  // @ts-expect-error -- The row lacks its plan.
  expect(defineModule("shop", { tables: { users } }).name).toBe("shop");
});

test("a migration that is meant to turn objects into numbers passes after one accept", async () => {
  const { db, accept, ann } = await open(shop(table()));
  const next = shop(table().migrate("m", (row: Row) => row.euros));
  await expect(db.deploy([next])).rejects.toThrow("if that is intended");

  await accept();
  await db.deploy([next]);

  expect(await ann(next)).toBe(7);
});

test("all findings are shown together", async () => {
  const { db } = await open(shop(table(Base), { a: table(), b: table() }), { "a/1": 1, "b/1": 1 });

  await expect(db.deploy([shop(table(z.object({ cents })), { c: table() })])).rejects.toThrow(
    /shop.a is gone.*shop.b is gone.*lose euros/,
  );
});

test("an acceptance does not cover a finding that was not shown yet", async () => {
  const { cluster, clock, db, done, deploy } = await start([shop(table(Base))]);
  await done(db.put("shop/users/ann", ANN));
  await deploy("n3", [shop(table(z.object({ cents })))]);

  await done(steerRelease(db, "accept", (await done(db.listReleases()))[0]?.id ?? ""));
  await clock.advance(3000);

  expect(cluster.node("n3").status().waitingFor).toContain("lose euros");
});

const priced = (currency: string) => table(Base.extend({ currency: z.string().default(currency) }));

test("an accepted change of a default does not excuse the next one", async () => {
  const { db, accept } = await open(shop(priced("EUR")));
  await expect(db.deploy([shop(priced("USD"))])).rejects.toThrow("has changed");
  await accept();

  await expect(db.deploy([shop(priced("NOK"))])).rejects.toThrow("has changed");
});

test("many defaults and many shapes do not hide a changed default", async () => {
  const orders = table(z.array(z.object({ cents })));
  const others = Array.from(
    { length: 300 },
    (_, at) => [`users/${at}`, { ...ANN, currency: "NOK", [`x${at}`]: "x".repeat(2000) }] as const,
  );
  const rows = {
    ...Object.fromEntries(others),
    "orders/1": Array.from({ length: 30 }, () => ({})),
  };
  const { db } = await open(shop(priced("EUR"), { orders }), rows);

  for (const users of [priced("USD"), table(Base.extend({ currency: z.string().optional() }))])
    await expect(db.deploy([shop(users, { orders })])).rejects.toThrow(
      "users.currency has changed",
    );
});

async function* pagesOf(prefix: string) {
  const row = (at: number) => ({
    key: prefix + at,
    value: toStored({ [`x${at}`]: at }),
    modifiedIndex: 1,
  });
  for (let at = 0; at < 200; at += 2) yield [row(at), row(at + 1)];
}

test.for([
  ["more rows with problems than are listed", z.string(), Infinity],
  ["only some of the many shapes", z.number(), Infinity],
  ["time for only 1 rows", z.number(), -1],
] as const)("a check reports its limit: %s", async ([text, value, limitMs]) => {
  const code = shop(table(z.record(z.string(), value)));

  const { findings } = await new Check(
    [code],
    { record: { begun: [] }, pagesOf },
    systemClock,
  ).rows(limitMs);

  expect(findings.at(-1)?.text).toContain(text);
});

test("a check reports the limits of a wide row", async () => {
  const names = Array.from({ length: 300 }, (_, at) => `field${at}`);
  const defaults = names.map((name) => [`new${name}`, cents] as const);
  const value = toStored(Object.fromEntries(names.map((name) => [name, 1])));
  const source = {
    record: { begun: [] },
    pagesOf: (prefix: string) => Readable.from([[{ key: `${prefix}a`, value, modifiedIndex: 1 }]]),
    leader: { schemas: [], ask: () => Promise.resolve([]) },
  };
  const code = shop(table(z.object(Object.fromEntries(defaults))));

  const { findings } = await new Check([code], source, systemClock).rows(Infinity);

  expect(findings.map(({ text }) => text).join()).toMatch(
    /renames in only some fields.*only some of the defaults/,
  );
});

test("a table that moves to another module is held without the advice storedAs", async () => {
  const old = shop(table());
  const { db, ann } = await open(old);
  const moved = [defineModule("shop", {}), defineModule("club", { tables: old.tables })];

  await expect(db.deploy(moved)).rejects.toThrow(
    "new and empty: to keep its rows, leave it in a module with the name shop",
  );
  await db.deploy([old, defineModule("club", {})]);

  expect(await ann(old)).toEqual(ANN);
});

test("the log and the check of a backup say beforehand that a migration ends the plain rollback", async () => {
  const [old, next] = [shop(table()), shop(table().migrate("m", same))];
  const { cluster, db, done, deploy } = await start([old]);
  await done(db.table(old, "users").put("ann", ANN));
  const path = join(await temporaryFolder(), "backup");

  await deploy("n3", [next]);
  await done(cluster.node("n3").ready());
  expect(await done(db.listMigrations())).toEqual([]);
  await (await open(old)).db.backup((stream) => writeFile(path, stream));

  expect(cluster.log.join()).toContain("ends the plain rollback");
  expect((await checkRelease(path, [next])).hints.join()).toContain("ends the plain rollback");
});

test("a backup from before a table was dropped and another one was added starts", async () => {
  const folder = await temporaryFolder();
  const [backup, data] = [join(folder, "backup"), join(folder, "new")];
  const [old, next] = [shop(table(), { a: table() }), shop(table(), { b: table() })];
  const first = await embed({ data: join(folder, "old"), modules: [old] });
  await first.table(old, "a").put("1", 1);
  await first.backup((stream) => writeFile(backup, stream));
  const address = `127.0.0.1:${await freePorts()}`;
  await quorate(
    "bootstrap",
    "--backup",
    backup,
    "--id",
    "n1",
    "--address",
    address,
    "--data",
    data,
  );

  const db = await embed({ id: "n1", peers: `n1=${address}`, data, modules: [next] });
  await db.waitForRelease();

  expect((await db.get("shop/a/1")).value).toBe(1);
});

test("an import asks for the shape of a row, with and without modules", async () => {
  const next = shop(table().migrate("m", (row: Row) => ({ euros: 100 * row.euros })));
  const [{ db, ann }, path] = [await open(next), join(await temporaryFolder(), "rows")];
  const load = async (migration: string | undefined, modules: readonly Module[]) => {
    const row = { type: "key", key: "shop/users/ann", value: { euros: 2 }, migration };
    const lines = [{ type: "header", format: EXPORT_FORMAT }, row, { type: "end" }];
    await writeFile(path, lines.map((line) => JSON.stringify(line)).join("\n"));
    await importFile(db, path, { modules, overwrite: true });
    return ann(next);
  };

  for (const modules of [[], [next]])
    await expect(load(undefined, modules)).rejects.toThrow('add "migration":"m"');
  await expect(load("", [])).rejects.toThrow("--modules");

  expect([await load("m", [next]), await load("", [next])]).toEqual([{ euros: 2 }, { euros: 200 }]);
});

/** Starts a cluster with one row. `replace` stops all instances, starts them with a table, and returns why they are held. */
async function compose(first: TableDefinition, size = 1, row: PlainValue = ANN) {
  const all = await start([shop(first)], { size });
  const { cluster, clock, db, done, deploy } = all;
  await clock.advance(2000);
  await done(db.put("shop/users/ann", row));
  const replace = async (users: TableDefinition) => {
    for (const id of cluster.ids) await cluster.shutDown(id);
    for (const id of cluster.ids) await deploy(id, [shop(users)]);
    await clock.advance(4000);
    return cluster.ids.flatMap((id) => cluster.node(id).status().waitingFor ?? []);
  };
  return { ...all, replace };
}

test.for(
  EDITS.filter(([name]) => /overlooks|removed|rename/.test(name)).flatMap((edit) =>
    [1, 3].map((size) => [edit[0], size, edit] as const),
  ),
)("%s is held if all %i instances are replaced at once", async ([, size, edit]) => {
  const [, old, next, text, fixed, row] = edit;
  const { db, done, replace } = await compose(table(Base), size);
  expect(await replace(old)).toEqual([]);

  expect(await replace(next)).toEqual(Array(size).fill(expect.stringMatching(text)));
  expect([await replace(old), await replace(fixed)]).toEqual([[], []]);

  const { value } = await done(db.table(shop(fixed), "users").get("ann"));
  expect(structuredClone(value)).toEqual(row);
});

test("a cluster of one finds a lost default in the items of an array, and one accept lasts", async () => {
  const { db, done, clock, replace } = await compose(table(), 1, [{ ...ANN, news: false }, ANN]);
  const next = table(z.array(Topics)).migrate("m", (rows: Row[]) => rows.map(toTopics));
  await replace(table(z.array(News)));

  expect((await replace(next)).join()).toContain("users.*.news is lost");
  await done(steerRelease(db, "accept", (await done(db.listReleases()))[1]?.id ?? ""));
  await clock.advance(2000);

  expect(await replace(next)).toEqual([]);
});

const kinds = z.discriminatedUnion("euros", [
  News.extend({ euros: z.literal(7) }),
  Optional.extend({ euros: z.literal(8) }),
]);

test.for<[string, (day: number) => TableDefinition]>([
  ["a default in one branch of a union", () => table(kinds)],
  ["a random default", () => table(Base.extend({ id: z.string().default(randomUUID) }))],
  ["today as a default", (day) => priced(`2030-01-0${day}`)],
  ["a default next to a hidden field", () => table(z.object({ cents }))],
])("a cluster of one restarts with %s", async ([, codeOn]) => {
  const { db, done, replace } = await compose(table());
  await replace(codeOn(1));
  await done(db.put("shop/users/bob", { euros: 8 }));

  expect([await replace(codeOn(2)), await replace(codeOn(3))]).toEqual([[], []]);
});

test("a cluster of one migrates a field that is only optional", async () => {
  const { replace } = await compose(table(Base));
  await replace(table(Optional));

  expect(await replace(table(Topics).migrate("m", toTopics))).toEqual([]);
});

test("old code restarts and returns after an optional field got a default, which a migration still needs", async () => {
  const { cluster, done, deploy, lead, replace } = await compose(table(Optional), 3);
  for (const [id, schema] of [
    ["n1", News],
    ["n2", News],
    ["n3", Optional],
    ["n3", Optional],
  ] as const) {
    await deploy(id, [shop(table(schema))]);
    await done(cluster.node(id).ready());
    await lead("n1");
  }

  await replace(table(News));
  expect((await replace(table(Topics).migrate("m", toTopics))).join()).toContain("news is lost");
  expect(await replace(table(Optional))).toEqual([]);
});

test("the check of a backup finds a changed default", async () => {
  const [{ db }, path] = [await open(shop(table(Base))), join(await temporaryFolder(), "backup")];
  await db.deploy([shop(priced("EUR"))]);
  await db.backup((stream) => writeFile(path, stream));

  expect((await checkRelease(path, [shop(priced("EUR"))])).problems).toEqual([]);
  expect((await checkRelease(path, [shop(priced("USD"))])).problems).toEqual([
    expect.stringContaining("currency has changed"),
  ]);
});

test.for([
  ["only one branch of a union has", table(kinds), { euros: 8 }, ANN],
  ["no row needed at the last start", table(News), filled(ANN), filled(ANN)],
] as const)(
  "a cluster of one holds a migration that overlooks a default that %s",
  async ([, old, ann, bob]) => {
    const { db, done, replace } = await compose(table(), 1, ann);
    await done(db.put("shop/users/bob", bob));
    await replace(old);
    await done(db.put("shop/users/cy", ANN));
    const fixed = (row: Row) => toTopics(row.euros === 7 ? filled(row) : { news: false, ...row });

    expect((await replace(table(Topics).migrate("m", toTopics))).join()).toContain("news is lost");
    expect(await replace(table(Topics).migrate("m", fixed))).toEqual([]);
  },
);

const itemsOf = (item: z.ZodType) => table(z.object({ items: z.array(item) }));

test("a cluster of one holds a nested rename, but not the rollback of a nested default", async () => {
  const { replace } = await compose(itemsOf(Optional), 1, { items: [ANN] });

  expect([await replace(itemsOf(News)), await replace(itemsOf(Optional))]).toEqual([[], []]);
  expect((await replace(itemsOf(z.object({ cents })))).join()).toContain("lose items.*.euros");
});

test("old code restarts under a leader whose changed default was accepted", async () => {
  const { cluster, clock, db, done, deploy, lead } = await compose(priced("EUR"), 3);
  await deploy("n1", [shop(priced("USD"))]);
  await clock.advance(3000);
  await done(steerRelease(db, "accept", (await done(db.listReleases()))[0]?.id ?? ""));
  await done(cluster.node("n1").ready());
  await lead("n1");

  await deploy("n3", [shop(priced("EUR"))]);
  await clock.advance(3000);

  expect(cluster.node("n3").status().waitingFor).toBeUndefined();
});

test("the dry run of a large table repeats a migration on only some rows, and says so", async () => {
  let runs = 0;
  const code = shop(table().migrate("m", (row: Row) => ((runs += 1), row)));
  const rows = Array.from({ length: 30_000 }, (_, at) => ({
    key: `shop/users/${at}`,
    value: toStored(ANN),
    modifiedIndex: 1,
  }));
  const source = { record: { begun: [] }, pagesOf: () => Readable.from([rows]) };

  const report = await new Check([code], source, systemClock).changes();

  expect(runs).toBeLessThan(42_000);
  expect(report?.findings[0]?.text).toContain("in only some rows");
});

/** Returns rows that come before Ann's in the table. */
function crowd(count: number, row: PlainValue): Record<string, PlainValue> {
  return Object.fromEntries(Array.from({ length: count }, (_, at) => [`users/${at}`, row]));
}

const rareTopics = ({ euros, news }: Row) => toTopics({ euros, news: euros === 7 && !!news });
const branchesOf = (rare: typeof News | typeof Optional) =>
  table(z.union([z.object({ euros: z.literal(8) }), rare]));

test.for<[string, TableDefinition, TableDefinition, TableDefinition]>([
  [
    "a migration",
    table(News),
    table(Topics).migrate("m", rareTopics),
    table(Topics).migrate("m", (row: Row) => rareTopics(filled(row))),
  ],
  ["a union", branchesOf(News), branchesOf(Optional), branchesOf(Optional).migrate("m", filled)],
])(
  "%s is held if it loses a default in only the last of many rows with one shape",
  async ([, old, edit, fixed]) => {
    const { db } = await open(shop(table()), crowd(100, { euros: 8 }));
    await db.deploy([shop(old)]);

    await expect(db.deploy([shop(edit)])).rejects.toThrow(
      /default of shop.users.news .*users\/ann/,
    );
    await db.deploy([shop(fixed)]);
  },
);

test("a cluster of one holds a changed default that none of its first 1,000 rows needs", async () => {
  const { db, done, replace } = await compose(table());
  const rows = Object.entries(crowd(1000, { ...ANN, currency: "NOK" }));
  await done(Promise.all(rows.map(([key, row]) => db.put(`shop/${key}`, row))));
  expect([await replace(priced("EUR")), await replace(priced("EUR"))]).toEqual([[], []]);

  expect((await replace(priced("USD"))).join()).toContain("currency has changed");
});
