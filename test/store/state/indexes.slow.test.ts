/** Compares indexes with filtering and sorting the rows, after random writes and steps of their builds. */

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { memoryTables } from "../../../src/tables/memory.ts";
import { clientIndex } from "../../../src/store/keys/client/table.ts";
import type { StoreCalls } from "../../../src/store/client/calls.ts";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";
import { STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import { adviceFor, type StoreCommand } from "../../../src/store/protocol/commands.ts";
import type { IndexRanges, IndexValue } from "../../../src/store/modules/protocol/index-types.ts";
import { partOf, type IndexDeclaration } from "../../../src/store/modules/protocol/indexes.ts";
import { machineQueryFrom } from "../../../src/store/protocol/queries.ts";
import { toStored } from "../../../src/store/protocol/values.ts";
import { TestStore } from "../support/test-store.ts";

const TEXTS = ["", "a", "a\0", "a\0a", "a\x01", "a\x02", "ab", "\ud7ff", "\ud800", "😀", "\uffff"];
const NUMBERS = [0, -0, 5e-324, -5e-324, 9, 10, -9, -10, 2 ** 53, -Number.MAX_VALUE];
const DATES = [-8.64e15, -1, 0, 9].map((ms) => new Date(ms));
const oddValue = fc.constantFrom<IndexValue>(...TEXTS, ...NUMBERS, ...DATES, true, false);
const fewValues = fc.oneof(fc.constantFrom<IndexValue>("a", "a\0", 0, -0), oddValue);

const rankOf = (value: unknown) => ["boolean", "object", "number", "string"].indexOf(typeof value);

function compare(left: unknown, right: unknown): number {
  if (!isIndexed(left) || !isIndexed(right))
    return Number(isIndexed(right)) - Number(isIndexed(left));
  const [first, second] = [left as number, right as number];
  return rankOf(left) - rankOf(right) || Number(first > second) - Number(first < second);
}

function compareAll(left: readonly unknown[], right: readonly unknown[]): number {
  return left.map((value, at) => compare(value, right[at])).find((order) => order !== 0) ?? 0;
}

const target = { module: "m", table: "t", isEnforced: true, awaitsMigration: false };
const LISTED: IndexDeclaration = { ...target, name: "listed", kind: "index", fields: ["a", "b"] };
const COUNT: IndexDeclaration = { ...target, name: "count", kind: "count", fields: ["a"] };
const UNIQUE: IndexDeclaration = { ...target, name: "unique", kind: "unique", fields: ["b"] };

type Data = Readonly<Record<string, unknown>>;

function newStore() {
  const bounds = { ...STORE_BOUNDS, indexRows: 2, rangeBytes: 60 };
  const store = new TestStore(new StoreMachine(memoryTables(), { bounds }));
  const ask = async (query: unknown) => ({
    answer: await store.machine.query(machineQueryFrom(query) as never),
  });
  const read = (index: IndexDeclaration) =>
    clientIndex({ bounds, ask } as unknown as StoreCalls, index) as unknown as IndexRanges<
      Data,
      readonly IndexValue[]
    > & {
      get(value: IndexValue): Promise<unknown>;
    };
  const declare = (...own: IndexDeclaration[]) =>
    store.apply({ type: "declare-indexes", indexes: own });
  const step = async (): Promise<void> => {
    for (const { id } of store.machine.indexes.all) await store.apply({ type: "build-index", id });
  };
  return { store, read, declare, step };
}

function operationOf([row, data]: readonly [string, Data | undefined]): StoreCommand<
  "put" | "delete"
> {
  const key = `m/t/${row}`;
  return data === undefined ? { type: "delete", key } : { type: "put", key, value: toStored(data) };
}

const field = fc.oneof(
  { arbitrary: fewValues, weight: 8 },
  { arbitrary: fc.constantFrom(undefined, null, ["a"]), weight: 1 },
);
const write = fc.tuple(
  fc.constantFrom("1", "10", "2", "a", "a\0", "a/b", "😀", "\uffff"),
  fc.option(fc.record({ a: field, b: field }), { nil: undefined }),
);
const transactions = fc.array(fc.array(write, { maxLength: 4 }), { maxLength: 12, size: "max" });
const bound = fc.option(fewValues, { nil: undefined, freq: 2 });
const range = fc.record({
  equal: fc.array(fewValues, { maxLength: 1 }),
  start: bound,
  end: bound,
  reverse: fc.boolean(),
  limit: fc.integer({ min: 1, max: 4 }),
});

const isIndexed = (value: unknown): boolean =>
  value !== undefined && value !== null && !Array.isArray(value);

describe("an index answers like filtering and sorting", () => {
  test("the texts of lists of values sort like these lists", async () => {
    const unit = fc.constantFrom(..."\0\x01\x02a\ud7fe\ud7ff\udfff\ud800\ue000\uffff".split(""));
    const value = fc.oneof(
      oddValue,
      fc.double({ noNaN: true }),
      fc.date({ noInvalidDate: true }),
      fc.string({ unit, maxLength: 3 }),
    );
    const list = fc.tuple(fc.oneof(fewValues, value), value);
    await fc.assert(
      fc.property(list, list, (left, right) => {
        const [first, second] = [left, right].map((all) => all.map(partOf).join(""));
        expect(Math.sign(compare(first, second))).toBe(Math.sign(compareAll(left, right)));
        expect(first?.isWellFormed()).toBe(true);
      }),
      { numRuns: 3000 },
    );
  });

  test("pages and counts are right after writes before, during and after the build", async () => {
    const ranges = fc.array(range, { minLength: 6, maxLength: 6 });
    await fc.assert(
      fc.property(transactions, fc.nat(8), ranges, async (all, declaredAt, asked) => {
        const { store, read, declare, step } = newStore();
        const rows = new Map<string, Data | undefined>();
        for (const [at, writes] of all.entries()) {
          if (at === declaredAt) await declare(LISTED, COUNT);
          await store.apply({
            type: "transaction",
            when: [],
            then: writes.map(operationOf),
            else: [],
          });
          for (const [row, data] of writes) rows.set(row, data);
          if (at % 2 === 1) await step();
        }
        await declare(LISTED, COUNT);
        for (let left = 4; left > 0; left -= 1) await step();

        const lists = [...rows].map(([row, data]) => [data?.["a"], data?.["b"], row] as const);
        for (const { equal, start, end, reverse, limit } of asked) {
          const expected = lists
            .filter((list) => isIndexed(list[0]) && compareAll(equal, list) === 0)
            .filter((list) => (start ?? end) === undefined || isIndexed(list[equal.length]))
            .filter((list) => start === undefined || compare(list[equal.length], start) >= 0)
            .filter((list) => end === undefined || compare(list[equal.length], end) < 0)
            .toSorted((left, right) => compareAll(left, right) * (reverse ? -1 : 1));
          const found: string[] = [];
          let after: string | undefined;
          do {
            const page = await read(LISTED).range({ equal, start, end, reverse, limit, after });
            found.push(...page.entries.map(({ key }) => key));
            after = page.next;
          } while (after !== undefined);
          expect(found).toEqual(expected.map(([, , row]) => row));
          for (const value of equal)
            expect(await read(COUNT).get(value)).toBe(
              lists.filter(([a]) => isIndexed(a) && compare(a, value) === 0).length,
            );
        }
      }),
      { numRuns: 100 },
    );
  });
});

describe("a unique index decides like a scan", () => {
  test("a transaction is refused exactly if two rows would have the same value at its end", async () => {
    await fc.assert(
      fc.property(transactions, async (all) => {
        const { store, read, declare } = newStore();
        await declare(UNIQUE);
        let rows = new Map<string, Data | undefined>();
        const valuesIn = (map: typeof rows) =>
          [...map]
            .map(([row, data]) => [data?.["b"] as IndexValue, row] as const)
            .filter(([b]) => isIndexed(b));
        for (const writes of all) {
          const next = new Map([...rows, ...writes]);
          const values = valuesIn(next);
          const isUnique = values.every(
            ([b], at) => values.findIndex(([other]) => compare(b, other) === 0) === at,
          );

          const { status } = await store.apply({
            type: "transaction",
            when: [],
            then: writes.map(operationOf),
            else: [],
          });

          expect(status).toBe(isUnique ? "committed" : "violation");
          if (isUnique) rows = next;
        }
        for (const [b, key] of valuesIn(rows))
          expect(await read(UNIQUE).get(b)).toMatchObject({ key });
      }),
      { numRuns: 100 },
    );
  });

  test("an index that is not enforced counts duplicates, and finds the row that is left", async () => {
    await fc.assert(
      fc.property(transactions, async (all) => {
        const { store, read, declare } = newStore();
        await declare({ ...UNIQUE, isEnforced: false });

        for (const writes of all)
          await store.apply({
            type: "transaction",
            when: [],
            then: writes.map(operationOf),
            else: [],
          });

        const rows = [...new Map(all.flat())]
          .map(([key, data]) => ({ key, b: data?.["b"] as IndexValue }))
          .filter(({ b }) => isIndexed(b));
        expect(store.machine.indexes.all[0]?.conflicts).toBe(
          rows.length - new Set(rows.map(({ b }) => partOf(b))).size,
        );
        for (const { key, b } of rows) {
          const isAlone = rows.every((other) => other.key === key || compare(b, other.b) !== 0);
          const found = await read(UNIQUE)
            .get(b)
            .catch((error: unknown) => error);
          expect(found).toMatchObject(isAlone ? { key } : { code: "RAFT_CONFLICT" });
        }
      }),
      { numRuns: 100 },
    );
  });

  test("a batch names its refused puts, and the others take effect", async () => {
    const { store, declare } = newStore();
    await declare(UNIQUE);
    const puts = [1, 1, 2].map((b, at) => operationOf([`${at}`, { b }])) as never;

    const result = await store.apply({ type: "batch", puts });

    expect(result).toMatchObject({ status: "refused-puts", violations: [{ key: "m/t/1" }] });
    expect(["0", "1", "2"].map((row) => store.get(`m/t/${row}`) !== undefined)).toEqual([
      true,
      false,
      true,
    ]);
  });
});

describe("builds and drops are a part of the state", () => {
  test("a member that restores a snapshot continues a build", async () => {
    const [first, second] = [newStore(), newStore()];
    for (const row of "abcde") await first.store.apply(operationOf([row, { a: 1 }]));
    await first.declare(COUNT);
    await first.step();

    await second.store.machine.restore(first.store.machine.snapshot());
    await second.store.apply(operationOf(["a", undefined]));
    await second.step();
    await second.step();

    expect(await second.read(COUNT).get(1)).toBe(4);
  });

  test("a drop leaves no entry, and a command that has read the index runs again", async () => {
    const { store, declare } = newStore();
    await declare(UNIQUE);
    for (const b of "abcde") await store.apply(operationOf([b, { b }]));
    const id = store.machine.indexes.all[0]?.id ?? "";
    const entries = [{ key: id + partOf("z") }];
    const effects = {
      type: "effects",
      parts: [{ reads: [], entries, operations: [], outcome: { type: "returned" } }],
    } as const;
    expect(await store.apply(effects)).toMatchObject({ status: "ended" });

    await store.apply({ type: "drop-index", id });
    expect(await store.apply(effects)).toEqual({ status: "again" });
    await store.apply(operationOf(["a", { b: "0" }]));
    for (const _ of [2, 3]) await store.apply({ type: "drop-index", id });

    const paths: string[] = [];
    for await (const page of store.machine.records()) paths.push(...page.map(([path]) => path));
    expect([
      store.machine.indexes.all,
      paths.filter((path) => path.startsWith("index-entries")),
    ]).toEqual([[], []]);
  });

  test("a full disk pauses builds, but not drops", () => {
    expect(adviceFor({ type: "build-index", id: "" })).toBe("refuse");
    expect(adviceFor({ type: "drop-index", id: "" })).toBe("accept");
  });
});
