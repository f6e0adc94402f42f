/** The machine of `replicate`: its values, its reads, and changes of `initial`. */

import fc from "fast-check";
import { expect, test } from "vitest";
import { Coordinator } from "../../../src/raft/json/coordinator.ts";
import { jsonCommand, resultFrom } from "../../../src/raft/json/definition.ts";
import { Machine } from "../../../src/raft/json/machine.ts";
import { fromText, toText } from "../../../src/raft/json/values.ts";
import { Lines } from "../../store/embed/members.ts";
import { ManualTimers } from "../../support/manual-clock.ts";

function member<State extends object>(initial: State, apply: (state: State) => unknown = () => 0) {
  const logger = new Lines();
  const machine = new Machine({ name: "test", initial, apply: (state) => apply(state as State) });
  const coordinator = new Coordinator(machine);
  coordinator.start({ logger, clock: new ManualTimers() });
  return Object.assign(machine, {
    logger,
    coordinator,
    decide: () => coordinator.decide({ term: 1, time: 0, formatVersion: 1 }, { all: [] } as never),
    run: (index: number, payload: Uint8Array = jsonCommand(1)) =>
      (machine.apply([{ index, term: 1, time: 0, payload }]) as [string])[0],
    read: (select?: (state: State) => unknown) => machine.query(select),
  });
}

