/** The state machine of `replicate`: its values, its reads, and its commands. */

import { isDeepStrictEqual } from "node:util";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { jsonCommand, resultFrom } from "../../../src/replicate/definition/commands.ts";
import { copy } from "../../../src/replicate/draft/copier.ts";
import { fromText, toText } from "../../../src/raft/codec/values.ts";
import { member } from "./lone-machine.ts";

/** Matches the error of a command that has failed with this text. */
const failure = (text: string) =>
  expect.objectContaining({
    code: "RAFT_APPLY_FAILED",
    outcome: "rejected",
    message: expect.stringContaining(text),
  });

test("every fit value comes back unchanged, also with fields that look like tags", async () => {
  const key = fc.constantFrom(
    "a",
    "$Map",
    "$$Map",
    "$undefined",
    "$same",
    "$error",
    "$bare",
    "$sparse",
    "__proto__",
    "$__proto__",
  );
  const values = fc.anything({
    key,
    withMap: true,
    withSet: true,
    withDate: true,
    withBigInt: true,
    withNullPrototype: true,
    maxDepth: 3,
  });
  const sparse = Object.assign([], { 3: 1, name: "a" });
  await fc.assert(
    fc.property(values, (value) => {
      expect(fromText(toText("value", value), "trusted")).toStrictEqual(value);
    }),
    { numRuns: 300, examples: [[[Infinity, -0, NaN, sparse]]] },
  );
});

test("a snapshot keeps Infinity, Map, Set and Date, and an object that occurs twice", async () => {
  const initial = {
    min: Infinity,
    at: new Date(5),
    byId: new Map<number, object>(),
    all: new Set<object>(),
  };
  const [first, second] = [
    member(initial, ({ byId, all }) => void all.add(byId.set(1, {}).get(1) ?? {})),
    member(initial),
  ];
  first.change();

  await second.restore(first.snapshot());

  expect(second.read()).toEqual({ ...initial, byId: new Map([[1, {}]]), all: new Set([{}]) });
  expect(second.read(({ byId, all }) => all.has(byId.get(1) ?? {}))).toBe(true);
});

test("an unserializable value is refused with its path in initial and in a command", () => {
  expect(() => member({ list: [/a/] })).toThrow("initial.list[0] is an instance of RegExp");
  expect(() => jsonCommand("a", { run: parseInt })).toThrow("input.run is a function");
});

const revoked = Proxy.revocable({}, {});
revoked.revoke();

test.each<[string, () => unknown]>([
  ["state.odd is an instance of RegExp", () => /a/],
  ["state.odd is a function", () => parseInt],
  ["state.odd[1].a is a symbol", () => [0, { a: Symbol("a") }]],
  ["state.odd has the key Symbol(meta)", () => Object.defineProperty({}, Symbol("meta"), {})],
  ["state.odd.a is not enumerable", () => Object.defineProperty({}, "a", {})],
  ["state.odd.a is locked", () => Object.defineProperty({}, "a", { enumerable: true })],
  ["state.odd is a Map with the field a", () => Object.assign(new Map(), { a: 1 })],
  ["state.odd is an instance of Float64Array", () => new Float64Array(1)],
  ["state.odd is an array, and cannot store the field index", () => /a/.exec("a")],
  ["state.odd has more than 1000000 holes", () => Object.assign([], { 2_000_000: 1 })],
  ["revoked", () => revoked.proxy],
])("a command fails without an effect if %s", (text, make) => {
  const machine = member(
    { total: 1 },
    (state) => void Object.assign(state, { total: 2, odd: make() }),
  );

  expect(machine.change).toThrow(failure(text));

  expect(machine.read()).toEqual({ total: 1 });
});

const SHELF = {
  list: [2, 1],
  map: new Map([["a", { n: 1 }]]),
  set: new Set([{ n: 1 }]),
  at: new Date(5),
};

test("a read that returns an iterator is told so", () => {
  expect(() => member(SHELF).read(({ map }) => ({ ids: map.keys() }))).toThrow(
    "answer.ids is an instance of Iterator",
  );
});

const rowsOf = (length: number) => new Map(Array.from({ length }, (_, id) => [id, { id }]));

describe.each([2, 6000])("a state with %i rows", (size) => {
  test("a selector that remembers its result by the root sees each change, and runs once for each", () => {
    const machine = member(
      { rows: rowsOf(size) },
      ({ rows }) => void rows.set(rows.size, { id: 0 }),
    );
    const results = new Map<object, number>();
    const selectTotal = (state: { rows: Map<number, object> }) =>
      results.get(state) ?? results.set(state, state.rows.size).get(state);

    const totals = [1, 2, 3].map(
      () => (machine.change(), [1, 2].map(() => machine.read(selectTotal))),
    );

    expect(totals).toEqual([1, 2, 3].map((added) => [size + added, size + added]));
    expect(results.size).toBe(3);
  });

  test("a read can pass the state to copy and isDeepStrictEqual, and structuredClone throws", () => {
    const machine = member({ rows: rowsOf(size) });

    expect(machine.read((state) => copy(state).rows.set(-1, { id: 0 }).size)).toBe(size + 1);
    expect(() => machine.read((state) => structuredClone(state))).toThrow("could not be cloned");
    expect(() => machine.read(({ rows }) => structuredClone(rows))).toThrow("needs copy()");
    expect(machine.read(({ rows }) => isDeepStrictEqual(rows, rowsOf(size)))).toBe(true);
  });
});

