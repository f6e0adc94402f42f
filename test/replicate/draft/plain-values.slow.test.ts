/** A draft and a view behave like the plain value, or throw. Their patches say what has changed, and not more. */

import assert from "node:assert/strict";
import { inspect, isDeepStrictEqual } from "node:util";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { copy, Notifier, Refusal, type Wait } from "../../../src/raft/index.ts";
import { loneMachine, member } from "../definition/lone-machine.ts";

const shelf = () => ({
  list: [{ id: 2 }, { id: 1 }],
  map: new Map([["a", { n: 1 }]]),
  set: new Set([1, 2]),
  at: new Date(5),
  bytes: Uint8Array.of(1, 2),
});
type Shelf = ReturnType<typeof shelf>;

const schema = z.object({
  list: z.array(z.object({ id: z.int() })),
  map: z.map(z.string(), z.object({ n: z.int() })),
  set: z.set(z.int()),
  at: z.date(),
});

describe.each([
  ["a command", (look: (state: Shelf) => unknown) => member(shelf(), look).change()],
  ["a read", (look: (state: Shelf) => unknown) => member(shelf()).read(look)],
])("the state in %s", (_, run) => {
  test.each<[string, (state: Shelf) => unknown]>([
    [
      "isDeepStrictEqual",
      (state) => [isDeepStrictEqual(state, shelf()), isDeepStrictEqual(shelf(), state)],
    ],
    [
      "a comparison of sets",
      ({ set }) => [new Set([1, 3]), new Set([2, 1])].map((each) => isDeepStrictEqual(set, each)),
    ],
    ["a comparison of maps", ({ map }) => isDeepStrictEqual(new Map([["a", { n: 2 }]]), map)],
    ["assert.deepEqual", (state) => assert.deepEqual(state, shelf())],
    ["JSON.stringify", (state) => JSON.stringify(state)],
    ["inspect", ({ map, set }) => inspect([set, map.size])],
    ["a schema of zod", (state) => schema.parse(state)],
    ["copy", (state) => copy(state)],
    [
      "instanceof",
      ({ list, map, set, at }) => [
        Array.isArray(list),
        map instanceof Map,
        set instanceof Set,
        at instanceof Date,
      ],
    ],
    ["===", ({ list }) => list.includes(list[1] as { id: number })],
    [
      "a method of sets",
      ({ set }) => [set.difference(new Set([1])), new Set([2, 5]).intersection(set)],
    ],
    [
      "an iterator after a break",
      ({ set }) => ((values) => [values.next().value, ...values])(set.values()),
    ],
    ["concat and flat", ({ list }) => [[list].flat(), list.concat(list)]],
    [
      "a key of the prototype",
      ({ list: [row = {}] }) => ["toString" in row, Object.hasOwn(row, "toString")],
    ],
  ])("%s gives what it gives for a plain value", (__, look) => {
    expect(run(look)).toEqual(look(shelf()));
  });
});

const print = (state: object) => inspect(state, { depth: null });

test("inspect prints a draft and a view like the plain value, with its cycles", () => {
  const change = (state: Shelf) => {
    const all: unknown[] = [state, Object.create(null)];
    all.push(all, new Map([[1, all]]), new Set([state]));
    const before = print(Object.assign(state, { all }));
    state.map.set("b", { n: state.list.push({ id: 3 }) });
    return [before, print(state)];
  };
  const [plain, own] = [
    shelf(),
    loneMachine({ name: "test", initial: shelf(), commands: { change, print } }),
  ];

  expect(own.propose("change")).toEqual(change(plain));
  expect(own.propose("print")).toBe(print(plain));
  expect(own.query(print)).toBe(`Proxy(${print(plain)})`);
});

