/** Tests of plain data as values, and of tables. */

import { inspect } from "node:util";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { valueFromJson, valueToJson } from "../../../src/index.ts";
import { plainCopyOf } from "../../../src/store/protocol/plain-data.ts";
import {
  fromStored,
  MAX_VALUE_LENGTH,
  sameValue,
  toStored,
} from "../../../src/store/protocol/values.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { failure, outcome, setUp } from "../support/client.ts";

const field = fc.oneof(
  fc.constantFrom("$bytes", "$$bytes", "$date", "json", "__proto__", "1"),
  fc.string(),
);
const { data } = fc.letrec((tie) => ({
  data: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom(null, true, false, "", "AA==", '$bytes"', "\uFEFFü😀"),
    fc.double({ noNaN: true, noDefaultInfinity: true }).filter((each) => each !== 0),
    fc.uint8Array(),
    fc.date({ noInvalidDate: true }),
    fc.constantFrom("2030-01-31T12:00:00.000Z", ',"$bytes":null}'),
    fc.array(tie("data"), { maxLength: 3 }),
    fc.array(fc.tuple(field, tie("data")), { maxLength: 3 }).map(Object.fromEntries),
  ),
}));

test("all plain data comes back unchanged, also with fields that look like bytes or dates", async () => {
  await fc.assert(
    fc.property(data, (given) => {
      expect(fromStored(toStored(given))).toEqual(given);
    }),
    { numRuns: 1000 },
  );
});

test("the order of fields, absent fields and the realm do not change a value", () => {
  const value = toStored({ a: 1, b: { c: 2, d: [3] } });
  expect(sameValue(value, toStored({ b: { d: [3], c: 2, e: undefined }, a: 1 }))).toBe(true);
  expect(sameValue(value, toStored(runInNewContext("({ a: 1, b: { c: 2, d: [3] } })")))).toBe(true);
  expect(sameValue(value, toStored({ a: 1, b: { c: 2, d: [4] } }))).toBe(false);
  expect(sameValue(toStored(null), toStored("null"))).toBe(false);
});

test("a field __proto__ does not become the prototype, with and without bytes next to it", () => {
  for (const other of [1, Uint8Array.of(1)]) {
    const given = { ["__proto__"]: { isAdmin: true }, other };
    const found = fromStored(toStored(given));
    expect(Object.getPrototypeOf(found)).toBe(Object.prototype);
    expect(Object.keys(found ?? {})).toEqual(["__proto__", "other"]);
  }
});

test.each([
  [
    { a: [{ at: new Date(NaN) }] },
    "value.a[0].at must be plain data (JSON, bytes or a Date), not Invalid Date",
  ],
  [{ a: Number.NaN }, "value.a must be plain data (JSON, bytes or a Date), not NaN"],
  [[new Int16Array(1)], "value[0] must be plain data (JSON, bytes or a Date), not Int16Array"],
  [{ a: "x".repeat(1024 * 1024) }, "value must have at most 1048576 characters as JSON text"],
])("a write of other data is rejected, and the message has the path: %#", async (value, text) => {
  const { clock, client } = setUp();
  const error = await failure(clock, client.put("k", value as never));
  expect(error).toMatchObject({ code: "RAFT_INVALID_COMMAND", outcome: "rejected" });
  expect(error.message).toContain(text);
  await client.close();
});

test.each([
  [{ name: "Ann", photo: Uint8Array.of(1, 2) }],
  [[1]],
  [null],
  [false],
  [{ json: "1" }],
  [new Date(5)],
  [{ at: [new Date(-1)] }],
])("each call returns the value %j as it was written", async (value) => {
  await using client = await testCluster();
  const run = async (): Promise<unknown[]> => {
    const { index } = await client.put("other", 0);
    await client.put("k", value);
    const changes = await client.watch({ key: "k", after: index }).next();
    using cache = await client.cache({ prefix: "k" });
    const when = [{ key: "k", expected: { type: "value", value } }] as const;
    const get = [{ type: "get", key: "k" }] as const;
    const committed = await client.transaction({
      when,
      then: [{ type: "put", key: "k", value }, ...get],
    });
    const conflict = await client.transaction({
      when: [{ key: "k", expected: { type: "absent" } }],
      then: [],
    });
    const aborted = await client.transaction({ then: [{ type: "increment", key: "k", by: 1 }] });
    return [
      (await client.get("k")).value,
      (await client.range()).entries[0]?.value,
      changes.done === true ? undefined : changes.value.changes[0]?.value,
      cache.get("k"),
      committed.status === "committed" && committed.results[1]?.previous?.value,
      conflict.status === "conflict" ? conflict.current?.value : undefined,
      aborted.status === "aborted" ? aborted.cause.previous?.value : undefined,
      await client.transaction((tx) => tx.get("k")),
      (await client.append("k", "x")).previous?.value,
      (await client.compareAndSet("k", { type: "value", value }, 1, { previous: true })).previous
        ?.value,
    ];
  };
  expect(await run()).toEqual(Array.from({ length: 10 }, () => value));
  expect((await client.get("k")).value).toBe(1);
});

