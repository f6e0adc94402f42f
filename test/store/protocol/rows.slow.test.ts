/** Tests rows that another release has written. */

import { inspect } from "node:util";
import { type } from "arktype";
import * as v from "valibot";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { defineModule, table, type StandardSchema } from "../../../src/index.ts";
import { parkingFor } from "../../../src/store/jobs/client/attempt.ts";
import {
  inspectRow,
  INVALID_ROW_ADVICE,
  parserOf,
  readRow,
  rowToStore,
} from "../../../src/store/modules/protocol/rows.ts";
import { fromStored, toStored } from "../../../src/store/protocol/values.ts";
import { testCluster } from "../../../src/store/testing/index.ts";

type Order = { user: string; cents: number; currency: string; items: { sku: string }[] };

const SCHEMAS = {
  zod: z
    .object({
      user: z.string(),
      cents: z.number(),
      currency: z.string().default("EUR"),
      items: z.array(z.object({ sku: z.string() }).readonly()),
    })
    .readonly(),
  valibot: v.object({
    user: v.string(),
    cents: v.number(),
    currency: v.optional(v.string(), "EUR"),
    items: v.array(v.object({ sku: v.string() })),
  }),
  ArkType: type({
    user: "string",
    cents: "number",
    currency: "string = 'EUR'",
    items: type({ sku: "string" }).array(),
  }).onDeepUndeclaredKey("delete"),
};

const ITEMS = [{ sku: "a", gift: "secret" }, { sku: "b" }];
const STORED = { user: "ann", cents: 1, note: "secret", items: ITEMS };
const SEEN = { user: "ann", cents: 1, currency: "EUR", items: [{ sku: "a" }, { sku: "b" }] };
const CHANGED = { ...STORED, cents: 2, currency: "EUR", items: ITEMS.toReversed() };

function changed(found: Order | undefined): Order {
  const order = found as Order;
  return { ...order, cents: 2, items: order.items.toReversed() };
}

async function start(schema: unknown) {
  const shop = defineModule("shop", {
    tables: {
      orders: table(schema as StandardSchema<Order>)
        .storedAs("carts")
        .unique("byUser", "user"),
    },
    commands: {
      change: ({ orders }) => orders.set("1", changed(orders.get("1"))),
      changeByUser: ({ orders }) => orders.set("1", changed(orders.byUser.get("ann")?.value)),
      remove: ({ orders }) => {
        if (orders.has("1")) orders.delete("1");
      },
    },
    queries: {
      all: async ({ orders }) =>
        [
          orders.get("1"),
          orders.byUser.get("ann")?.value,
          (await orders.range()).entries[0]?.value,
          (await orders.byUser.range()).entries[0]?.value,
        ] as Order[],
    },
  });
  const db = await testCluster({ modules: [shop] });
  onTestFinished(() => db.close());
  const orders = db.table(shop, "orders");
  /** Reads the row in each way that a client's table has. */
  const reads = async (): Promise<Order[]> => [
    (await orders.get("1")).value,
    (await orders.range()).entries[0]?.value,
    (await orders.scan().next()).value.value,
    (await orders.byUser.get("ann"))?.value,
    (await orders.byUser.range()).entries[0]?.value,
    (await orders.watch().next()).value.changes[0].value,
    (await orders.cache()).get("1"),
    (await orders.compareAndSet("1", { type: "absent" }, undefined)).previous?.value,
  ];
  const stored = async () => (await db.get("shop/carts/1")).value;
  await db.put("shop/carts/1", STORED);
  return { db, calls: db.use(shop), orders, reads, stored };
}

