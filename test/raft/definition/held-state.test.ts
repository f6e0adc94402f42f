/** The values of a definition: in commands, snapshots and comparisons. */

import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { systemClock, type Clock } from "../../../src/raft/interfaces/clock.ts";
import { HeldState } from "../../../src/raft/definition/held-state.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { copyOf, fromText, toText } from "../../../src/raft/definition/values.ts";

/** Each step seems to take long, so it gets a turn of its own. */
function held(value: object) {
  let now = 0;
  const clock = Object.assign(Object.create(systemClock) as Clock, { now: () => (now += 10) });
  const load = { graceMs: 0, isHolding: false, isStopped: false };
  const state = Object.assign(new HeldState(value), { host: { clock, load } });
  return { state, load };
}

async function restored<State extends object>(value: State): Promise<State> {
  const { state } = held({});
  await state.restore(held(value).state.snapshot(0), () => undefined);
  return state.value as State;
}

async function recordsOf(value: object): Promise<string[]> {
  const all: string[] = [];
  for await (const page of new HeldState(value).records([]))
    all.push(...page.map((record) => record.join(" ")));
  return all;
}

async function* streamOf(text: string): AsyncGenerator<Uint8Array> {
  for (const byte of Buffer.from(text)) yield Uint8Array.of(byte);
}

const rows = (length: number) => Array.from({ length }, (_, id) => ({ id }));
const key = fc.constantFrom(
  ..."a length $Map $$Map $Buffer $bigint $undefined $bare $sparse __proto__ $__proto__".split(" "),
);

test("every fit value survives a text, a copy and a snapshot @slow", async () => {
  const kinds = {
    withMap: true,
    withSet: true,
    withDate: true,
    withBigInt: true,
    withNullPrototype: true,
  };
  const odd = [
    -0,
    NaN,
    "\ud800\n",
    Buffer.alloc(50_000, "abc"),
    Uint8Array.of(1),
    Buffer.of(),
    Object.assign([], { 3: 1, length: 9 }),
    Object.assign(rows(300), { name: "a" }),
  ];
  const property = fc.property(fc.anything({ key, maxDepth: 3, ...kinds }), async (value) => {
    const copies = [
      fromText(toText("value", value), "trusted"),
      copyOf("value", value),
      ...(await restored([value])),
    ];
    for (const copy of copies) {
      expect(copy).toStrictEqual(value);
      expect(await recordsOf([copy])).toEqual(await recordsOf([value]));
    }
  });
  await fc.assert(property, { numRuns: 200, examples: [[odd]] });
});

test("any JSON is a fit command or a SyntaxError", async () => {
  const property = fc.property(fc.object({ key, maxDepth: 3 }), (json) => {
    try {
      toText("command", fromText(JSON.stringify(json), "new"));
      return true;
    } catch (error) {
      return error instanceof SyntaxError;
    }
  });
  await fc.assert(property);
  expect(() => fromText("[".repeat(600) + "]".repeat(600), "new")).toThrow(SyntaxError);
});

test("a snapshot keeps shared rows across slices, and a long cycle", async () => {
  const list: { id: number; next?: unknown }[] = rows(3000);
  for (const row of list) row.next = list[(row.id + 1) % 3000];

  const copy = await restored({ list, byId: new Map(list.entries()) });

  expect(copy.list.filter(({ id, next }) => next === copy.byId.get((id + 1) % 3000)).length).toBe(
    3000,
  );
});

test("a snapshot keeps what is frozen or sealed, also a Map as immer freezes it", async () => {
  const map = Object.freeze(Object.assign(new Map([[1, 2]]), { clear: parseInt }));

  const copy = await restored({ map, list: Object.freeze([{}]), row: Object.seal({ n: 1 }) });

  expect([copy.list, copy.list[0], copy.row].map(Object.isFrozen)).toEqual([true, false, false]);
  expect(Object.isSealed(copy.row)).toBe(true);
  expect(() => copy.map.clear()).toThrow("frozen");
  expect(copy.map.get(1)).toBe(2);
});