test.each<[string, (state: Shelf) => unknown]>([
  ["could not be cloned", (state) => structuredClone(state.map)],
  [
    "state.list[0] can store a only as an ordinary field",
    ({ list }) => Object.defineProperty(list[0], "a", { value: 1 }),
  ],
  [
    "state.list is an array, and cannot store the field name",
    ({ list }) => Object.assign(list, { name: "a" }),
  ],
  [
    "state.list[0] cannot get another prototype",
    ({ list }) => Object.setPrototypeOf(list[0], null),
  ],
  [
    "state.list[0] was frozen",
    ({ list }) => Object.assign(Object.freeze(list[0]) as object, { id: 5 }),
  ],
  ["state cannot store the key Symbol(a)", (state) => Object.assign(state, { [Symbol("a")]: 1 })],
  [
    "state.map was changed through Map.prototype",
    ({ map }) => void Map.prototype.set.call(map, "b", {}),
  ],
  ["state.at is a Date with the field zone", ({ at }) => void Object.assign(at, { zone: 1 })],
  [
    "state.bytes is a Uint8Array with a named field",
    ({ bytes }) => void Object.assign(bytes, { name: 1 }),
  ],
  [
    "state.file is a Buffer with a named field",
    (state) => void Object.assign(state, { file: Object.assign(Buffer.of(), { name: 1 }) }),
  ],
  // `Reflect.set` ignores a frozen object, like an assignment in sloppy mode.
  ["a Map of the state cannot store the field b", ({ map }) => Reflect.set(map, "b", 1)],
  [
    "state.child is an instance of",
    (state) => void Object.assign(state, { child: Object.create(state) as object }),
  ],
  ["state.set[…] is a function", ({ set }) => void set.add(parseInt as never)],
  [
    "state.view shares its memory with state.bytes",
    (state) => void Object.assign(state, { view: state.bytes.subarray(1) }),
  ],
  [
    "state.rows[1] shares its memory with state.rows[0]",
    (state) =>
      void Object.assign(state, { rows: ((all) => [all, all.subarray(4)])(new Uint8Array(8)) }),
  ],
])("a command fails without an effect, and says: %s", (text, change) => {
  const machine = member(shelf(), (state) => (state.list.push({ id: 3 }), change(state)));

  expect(machine.change).toThrow(text);

  expect(machine.read()).toEqual(shelf());
});

test("a part of the state that a command has kept fails the next command, and changes nothing", () => {
  let kept: { id: number } | undefined;
  const machine = member(
    shelf(),
    (state) => void state.list.push((kept ??= state.list[0]) as { id: number }),
  );
  machine.change();

  expect(machine.change).toThrow("state.list[3] belongs to an earlier command");
  expect(() => Object.assign(kept as object, { id: 7 })).toThrow("keep copy(value)");
  expect(machine.read(({ list }) => list.map(({ id }) => id))).toEqual([2, 1, 2]);
});

test.each<(state: Shelf) => unknown>([
  ({ list }) => list.pop(),
  ({ list }) => Object.assign(Object.getOwnPropertyDescriptor(list, 0)?.value as object, { id: 0 }),
  ({ map }) => [...map.values()].map((row) => (row.n = 2)),
  ({ map }) => map.getOrInsert("b", { n: 0 }),
  ({ set }) => set.clear(),
  (state) => Object.freeze(state),
])("a read cannot change the state, case %#", (change) => {
  const machine = member(shelf());

  expect(() => machine.read(change)).toThrow("a read cannot change the state");

  expect(machine.read()).toEqual(shelf());
});

test("a read that changes a date or bytes changes only its own copy", () => {
  const machine = member(shelf());

  machine.read(({ at, bytes }) => [at.setTime(0), bytes.fill(0)]);

  expect(machine.read(({ at, bytes }) => [at.getTime(), ...bytes])).toEqual([5, 1, 2]);
});

type Row = { id: number; done: boolean };
const rows = (): Row[] => Array.from({ length: 5000 }, (_, id) => ({ id, done: false }));

const large = () => ({
  list: rows(),
  done: [] as Row[],
  map: new Map(rows().entries()),
  byName: Object.fromEntries(rows().map((row) => [`r${row.id}`, row])),
  numbers: rows().map(({ id }) => id % 100),
  boards: [{ cards: rows() }],
  bits: new Uint8Array(100_000),
});