describe.each(Object.entries(SCHEMAS))("with %s", (_, schema) => {
  test("each typed read has the defaults, and shows no unknown field", async () => {
    const { calls, reads } = await start(schema);

    const all = [...(await reads()), ...(await calls.all())];

    for (const row of all) expect(structuredClone(row)).toEqual(SEEN);
    expect(inspect(all, { depth: 9, showHidden: true })).not.toContain("secret");
  });

  test("each typed write keeps the unknown fields of each read, also in an array", async () => {
    const { db, calls, orders, reads, stored } = await start(schema);
    const rows = await reads();
    const [first] = rows as [Order];
    void db.queue("q").work((_job, tx) => tx.table(orders).put("1", changed(first)));
    const writes = [
      ...rows.map((row) => () => orders.put("1", changed(row))),
      () => orders.compareAndSet("1", { type: "value", value: first }, changed(first)),
      () =>
        db.transaction(async (tx) =>
          tx.table(orders).put("1", changed(await tx.table(orders).get("1"))),
        ),
      () =>
        db
          .queue("q")
          .enqueue(1)
          .then(() => db.advance(0)),
      calls.change,
      calls.changeByUser,
    ];

    for (const write of writes) {
      await db.put("shop/carts/1", STORED);
      await write();
      expect(await stored()).toEqual(CHANGED);
    }
  });

  test("a request sets no hidden field, and a copy in another table keeps them", async () => {
    const { db, orders, stored } = await start(schema);
    const request = { note: "forged", isAdmin: true, "Symbol(quorate.hidden)": { note: "forged" } };
    const row = changed((await orders.get("1")).value);

    await orders.put("1", { ...row, ...request });
    await db.table("other", schema as StandardSchema<Order>).put("1", row);

    expect(await stored()).toEqual(CHANGED);
    expect((await db.get("other/1")).value).toEqual(CHANGED);
  });

  test("another table gets no hidden field if a field is left out, or its schema refuses or knows that one", async () => {
    const { db, orders } = await start(schema);
    const row = (await orders.get("1")).value as Order;
    const shape = Object.fromEntries(Object.keys(row).map((name) => [name, z.unknown()]));
    const knowing = z.object({ ...shape, note: z.string().optional() });

    for (const other of [z.object({ cents: z.number() }), z.strictObject(shape), knowing]) {
      await db.table("other", other as StandardSchema<object>).put("1", row);
      expect((await db.get("other/1")).value).not.toHaveProperty("note");
    }
    const { cents: __, ...rest } = row;
    await db.table("other", z.object(shape).partial()).put("1", rest);
    expect((await db.get("other/1")).value).toEqual(structuredClone(rest));
  });

  test("an invalid row rejects commands and transactions, and other reads log it once and let it be repaired", async () => {
    const { db, calls, orders, reads, stored } = await start(schema);
    const warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
    onTestFinished(() => warn.mockRestore());
    const invalidRow = { ...STORED, cents: "secret" };
    await db.put("shop/carts/1", invalidRow);
    const message = `the row "shop/carts/1" does not fit its schema at cents: ${INVALID_ROW_ADVICE}`;

    for (const call of [
      calls.change,
      calls.changeByUser,
      () => db.transaction((tx) => tx.table(orders).get("1")),
    ])
      await expect(call()).rejects.toMatchObject({ code: "RAFT_VERSION_MISMATCH", message });
    const rows = await reads();
    expect(warn.mock.calls).toEqual([[expect.stringContaining(message)]]);
    for (const row of [...rows, ...(await calls.all())])
      expect(structuredClone(row)).toEqual(invalidRow);

    await orders.put("1", changed(rows[0]));
    expect(await stored()).toEqual(CHANGED);
    await db.put("shop/carts/1", invalidRow);
    await calls.remove();
    expect(await stored()).toBeUndefined();
  });
});

test("compareAndSet notices the change of a hidden field", async () => {
  const { db, orders } = await start(SCHEMAS.zod);
  const value = (await orders.get("1")).value as Order;
  await db.put("shop/carts/1", { ...STORED, note: "newer" });

  const { status } = await orders.compareAndSet("1", { type: "value", value }, changed(value));

  expect(status).toBe("mismatch");
});

const typeOf = (schema: unknown) => ({ prefix: "t/", parse: parserOf(schema) });
const read = (schema: unknown, data: unknown) =>
  readRow(typeOf(schema), "1", toStored(data), undefined);
const write = (schema: unknown, data: unknown) =>
  fromStored(rowToStore(typeOf(schema), "t/1", data));

const failing = { name: "m", run: () => JSON.parse("") as unknown };

test.each([
  ["does not fit its schema", () => read(z.number(), "1")],
  [
    "fails in a migration",
    () => readRow({ ...typeOf(z.number()), migrations: [failing] }, "1", toStored(1), ""),
  ],
  [
    "has passed an unknown migration",
    () => readRow({ ...typeOf(z.number()), migrations: [] }, "1", toStored(1), "m"),
  ],
])("a worker sees from the text of an error that a row %s", async (_, run) => {
  const { message } = (await Promise.resolve()
    .then(run)
    .catch((error: unknown) => error)) as Error;

  expect(parkingFor("the job", new Error(message), false).isInvalidRow).toBe(true);
  expect(parkingFor("the job", new Error("no such command"), false).isInvalidRow).toBe(false);
});

test.each([
  ["multiplies", z.number().transform((n) => 100 * n), 1],
  ["changes the type", type("string.numeric.parse"), "1"],
  [
    "needs a field that is undefined",
    v.object({ a: v.undefinedable(v.string()) }),
    { a: undefined },
  ],
])("a write is refused if its schema %s", (_, schema, data) => {
  expect(() => write(schema, data)).toThrow("transform the value before you write it");
});

