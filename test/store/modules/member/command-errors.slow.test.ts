/** Tests which details of an error reach the caller of a command or a query. */

import * as v from "valibot";
import { expect, test } from "vitest";
import { z } from "zod";
import { z as z3 } from "zod/v3";
import { defineModule, isRefusal, Refusal, table, workflow } from "../../../../src/index.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";

/** Returns the errors of the caller for a command and for a query that call `fail`. */
async function errorsOf(fail: () => unknown): Promise<Error[]> {
  const run = (): void => void fail();
  const module = defineModule("m", {
    commands: { command: run },
    queries: { query: async () => run() },
  });
  await using db = await testCluster({ modules: [module] });
  const { command, query } = db.use(module);
  return [
    await command().catch((error) => error),
    await query().catch((error) => error),
  ] as Error[];
}

function throwing(fields: object): () => never {
  return () => {
    throw Object.assign(new Error("failed"), fields);
  };
}

const path = ["user", "age"];
const data = { user: { age: "7" } };

test.each<[string, () => unknown, object]>([
  ["ZodError", () => z.object({ user: z.object({ age: z.number() }) }).parse(data), { path }],
  ["ZodError", () => z3.object({ user: z3.object({ age: z3.number() }) }).parse(data), { path }],
  ["ZodError", () => z.bigint().min(5n).parse(1n), { code: "too_small" }],
  ["ValiError", () => v.parse(v.pipe(v.string(), v.email()), "a"), { type: "email" }],
])("a %s arrives with its issues: %#", async (name, fail, issue) => {
  for (const error of await errorsOf(fail)) expect(error).toMatchObject({ name, issues: [issue] });
});

test("a status arrives also if it is inherited, hidden or behind a getter", async () => {
  // The package http-errors defines its classes in this way.
  class Inherited extends Error {}
  const fields = { status: 404, statusCode: 404, expose: true, code: "GONE", headers: { a: "b" } };
  Object.assign(Inherited.prototype, fields);
  const [hidden, computed] = [new Error(), new (class extends Error {})()];
  for (const [name, value] of Object.entries(fields)) {
    Object.defineProperty(hidden, name, { value });
    Object.defineProperty(Object.getPrototypeOf(computed), name, { get: () => value });
  }

  for (const cause of [new Inherited(), hidden, computed])
    for (const error of await errorsOf(() => {
      throw Object.assign(cause, { errors: [new Inherited()] });
    }))
      expect(error).toMatchObject({ ...fields, errors: [fields] });
});

test("causes and the errors of an AggregateError arrive as errors, and other objects stay objects", async () => {
  const root = Object.assign(new TypeError("root"), { code: "E_ROOT", at: new Date(5) });
  const lookalike = { name: "email", message: "is missing" };

  const all = await errorsOf(() => {
    throw new AggregateError([new Error("middle", { cause: root }), lookalike], "top", {
      cause: "a text",
    });
  });

  for (const error of all as AggregateError[]) {
    const [middle, other] = error.errors as [Error, object];
    expect([error.name, error.cause, middle.message]).toEqual([
      "AggregateError",
      "a text",
      "middle",
    ]);
    expect(middle.cause).toBeInstanceOf(Error);
    expect(middle.cause).toMatchObject({ name: "TypeError", code: "E_ROOT", at: new Date(5) });
    expect(other).toStrictEqual(lookalike);
  }
});

test("an unserializable value is left out, and the rest of its field arrives", async () => {
  const details: Record<string, unknown> = {
    id: 7,
    big: 1n,
    map: new Map(),
    list: [1, undefined, NaN, () => 1, 2],
    get broken() {
      throw new Error("a getter");
    },
  };
  details["self"] = details;

  for (const error of await errorsOf(throwing({ details })))
    expect(Reflect.get(error, "details")).toEqual({ id: 7, list: [1, null, null, null, 2] });
});

test("large, deep and repeated fields are cut to 16 KiB, and small ones remain", async () => {
  let [doubled, cause]: unknown[] = [0, undefined];
  for (let level = 0; level < 1000; level += 1)
    [doubled, cause] = [[doubled, doubled], new Error("deep", { cause })];
  const issues = Array.from({ length: 10_000 }, (_, at) => ({ path: [at], message: "is wrong" }));
  const fields = { text: "x".repeat(1e6), doubled, cause, issues, code: "E_OWN" };

  for (const error of await errorsOf(throwing(fields))) {
    expect(error).toMatchObject({ code: "E_OWN", cause: { cause: { message: "deep" } } });
    expect((Reflect.get(error, "issues") as unknown[]).slice(0, 20)).toEqual(issues.slice(0, 20));
    expect(JSON.stringify(error).length).toBeLessThan(16_500);
  }
});

class Taken extends Refusal {
  override readonly name = "Taken";
}

const REFUSALS = [Refusal, Taken];
const seat = { owner: "ann", since: new Date(5), name: "A1" };

function shopWith(Type: typeof Refusal) {
  return defineModule("shop", {
    tables: { seats: table<number>() },
    commands: {
      reserve({ seats, enqueue }) {
        seats.set("A1", 1);
        enqueue("mail", 1);
        throw new Type("TAKEN", seat);
      },
    },
  });
}

test.each(REFUSALS)("isRefusal recognizes a %o, whose command has no effect", async (Type) => {
  const shop = shopWith(Type);
  await using db = await testCluster({ modules: [shop] });

  for (const client of [db, db.connect()]) {
    const error: unknown = await client
      .use(shop)
      .reserve()
      .catch((caught: unknown) => caught);

    expect([isRefusal(error, "TAKEN"), isRefusal(error, "OTHER")]).toEqual([true, false]);
    expect(error).toMatchObject({ name: Type.name, fields: seat, outcome: "rejected" });
  }
  expect((await db.table(shop, "seats").get("A1")).value).toBeUndefined();
  expect((await db.queue("mail").status()).waiting).toBe(0);
});

test.each(REFUSALS)("a workflow recognizes the %o of a step, also in a replay", async (Type) => {
  const shop = shopWith(Type);
  await using db = await testCluster({ modules: [shop] });
  const seen: unknown[] = [];
  void db.queue("orders").work(
    workflow(async (_, flow) => {
      await flow
        .step("reserve", () => db.use(shop).reserve(), { maxAttempts: 1 })
        .catch((error: unknown) => seen.push(isRefusal(error, "TAKEN") && error.fields));
      await flow.sleep("rest", 3_600_000);
    }),
  );

  await db.queue("orders").enqueue(1);
  await db.advance(2 * 3_600_000);

  expect(seen).toEqual([seat, seat]);
});

const wide = (value: unknown) =>
  Object.fromEntries(Array.from({ length: 30 }, (_, at) => [at, value]));

test("a refusal whose fields are too large is still recognized, and a lookalike is not", async () => {
  const lookalike = { name: "Refusal", code: "TAKEN", fields: {} };

  const large = await errorsOf(() => {
    throw new Refusal("TAKEN", wide(wide("a".repeat(100))));
  });

  expect(large.map((error) => isRefusal(error, "TAKEN") && error.fields)).toEqual([{}, {}]);
  expect((await errorsOf(throwing(lookalike))).map((error) => isRefusal(error))).toEqual([
    false,
    false,
  ]);
});
