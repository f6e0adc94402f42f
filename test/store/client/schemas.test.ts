/** Tests tables and queues with the schemas of zod, valibot and ArkType. */

import { type } from "arktype";
import * as v from "valibot";
import { assertType, describe, expect, expectTypeOf, test } from "vitest";
import { z } from "zod";
import { z as z3 } from "zod/v3";
import { defineModule, defineQueue, table } from "../../../src/index.ts";
import type { Client, StandardSchema } from "../../../src/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";

interface Input {
  at: Date;
  items: { price: string | number }[];
}
interface Output {
  at: Date;
  items: { price: number }[];
  state: string;
}

const ofZod = z.object({
  at: z.date(),
  items: z.array(z.object({ price: z.string().or(z.number()).transform(Number) })),
  state: z.string().default("open"),
});
const ofValibot = v.object({
  at: v.date(),
  items: v.array(
    v.object({ price: v.pipe(v.union([v.string(), v.number()]), v.transform(Number)) }),
  ),
  state: v.optional(v.string(), "open"),
});
const ofArk = type({
  at: "Date",
  items: type({ price: type("string | number").pipe((price) => Number(price)) }).array(),
  state: "string = 'open'",
});
const ofZod3 = z3.object({
  at: z3.date(),
  items: z3.array(z3.object({ price: z3.string().or(z3.number()).transform(Number) })),
  state: z3.string().default("open"),
});

const at = new Date(5);
const good = { at, items: [{ price: "7" }] };
const output = { at, items: [{ price: 7 }], state: "open" };
const bad = { at, items: [{ price: true }] } as never;

describe.each<[string, StandardSchema<Input, Output>]>([
  ["zod 4", ofZod],
  ["zod 3", ofZod3],
  ["valibot", ofValibot],
  ["ArkType", ofArk],
])("with %s", (_, schema) => {
  const orders = defineQueue("orders", schema);
  const shop = defineModule("shop", {
    tables: { orders: table(schema) },
    commands: {
      save: (context, order: Input) => context.orders.set("k", order),
      send: ({ enqueue }, order: Input) => enqueue(orders, order),
    },
  });
  const toTable: Record<string, (db: Client, order: Input) => Promise<unknown>> = {
    set: (db, order) => db.use(shop).save(order),
    put: (db, order) => db.table(shop, "orders").put("k", order),
    "put without a module": (db, order) => db.table("shop/orders", schema).put("k", order),
    compareAndSet: (db, order) =>
      db.table(shop, "orders").compareAndSet("k", { type: "absent" }, order),
    "tx.table": (db, order) =>
      db.transaction((tx) => tx.table(db.table(shop, "orders")).put("k", order)),
  };
  const toQueue: typeof toTable = {
    enqueue: (db, order) => db.queue(orders).enqueue(order),
    enqueueMany: (db, data) => db.queue(orders).enqueueMany([{ data }]),
    "tx.enqueue": (db, order) => db.transaction((tx) => tx.enqueue(orders, order)),
    "a list of operations": (db, data) =>
      db.transaction({ then: [{ type: "enqueue", queue: orders, data }] }),
    "a command": (db, order) => db.use(shop).send(order),
    schedule: (db, data) => db.schedule("s", { everyMs: 1000, queue: orders, data }),
  };

  test("each way in rejects bad data with its issues, and stores nothing", async () => {
    await using db = await testCluster({ modules: [shop] });

    for (const [way, send] of Object.entries({ ...toTable, ...toQueue }))
      await expect(send(db, bad), way).rejects.toMatchObject({
        code: "RAFT_INVALID_COMMAND",
        outcome: "rejected",
        message: expect.stringContaining("does not fit its schema: items.0.price: ") as string,
        issues: [{ message: expect.any(String) as string, path: ["items", 0, "price"] }],
      });

    expect([(await db.range()).entries, await db.listQueues(), await db.listSchedules()]).toEqual([
      [],
      [],
      [],
    ]);
  });

  test("a table stores the output, and a queue stores the input and passes the output to its handler", async () => {
    await using db = await testCluster({ modules: [shop] });
    const handled: unknown[] = [];
    void db.queue(orders).work(({ data }) => void handled.push(data));

    for (const [way, send] of Object.entries(toTable)) {
      await send(db, good);
      expect((await db.delete("shop/orders/k", { previous: true })).previous?.value, way).toEqual(
        output,
      );
    }
    for (const send of Object.values(toQueue)) await send(db, good);
    await db.advance(1500);

    expect(handled.length).toBeGreaterThanOrEqual(6);
    expect(handled).toEqual(handled.map(() => output));
    expect((await db.queue(orders).list({ state: "done" })).jobs[0]?.data).toEqual(good);
  });
});

