/** The values of a definition: in commands, snapshots and comparisons. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { systemClock, type Clock } from "../../../src/raft/interfaces/clock.ts";
import { HeldState } from "../../../src/replicate/definition/held-state.ts";
import { Draft } from "../../../src/replicate/draft/draft.ts";
import { copyOf, fromText, toText } from "../../../src/raft/codec/values.ts";
import { command, dump, initial, run } from "../draft/programs.ts";
import { member } from "./lone-machine.ts";

/** Each step seems to take long, so it gets a turn of its own. */
function held(value: object) {
  let now = 0;
  const clock = Object.assign(Object.create(systemClock) as Clock, { now: () => (now += 10) });
  const load = { graceMs: 0, isHolding: false, isStopped: false };
  const state = Object.assign(new HeldState(value), { host: { clock, load } });
  return { state, load };
}

async function restored<State extends object>(value: State): Promise<State> {
  return (await held({}).state.read(
    held(value).state.snapshot([], value),
    () => undefined,
  )) as State;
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

test("every fit value survives a text, a copy and a snapshot", async () => {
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

test.each([
  ['{"state":{},"logged":[]}\n', "RAFT_FORMAT_VERSION"],
  ['["state 1",0]\n[[],"a",1,[-1]]\n', "RAFT_FORMAT_VERSION"],
  ['["state 4",{"version":0}]\n[[],"a",1]\n', "RAFT_CORRUPT"],
])("the snapshot %j is refused with %s", async (text, code) => {
  const machine = member({ kept: 1 });

  await expect(machine.restore(streamOf(text))).rejects.toMatchObject({ code });

  expect(machine.read()).toEqual({ kept: 1 });
});

test("a snapshot keeps shared rows although it needs several maps to number them", async () => {
  const all = Array.from({ length: 530_000 }, () => ({}));

  const copy = await restored({ all, first: all[0], last: all.at(-1) });

  expect([copy.first === copy.all[0], copy.last === copy.all.at(-1)]).toEqual([true, true]);
});

test("a snapshot and a comparison show the state at their start, whatever changes meanwhile", async () => {
  const property = fc.asyncProperty(
    fc.array(command, { maxLength: 8 }),
    fc.nat(2100),
    async (commands, skipped) => {
      // The padding decides where in the state the steps of a walk end.
      const rest = initial();
      const value = { padding: Array.from({ length: skipped }, () => 0), rest, again: rows(700) };
      const [state, before, records] = [new HeldState(value), dump(value), await recordsOf(value)];
      const [snapshot, pages] = [state.snapshot([], value), state.records([])];
      const chunks = [(await snapshot.next()).value as Uint8Array];
      const found = [...((await pages.next()).value as string[][])];

      for (const choices of commands) {
        const draft = new Draft(rest);
        draft.run((view) => run(view, choices));
        state.patch(rest, draft.finish() ?? [[]], 0);
        const [chunk, page] = [await snapshot.next(), await pages.next()];
        if (chunk.done !== true) chunks.push(chunk.value);
        if (page.done !== true) found.push(...(page.value as unknown as string[][]));
      }
      for await (const chunk of snapshot) chunks.push(chunk);
      for await (const page of pages) found.push(...(page as unknown as string[][]));

      const all = (async function* () {
        yield* chunks;
      })();
      expect(dump(await state.read(all, () => undefined))).toBe(before);
      expect(found.map((record) => record.join(" "))).toEqual(records);
    },
  );
  await fc.assert(property, { numRuns: 60 });
});

test("a wide object makes the members allow for a pause", async () => {
  const { state } = held(Object.fromEntries(rows(13_000).entries()));

  await Array.fromAsync(state.snapshot([], state.value));

  expect(state.graceMs).toBe(50);
});

test("a stop ends a comparison", async () => {
  const { state, load } = held(rows(5000));
  const pages = state.records([]);
  await pages.next();

  load.isStopped = true;

  await expect(pages.next()).rejects.toMatchObject({ code: "RAFT_STOPPED" });
});

test("a comparison passes on the records of a large state while it walks", async () => {
  const sizes: number[] = [];

  for await (const page of new HeldState({ numbers: rows(100_000).map(({ id }) => id) }).records(
    [],
  ))
    sizes.push(page.length);

  expect(sizes.reduce((sum, size) => sum + size)).toBe(100_002);
  expect(Math.max(...sizes)).toBeLessThan(5000);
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

test("long names of fields end a line of a snapshot, which must fit into a string", async () => {
  const names = Array.from({ length: 20 }, (_, n) => `${n}`.padEnd(200_000, "x"));
  const value = Object.fromEntries(names.map((name) => [name, true]));

  const chunks = await Array.fromAsync(held(value).state.snapshot([], value));

  const lines = Buffer.concat(chunks).toString().split("\n");
  expect(Math.max(...lines.map(({ length }) => length))).toBeLessThan(500_000);
  expect(Object.keys(await restored(value))).toHaveLength(20);
});