test("every fit value comes back unchanged, also with fields that look like tags", () => {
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
  fc.assert(
    fc.property(values, (value) => {
      expect(fromText(toText("value", value), true)).toStrictEqual(value);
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
  first.run(1);

  await second.restore(first.snapshot());

  expect(second.read()).toEqual({ ...initial, byId: new Map([[1, {}]]), all: new Set([{}]) });
  expect(second.read(({ byId, all }) => all.has(byId.get(1) ?? {}))).toBe(true);
});

test("an unfit value is refused with its path in initial and in a command", () => {
  expect(() => member({ list: [/a/] })).toThrow("initial.list[0] is an instance of RegExp");
  expect(() => jsonCommand({ run: parseInt })).toThrow("command.run is a function");
});

test.each<[string, (state: object) => unknown]>([
  ["is an instance of RegExp", () => /a/],
  ["is a function", () => parseInt],
])("a value in the state that %s is logged, and snapshots go on", async (text, make) => {
  const machine = member({ total: 1 }, (state) => void Object.assign(state, { odd: make(state) }));

  machine.run(1);

  expect(machine.logger.text).toMatch(new RegExp(`state.odd.* ${text}`));
  await machine.restore(machine.snapshot());
  expect(machine.read(({ total }) => total)).toBe(1);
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

test.each<(state: typeof SHELF) => unknown>([
  ({ list }) => list.pop(),
  ({ list }) => (list[0] = 7),
  ({ map }) => map.clear(),
  ({ map }) => Object.assign(map.get("a") ?? {}, { n: 2 }),
  ({ map }) => map.forEach((row) => (row.n = 2)),
  ({ set }) => [...set].map((row) => (row.n = 2)),
  (state) => state.at.setTime(9) && Object.freeze(state),
])("a read cannot change the state: %s", (select) => {
  const machine = member(SHELF);

  expect(() => machine.read(select)).toThrow("must not change the state");

  expect(machine.read((state) => [state, state.map.size])).toEqual([SHELF, 1]);
});

test("old code, a replay and a restore agree on a new field once it is in the log", async () => {
  const old = member({ total: 0 }, (state) => (state.total += 1));
  const next = () => member({ calls: 0, total: 100 }, (state) => [state.calls++, state.total++]);
  const [replayed, restored] = [next(), next()];
  const first = old.decide();
  for (const each of [old, replayed]) {
    each.run(1, first);
    each.run(2);
  }
  await restored.restore(old.snapshot());
  expect(restored.coordinator.holdsCommands).toBe(true);
  const all = [old, replayed, restored];

  const outdated = restored.decide();
  for (const each of all) {
    each.run(3);
    each.run(4, outdated);
  }
  const current = restored.decide();
  for (const each of all) each.run(5, current);

  expect(all.map((each) => JSON.stringify(each.read()))).toEqual(
    all.map(() => '{"total":2,"calls":1}'),
  );
  expect(restored.decide()).toBeUndefined();
  expect(() => restored.checkCommand(current as Uint8Array)).toThrow("not JSON");
});

test.each<unknown>([
  { admin: true },
  { constructor: { name: "Map" } },
  { constructor: { name: { toString: 1 } } },
  new Date(5),
  new Map(),
])("a row with the key __proto__ is logged, and the others survive, case %#", async (row) => {
  const initial = { users: { ann: 1 } };
  const machine = member(initial, ({ users }) => Reflect.set(users, "__proto__", row));

  machine.run(1);
  await machine.restore(machine.snapshot());

  expect(machine.logger.text).toMatch(/state.users .*__proto__/);
  expect(machine.read()).toEqual(initial);
});

test("a getter is refused in initial, and never runs in the state", () => {
  const odd = {
    get mean(): number {
      throw new Error("no rows");
    },
  };
  const machine = member({}, (state) => void Object.assign(state, { odd }));

  machine.run(1);

  expect(machine.logger.text).toContain("state.odd.mean is a function");
  expect(() => member(odd)).toThrow("initial.mean is a function");
});

test("an array with as many holes as named fields comes back unchanged", () => {
  const list = Object.assign([], { 1: "a", "-1": "b" });

  expect(Object.keys(member(list).read() as object)).toEqual(["1", "-1"]);
});

test.each([2 ** 32 - 1, -1])("a short command cannot claim an array of length %i", (length) => {
  const machine = member({});
  const payload = Buffer.from(JSON.stringify({ $sparse: { length } }));

  expect(() => machine.checkCommand(payload)).toThrow("not JSON");
  expect(() => resultFrom(machine.run(1, payload))).toThrow("not JSON");
  expect(() => jsonCommand({ list: Object.assign([], { 9: 1 }) })).toThrow("command.list has");
});

test.each<() => unknown>([
  () => Promise.reject(new Error("late")),
  ...[{ toString: 1 }, Object.assign(new Error("a"), { message: 404 })].map((thrown) => () => {
    throw thrown as Error;
  }),
])("an unusual failure of apply fails only its call, case %#", (apply) => {
  const result = member({}, apply).run(1);

  expect(() => resultFrom(result)).toThrow(expect.objectContaining({ code: "RAFT_APPLY_FAILED" }));
});

test("a new field that has outgrown a command is logged without its value, and the log says so", () => {
  const machine = member({ text: "" }, (state) => void (state.text = "a".repeat(9_000_000)));
  machine.run(1, member({}).decide());
  machine.run(2);

  machine.run(3, machine.decide());

  expect([machine.decide(), machine.read(({ text }) => text.length)]).toEqual([undefined, 9e6]);
  expect(machine.logger.text).toContain("cannot log the values of text");
});

test("a replay with a fix finds that the command has failed in the cluster", () => {
  const [buggy, fixed] = [member({}, () => JSON.parse("{")), member({})];
  for (const each of [buggy, fixed]) each.run(7);
  const decision = { type: "exceptions", after: 7, exceptions: buggy.header.exceptions };

  for (const each of [buggy, fixed]) each.run(8, Buffer.from(`=${JSON.stringify(decision)}`));

  expect(buggy.doubt).toBeUndefined();
  expect(fixed.doubt).toMatch(/command 7 has failed.*needs a new version/);
});

test("a state that apply has frozen takes the next command", () => {
  const machine = member({ users: 0 }, (state) => ((state.users += 1), Object.freeze(state)));

  for (const index of [1, 2]) machine.run(index);

  expect(machine.read()).toEqual({ users: 2 });
});