test("an item with hidden fields can be trimmed, but not moved by the schema", () => {
  const schema = z
    .array(z.object({ sku: z.string().trim() }))
    .transform((all) => all.toSorted((a, b) => a.sku.localeCompare(b.sku)));
  const [first, second] = read(schema, ITEMS) as object[];

  expect(write(schema, [{ ...first, sku: " a " }, second])).toEqual(ITEMS);
  expect(() => write(schema, [second, first])).toThrow("moves or changes the items");
});

test("schemas that refuse symbols accept a row with hidden fields", () => {
  const schema = z.record(z.string(), z.number()).transform(({ a }) => ({ a }));

  expect(write(schema, read(schema, { a: 1, b: 2 }))).toEqual({ a: 1, b: 2 });
});

test("hidden fields can have any name and type", () => {
  const schema = z.object({ at: z.coerce.date() });
  const data = {
    at: new Date(1),
    constructor: new Date(2),
    ["__proto__"]: new Uint8Array(1),
    none: null,
  };

  expect(toStored(write(schema, read(schema, data)))).toEqual(toStored(data));
});

test("inspectRow names defaults, changed values, and defaults of indexed fields", () => {
  const users = table(z.object({ name: z.string().trim(), city: z.string().default("Oslo") }));
  const ann = toStored({ name: "ann", age: 7 });

  expect(inspectRow(users, "1", ann, 0)).toEqual({
    hidden: [expect.any(String)],
    data: { name: "ann", age: 7 },
    defaults: [[["city"], "Oslo"]],
    output: expect.objectContaining({ city: "Oslo" }),
  });
  expect(inspectRow(users.index("byCity", "city"), "1", ann, 0).problem).toBe(
    "needs a default for the indexed field city",
  );
  expect(inspectRow(users, "1", toStored({ name: " ann" }), 0).problem).toBe(
    "is changed by its schema at name",
  );
});

test("two tables cannot have the same stored name", () => {
  const tables = { users: table<number>(), members: table<number>().storedAs("users") };

  expect(() => defineModule("club", { tables })).toThrow("the stored names of the tables");
});

test("a schema that changes its input in place is noticed", () => {
  const item = z.object({ c: z.number() });
  const multiplies = z.array(z.preprocess((row: { c: number }) => ((row.c *= 100), row), item));
  const deletes = z.preprocess((row: { x?: number }) => (delete row.x, row), item);

  expect(() => read(multiplies, [{ c: 1 }])).toThrow("is changed by its schema at 0.c");
  expect(() => write(multiplies, [{ c: 1 }])).toThrow("is changed by its schema at 0.c");
  expect(inspectRow(typeOf(deletes), "1", toStored({ c: 1, x: 2 }), 0).hidden).toEqual(["x"]);
  expect(write(deletes, read(deletes, { c: 1, x: 2 }))).toEqual({ c: 1, x: 2 });
});

test("a hidden field cannot bring back a value that a write removes", () => {
  const schema = z.preprocess(
    ({ email, ...rest }: { email?: string }) => ({ mail: email, ...rest }),
    z.object({ mail: z.string().optional() }),
  );
  const { mail: _, ...row } = read(schema, { email: "a" }) as { mail?: string };

  expect(() => write(schema, row)).toThrow("its schema uses a hidden field");
  expect(write(schema, { ...row, mail: "b" })).toEqual({ email: "a", mail: "b" });
});

test("a request erases no unknown field of an invalid row, but code can remove a field", () => {
  const schema = z.object({ a: z.number().optional() });
  const row = readRow(
    typeOf(schema),
    "1",
    toStored({ a: "x", frozen: true }),
    undefined,
    () => undefined,
  ) as object;

  expect(write(schema, { ...row, a: 1, frozen: false })).toEqual({ a: 1, frozen: true });
  expect(write(schema, { ...row, a: undefined })).toEqual({ frozen: true });
});

const [zodRights, valibotRights] = [
  z.object({ roles: z.array(z.string()) }),
  v.object({ roles: v.array(v.string()) }),
];

test.each([
  ["a default of zod", z.object({ rights: zodRights.default({ roles: [] }) })],
  ["catch", z.object({ rights: zodRights.catch({ roles: [] }) })],
  ["fallback", v.object({ rights: v.fallback(valibotRights, { roles: [] }) })],
])("two rows or jobs share no object of %s", (_, schema) => {
  for (const output of [read(schema, {}), parserOf(schema)?.("the job", {})])
    (output as { rights: { roles: string[] } }).rights.roles.push("admin");

  expect(read(schema, {})).toEqual({ rights: { roles: [] } });
});