test("a job that does not fit the schema of an old worker is parked, and a new worker runs it", async () => {
  await using db = await testCluster();
  const [before, after] = [defineQueue("q", z.number()), defineQueue("q", z.coerce.string())];
  const stop = new AbortController();
  let runs = 0;
  void db.queue(before).work(() => (runs += 1), { signal: stop.signal });

  const { id } = await db.queue(after).enqueue("seven");
  await db.advance(100);

  const error: unknown = expect.stringMatching(
    /^the data of the job does not fit its schema: .*expected number/,
  );
  expect(await db.queue(after).get(id)).toMatchObject({ state: "parked", attempts: 0, error });
  stop.abort();
  await db.advance(100);
  void db.queue(after).work(({ data }) => data);
  await db.advance(5000);
  expect([await db.queue(after).result(id), runs]).toEqual(["seven", 0]);
});

test("an asynchronous schema, an output of undefined and a value that is no schema are refused", async () => {
  await using db = await testCluster();
  const [late, none] = [
    z.string().refine(async () => true),
    z.any().transform(() => undefined as never),
  ];

  await expect(db.table("t", late).put("k", "a")).rejects.toThrow("schema is asynchronous");
  await expect(db.table("t", none).compareAndSet("k", { type: "absent" }, 1)).rejects.toThrow(
    "not undefined",
  );
  expect(() => table({ parse: String } as never)).toThrow("must be a Standard Schema");
});

test("an error has at most 20 issues, and the schema sees the data as the worker will", async () => {
  await using db = await testCluster();
  const many = db
    .table("t", z.array(z.string()))
    .put("k", Array.from({ length: 1000 }, () => 1) as never);
  const required = defineQueue("q", v.object({ note: v.undefinedable(v.string()) }));

  await expect(many).rejects.toMatchObject({
    issues: { length: 20 },
    message: expect.stringMatching(/and 995 more$/) as string,
  });
  await expect(db.queue(required).enqueue({ note: undefined })).rejects.toMatchObject({
    issues: [{ path: ["note"] }],
  });
});

test("the types follow from the schema", () => {
  const shop = defineModule("shop", {
    tables: { a: table(ofZod), b: table(ofValibot), c: table(ofArk) },
  });
  const links = z.object({ url: z.string().transform((text) => new URL(text)) });
  assertType<(db: Client) => unknown>(async (db) => {
    expectTypeOf((await db.table(shop, "a").get("k")).value).toEqualTypeOf<Output | undefined>();
    expectTypeOf((await db.table(shop, "b").get("k")).value).toEqualTypeOf<Output | undefined>();
    expectTypeOf((await db.table(shop, "c").get("k")).value).toEqualTypeOf<Output | undefined>();
    await db.queue(defineQueue("q", ofArk)).enqueue(good);
    await db.queue(defineQueue("q", ofValibot)).enqueue(good);
    await db.queue(defineQueue<typeof links, string>("q", links)).work(({ data }) => data.url.host);
    table(z.object({ id: z.string().brand("Id"), note: z.string().optional() }).brand("Row"));
    // @ts-expect-error The input needs a date.
    await db.table(shop, "a").put("k", { items: [] });
    // @ts-expect-error The input needs a date.
    await db.queue(defineQueue("q", ofZod)).enqueue({ items: [] });
    // @ts-expect-error A table stores the output.
    table(links);
    // @ts-expect-error A queue stores the input.
    defineQueue("q", z.set(z.string()));
  });
});