const draft = Proxy.revocable({}, {});
draft.revoke();

test.each<[string, () => unknown]>([
  [" has the key Symbol(meta)", () => Object.defineProperty({}, Symbol("meta"), {})],
  [".a is not enumerable", () => Object.defineProperty({}, "a", {})],
  [".a is locked", () => Object.defineProperty({}, "a", { enumerable: true })],
  [".a is a function", () => Object.defineProperty({}, "a", { get: () => 1 })],
  [" is a Map with the field a", () => Object.assign(new Map(), { a: 1 })],
  [" is an instance of Float64Array", () => new Float64Array(1)],
  [" is a Proxy", () => draft.proxy],
])("a check finds that state.odd%s, and a snapshot fails", async (text, make) => {
  const value = { odd: make(), total: 1 };
  const { state } = held(value);

  state.onApplied(1);

  expect(state.unserializable).toContain(`state.odd${text}`);
  await expect(restored(value)).rejects.toThrow(`state.odd${text}`);
  expect(() => toText("initial", value)).toThrow(TypeError);
});

test.each([
  ['{"state":{},"logged":[]}', "RAFT_FORMAT_VERSION"],
  ['["state 2",0]\n[[],"a",1,[-1]]\n', "RAFT_FORMAT_VERSION"],
  ['["state 3",0]\n[[],"a",1]\n', "RAFT_CORRUPT"],
])("the snapshot %j is refused with %s", async (text, code) => {
  const { state } = held({ kept: 1 });

  await expect(state.restore(streamOf(text), () => undefined)).rejects.toMatchObject({ code });

  expect(state.value).toEqual({ kept: 1 });
});

test("a snapshot keeps shared rows although it needs several maps to number them @slow", async () => {
  const all = Array.from({ length: 530_000 }, () => ({}));

  const copy = await restored({ all, first: all[0], last: all.at(-1) });

  expect([copy.first === copy.all[0], copy.last === copy.all.at(-1)]).toEqual([true, true]);
});

test("commands wait for the walk, but not for the consumer of a snapshot", async () => {
  const { state, load } = held(Object.fromEntries(rows(13_000).entries()));

  await state.snapshot(0).next();
  expect(load).toMatchObject({ isHolding: true, graceMs: 50 });
  await state.busy;

  expect([state.busy, load.isHolding]).toEqual([undefined, false]);
});

test("a stop ends a comparison", async () => {
  const { state, load } = held(rows(5000));
  const page = state.records([]).next();

  load.isStopped = true;

  await expect(page).rejects.toMatchObject({ code: "RAFT_STOPPED" });
  expect(state.busy).toBeUndefined();
});

test("records name the row, and ignore sharing and the order of fields", async () => {
  const list = rows(100);
  const before = await recordsOf({ a: list, b: list });

  const after = await recordsOf({ b: rows(100).with(7, { id: 0 }), a: rows(100) });

  expect(after.filter((each) => !before.includes(each))).toEqual([
    expect.stringContaining("state/b[7] "),
  ]);
  expect(await recordsOf(new Set([1, 2]))).not.toEqual(await recordsOf(new Set([2, 1])));
});

test.each([
  ["shows the growth of a large state at once", true],
  ["does not count with another clock, so that a seed can be replayed", false],
])("the size of the heap %s", (_, isReal) => {
  const value = { rows: Array.from({ length: 10_000 }, () => 0), odd: 0 as unknown };
  let now = 0;
  const clock = isReal ? systemClock : (Object.create(systemClock) as Clock);
  const spy = vi.spyOn(systemClock, "now").mockImplementation(() => now);
  onTestFinished(() => spy.mockRestore());
  const state = Object.assign(new HeldState(value), { host: { clock, logger: silentLogger } });
  state.onApplied(1);
  value.odd = () => 1;

  now += 200;
  state.onApplied(1);

  expect(state.unserializable !== undefined).toBe(isReal);
  state.onTurn((now += 500));
  expect(state.unserializable).toContain("state.odd");
});