interface User {
  name: string;
  tags: string[];
}

const ann: User = { name: "Ann", tags: [] };

test("a table shows only its own keys, without their prefix", async () => {
  const { clock, client } = setUp();
  const users = client.table<User>("users");
  const run = async (): Promise<void> => {
    for (const key of ["users", "users.", "users0", "users2/1"]) await client.put(key, 0);
    await users.put("1", ann);
    await users.compareAndSet("2", { type: "absent" }, ann);
    const keysIn = async (range = {}): Promise<string[]> =>
      (await users.range(range)).entries.map(({ key }) => key);
    expect((await client.get("users/1")).value).toEqual(ann);
    expect((await users.get("2")).value).toEqual(ann);
    expect(await keysIn({ reverse: true })).toEqual(["2", "1"]);
    expect([await keysIn({ start: "2" }), await keysIn({ end: "2" })]).toEqual([["2"], ["1"]]);

    const [all, one, cache] = [users.watch(), users.watch({ key: "2" }), await users.cache()];
    expect((await all.next()).value).toMatchObject({ changes: [{ key: "1" }, { key: "2" }] });
    expect((await one.next()).value).toMatchObject({ changes: [{ key: "2", value: ann }] });
    const { index } = await users.delete("1");
    await cache.reached(index);
    expect((await all.next()).value).toMatchObject({ changes: [{ type: "delete", key: "1" }] });
    expect([...cache]).toEqual([["2", ann]]);
    expect(() => cache.get("2")?.tags.push("shared")).toThrow(TypeError);
    await expect(users.put(undefined as never, ann)).rejects.toThrow("a key must be a non-empty");
  };
  await outcome(clock, run());
  await client.close();
});

test("a transaction reads and writes a table, and changing an object writes nothing", async () => {
  const { clock, client } = setUp();
  const users = client.table<User>("users");
  await outcome(clock, users.put("1", ann));
  const call = client.transaction(async (tx) => {
    (await tx.table(users).get("1"))?.tags.push("read");
    const bob = { name: "Bob", tags: ["new"] };
    tx.table(users).put("2", bob);
    bob.tags.push("written");
    const found = [await tx.table(users).get("1"), await tx.table(users).get("2")];
    tx.table(users).delete("1");
    return found;
  });
  const bob = { name: "Bob", tags: ["new"] };
  expect(await outcome(clock, call)).toEqual([ann, bob]);
  expect((await outcome(clock, client.range())).entries).toMatchObject([
    { key: "users/2", value: bob },
  ]);
  await client.close();
});

test("valueFromJson refuses an integer that it would round, but none that we write", async () => {
  expect(() => valueFromJson('{"id":1234567890123456789}')).toThrow("would be rounded");
  expect(valueFromJson('"1234567890123456789"')).toBe("1234567890123456789");
  await fc.assert(
    fc.property(fc.double({ min: 1e14, max: 1e23, noNaN: true }), (number) => {
      expect(valueFromJson(valueToJson([number, -number]))).toEqual([number, -number]);
    }),
  );
});

test("the error for an object that prints itself like a number names its class", () => {
  class Money {
    [inspect.custom](): string {
      return "19.99";
    }
  }
  const tagged = Object.assign(new Money(), { [Symbol.toStringTag]: "Decimal" });

  expect(() => toStored({ price: new Money() })).toThrow(/^value.price .*, not Money\(19.99\)$/);
  expect(() => toStored([tagged])).toThrow("not Decimal(19.99)");
});

test("a copy for a caller in the same thread is what the text would give, in the same order", async () => {
  const odd = fc.constantFrom<unknown>(
    -0,
    NaN,
    [undefined],
    { a: undefined },
    new Map(),
    Buffer.of(1),
  );
  const row = fc.dictionary(fc.constantFrom("b", "a", "$bytes"), fc.oneof(data, odd));
  await fc.assert(
    fc.property(row, (value) => {
      const copy = plainCopyOf(value, MAX_VALUE_LENGTH);
      fc.pre(copy !== undefined);
      const decoded = fromStored(toStored(value));
      expect(inspect(copy, { depth: null })).toBe(inspect(decoded, { depth: null }));
    }),
  );
});

test("data that is too long, too deep or part of itself gets no such copy", () => {
  const [cycle, long] = [{ self: {} }, "\0".repeat(MAX_VALUE_LENGTH / 6)];
  cycle.self = cycle;

  for (const value of [
    cycle,
    [long],
    { [long]: 1 },
    Array.from({ length: 20_000 }, () => new Date(0)),
  ])
    expect(plainCopyOf(value, MAX_VALUE_LENGTH)).toBeUndefined();
});