describe("the patch for a change among 5,000 rows", () => {
  const row = { id: 70.5, done: true };
  const deeplyFrozen = <Value>(value: Value): Value => {
    if (typeof value === "object" && !ArrayBuffer.isView(value) && !Object.isFrozen(value))
      Object.values(Object.freeze(value) as object).forEach(deeplyFrozen);
    return value;
  };

  test.each<[string, (state: ReturnType<typeof large>) => unknown]>([
    ["filter", (state) => (state.list = state.list.filter(({ id }) => id !== 70))],
    ["filter into another field", (state) => (state.done = state.list.filter(({ id }) => id > 9))],
    [
      "map",
      (state) =>
        (state.list = state.list.map((each) => (each.id === 70 ? { ...each, done: true } : each))),
    ],
    ["a spread of an array", (state) => (state.numbers = [7, ...state.numbers, 8])],
    [
      "a spread of an object",
      (state) => (state.byName = { ...state.byName, r70: row, added: row }),
    ],
    ["a copy of a Map", (state) => (state.map = new Map(state.map).set(70, row))],
    [
      "a nested reducer",
      (state) => (state.boards = state.boards.map(({ cards }) => ({ cards: [...cards, row] }))),
    ],
    [
      "a reducer that freezes",
      (state) => Object.assign(state, deeplyFrozen({ ...state, list: [row, ...state.list] })),
    ],
    ["shift and push", ({ list }) => list.push(list.shift() as Row)],
    // oxlint-disable-next-line unicorn/no-array-sort -- The change in place is what is tested.
    ["push and sort", ({ list }) => (list.push(row), list.sort((one, other) => one.id - other.id))],
    ["the built-in splice", ({ list }) => Array.prototype.splice.call(list, 3, 1)],
    ["two distant bytes", ({ bits }) => (bits[5] = bits[90_000] = 1)],
  ])("%s logs less than 250 bytes", (_, change) => {
    const [machine, plain] = [member(large(), (state) => void change(state)), large()];

    machine.change();

    change(plain);
    expect(isDeepStrictEqual(machine.read(), plain)).toBe(true);
    expect(machine.lastBytes()).toBeLessThan(250);
  });
});

test("200,000 keys expire in one command, also from the front of a Map", () => {
  const initial = new Map(Array.from({ length: 200_001 }, (_, key) => [key, key]));
  const machine = member(initial, (all) => {
    while (all.size > 1) all.delete(all.keys().next().value as number);
  });

  machine.change();

  expect(machine.read()).toEqual(new Map([[200_000, 200_000]]));
});

test("a command can store a chain of any depth, and change its end", () => {
  type Link = { next?: Link; isLast?: true };
  const end = (link: Link): Link => {
    let each = link;
    while (each.next) each = each.next;
    return each;
  };
  const machine = member<Link>({}, (first) => {
    let last = end(first);
    for (let count = 0; count < 20_000; count += 1) last = last.next = {};
    last.isLast = true;
  });

  machine.change();
  machine.change();

  expect(machine.read((first) => end(first).isLast)).toBe(true);
});

test("a notification wakes a query where the patch is applied, and only if its command has succeeded", () => {
  const [leader, follower] = [0, 1].map(() => {
    const notifier = new Notifier();
    const send = (letters: Map<string, string>, to: string): void => {
      letters.set(to, "hello");
      notifier.notify("ann");
      if (to !== "ann") throw new Refusal("UNKNOWN");
    };
    const query = (letters: Map<string, string>, user: string) =>
      letters.get(user) ?? notifier.wait(user);
    return loneMachine({ name: "mail", initial: new Map(), commands: { send }, query });
  }) as [ReturnType<typeof loneMachine>, ReturnType<typeof loneMachine>];
  const waits = [leader, follower].map((each) => each.query("ann") as Wait);

  expect(() => leader.propose("send", "bob")).toThrow("UNKNOWN");
  void follower.apply(leader.log.slice(-1));
  expect(waits.map(({ isOver }) => isOver)).toEqual([false, false]);
  leader.propose("send", "ann");
  expect(waits.map(({ isOver }) => isOver)).toEqual([true, false]);
  void follower.apply(leader.log.slice(-1));

  expect(waits.map(({ isOver }) => isOver)).toEqual([true, true]);
  expect(follower.query("ann")).toBe("hello");
});

test.each([[42], [undefined], [null], [5n], [[[]]], [{ version: 2 }]])(
  "a notification of %o wakes the query that waits for it",
  (subject) => {
    const notifier = new Notifier();
    const commands = { send: () => notifier.notify(subject as never) };
    const machine = loneMachine({
      name: "mail",
      initial: {},
      commands,
      query: () => notifier.wait(subject as never),
    });
    const wait = machine.query(undefined) as Wait;

    machine.propose("send");

    expect(wait.isOver).toBe(true);
  },
);

test("a read gets its own date, although a view that was kept has handed one out", () => {
  const machine = member(shelf());
  let kept = shelf();
  machine.read((state) => void (kept = state));

  kept.at.setTime(6);

  expect(machine.read(({ at }) => at.getTime())).toBe(5);
});

test("a command fails if it stores more bytes than any text can hold", () => {
  const machine = member(shelf(), (state) => void (state.bytes = new Uint8Array(410_000_000)));

  expect(machine.change).toThrow(expect.objectContaining({ code: "RAFT_TOO_LARGE" }));

  expect(machine.read()).toEqual(shelf());
});