test("a read gets a new root after a snapshot has replaced the state", async () => {
  const [source, target] = [
    member({ total: 0 }, (state) => (state.total = 5)),
    member({ total: 0 }),
  ];
  source.change();
  expect(target.read(({ total }) => total)).toBe(0);

  await target.restore(source.snapshot());

  expect(target.read(({ total }) => total)).toBe(5);
});

test("a very large result causes one warning, whose advice avoids it", () => {
  const returning = member({ rows: rowsOf(10_000) }, (state) => state.rows.set(0, { id: 0 }));
  const advised = member({ rows: rowsOf(10_000) }, (state) => void state.rows.set(0, { id: 0 }));
  const small = member({ rows: rowsOf(100) }, (state) => state.rows.set(0, { id: 0 }));

  for (const each of [returning, returning, advised, small]) each.change();

  expect(
    returning.logger.text.match(/the command change has returned \d+ kB.* void /g),
  ).toHaveLength(1);
  expect(advised.logger.text + small.logger.text).toBe("");
});

test.each<unknown>([
  { admin: true },
  { constructor: { name: "Map" } },
  { constructor: { name: { toString: 1 } } },
  new Date(5),
  new Map(),
])("a row with the key __proto__ fails its command, case %#", (row) => {
  const machine = member({ users: { ann: 1 } }, ({ users }) =>
    Reflect.set(users, "__proto__", row),
  );

  expect(machine.change).toThrow(failure("state.users cannot store __proto__"));
});

class Day extends Date {
  next(): Day {
    return new Day(this.getTime() + 86_400_000);
  }
}

test.each<object>([
  new Day(5),
  new (class extends Day {})(5),
  new (class Date {
    day = 5;
  })(),
  new (class Buffer {
    size = 5;
  })(),
])("a class that only resembles a built-in one fails its command, case %#", (odd) => {
  const machine = member({}, (state) => void Object.assign(state, { odd }));

  expect(machine.change).toThrow(failure("state.odd is an instance of"));
});

test("a subclass of Date without methods, as fake timers have it, is a Date", () => {
  expect(member({ at: new (class extends Date {})(5) }).read()).toEqual({ at: new Date(5) });
});

test("a getter is refused in initial, and in a command, and never runs", () => {
  const odd = {
    get mean(): number {
      throw new Error("no rows");
    },
  };
  const machine = member({}, (state) => void Object.assign(state, { odd }));

  expect(machine.change).toThrow(failure("state.odd.mean is a function"));
  expect(() => member(odd)).toThrow("initial.mean is a function");
});

test("an array with as many holes as named fields comes back unchanged", () => {
  const list = Object.assign([], { 1: "a", "-1": "b" });

  expect(Object.keys(member(list).read() as object)).toEqual(["1", "-1"]);
});

test.each([3, 301, 5000])("an array of %i items keeps its named field", (length) => {
  const list = Object.assign(Array.from({ length }).fill(0), { name: "a" });

  expect(member(list).read()).toHaveProperty("name", "a");
});

test.each([2 ** 32 - 1, -1])("a short command cannot claim an array of length %i", (length) => {
  const machine = member({});
  const line = `change\t${JSON.stringify({ $sparse: { length } })}`;

  expect(() => machine.machine.prepare(Buffer.from(`+${line}`))).toThrow("not a name with JSON");
  expect(() => resultFrom(machine.run(Buffer.from(`\n${line}`)))).toThrow("not a name with JSON");
  expect(() => jsonCommand("a", { list: Object.assign([], { 9: 1 }) })).toThrow("input.list has");
});

test.each<() => unknown>([
  () => Promise.reject(new Error("late")),
  ...[{ toString: 1 }, Object.assign(new Error("a"), { message: 404 })].map((thrown) => () => {
    throw thrown as Error;
  }),
])("an unusual failure of a command fails only its call, case %#", (change) => {
  expect(member({}, change).change).toThrow(failure(""));
});

test("a state that a command has frozen takes the next command", () => {
  const machine = member({ users: 0 }, (state) => ((state.users += 1), Object.freeze(state)));

  machine.change();
  machine.change();

  expect(machine.read()).toEqual({ users: 2 });
});
