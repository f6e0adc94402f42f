/** `simulate` with the definition of `replicate`, and with `jsonState`. */
// @module-tag slow

import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { simulate } from "../../../sim/simulate/index.ts";
import {
  defineState,
  isRefusal,
  jsonCommand,
  jsonState,
  Refusal,
} from "../../../src/raft/index.ts";

const SHORT = { durationMs: 800, shrinkRuns: 0, seed: 20 };

function refuse(): never {
  throw new Refusal("NO", { why: 1n });
}

test("a correct definition passes, with typed commands, results and reads", async () => {
  const { answered } = await simulate({
    ...SHORT,
    stateMachine: {
      name: "test",
      initial: { seen: new Set<number>(), max: Infinity },
      commands: { see: ({ seen }, n: number) => seen.add(n) },
    },
    async workload({ propose, read, random }) {
      const n = random.below(9);
      expect((await propose("see", n)).has(n)).toBe(true);
      expect(await read(({ seen }) => seen.has(n))).toBe(true);
    },
    invariant: ({ stateMachine }) => expect(stateMachine.query().max).toBe(Infinity),
  });

  expect(answered).toBeGreaterThan(0);
});

test.each([1, 2, 3])("a counter outside of the state is found with seed %i", async (seed) => {
  const running = simulate({
    seed,
    shrinkRuns: 0,
    stateMachine() {
      let next = 0;
      return jsonState({
        name: "test",
        initial: { id: 0 },
        commands: { next: (state) => void (state.id = ++next) },
      });
    },
    workload: ({ propose }) => propose(jsonCommand("next")),
    invariant: ({ stateMachine }) => expect(stateMachine.query().id).toBeGreaterThan(0),
  });

  await expect(running).rejects.toThrow("variables outside of the state");
});

test("the report shows a difference at the end of a long state, also without faults", async () => {
  const running = simulate({
    ...SHORT,
    profile: "calm",
    shrinkRuns: 0,
    stateMachine() {
      let next = 0;
      const initial = { a: "a".repeat(300), id: 0 };
      return jsonState({
        name: "test",
        initial,
        commands: { next: (state) => void (state.id = ++next) },
      });
    },
    workload: ({ propose }) => propose(jsonCommand("next")),
  });

  await expect(running).rejects.toThrow(/restarts from the snapshot.*state.id is \d+ instead of/);
});

test.each<[string, (list: unknown[], input: object) => unknown]>([
  ["state[0] is an instance of RegExp", (list) => list.push(/a/)],
  [
    'add {"n":1} has changed the state, and then refused with NO',
    (list) => list.push(1) && refuse(),
  ],
  ["the command add has a bug", () => JSON.parse("{")],
])("the report says that %s, after some progress and with plain JSON", async (text, add) => {
  const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  onTestFinished(() => write.mockRestore());

  const running = simulate({
    ...SHORT,
    shrinkRuns: 2,
    stateMachine: { name: "test", initial: [] as unknown[], commands: { add } },
    workload: ({ propose }) => propose("add", { n: 1 }),
  });

  await expect(running).rejects.toThrow(text);
  await expect(running).rejects.toThrow('propose add {"n":1}');
  expect(write).toHaveBeenCalledWith(expect.stringContaining("1 of at most 2"));
});

const CALM = { profile: "calm", members: 3, shrinkRuns: 0, seed: 1, callsPerSecond: 10 } as const;
const list = {
  name: "list",
  initial: [0],
  commands: { push: (state: number[], n: number) => (n < 0 ? refuse() : state.push(n)) },
};

test("a refusal reaches the workload of a jsonState with its fields", async () => {
  const refusals: unknown[] = [];

  await simulate({
    ...CALM,
    stateMachine: () => jsonState(list),
    async workload({ propose }) {
      expect((await propose(jsonCommand("push", 1))).result).toBeTypeOf("number");
      await propose(jsonCommand("push", -1)).catch(
        (error) => isRefusal(error, "NO") && refusals.push(error.fields),
      );
    },
  });

  expect(refusals).toContainEqual({ why: 1n });
});

const reducer = ({ total }: { total: number }, n: number) => ({ total: total + n });

test("a reducer as a command fails, and passes with the advice", async () => {
  const run = (add: typeof reducer) =>
    simulate({
      ...CALM,
      stateMachine: { name: "sum", initial: { total: 0 }, commands: { add } },
      workload: ({ propose }) => propose("add", 1),
    });

  await expect(run(reducer)).rejects.toThrow("no command has changed the state");
  await run((state, input) => Object.assign(state, reducer({ ...state }, input)));
});

const readSorted = (method: "sort" | "toSorted") =>
  simulate({
    ...CALM,
    durationMs: 500,
    stateMachine: { ...list, initial: Array.from({ length: 6000 }, (_, n) => 6000 - n) },
    async workload({ propose, read }) {
      await read((state) => (state as number[])[method]((a, b) => a - b)[0]);
      await propose("push", 1);
    },
  });

test("a read that sorts a large state fails, and passes with the advice", async () => {
  await expect(readSorted("sort")).rejects.toThrow(
    /^read: state\[0\] was changed by read \(state\) => .*\n.*toSorted/,
  );
  await readSorted("toSorted");
});

const counter = {
  name: "counter",
  initial: { total: 0 },
  commands: { add: (state: { total: number }) => (state.total += 1) },
};
const change = (state: object): undefined => void Object.assign(state, { total: -1 });

test("a read that changes the copy of the root fails, also if it throws and the workload catches that", async () => {
  const running = simulate({
    ...CALM,
    stateMachine: counter,
    workload: ({ read }) => read((state) => change(state) ?? refuse()).catch(() => undefined),
  });

  await expect(running).rejects.toThrow("read: state.total was changed by read");
});

test.each(["query", "whileLeading"])("a %s that changes the state fails", async (name) => {
  const running = simulate({
    ...CALM,
    stateMachine: () => jsonState({ ...counter, [name]: change }),
    workload: ({ read }) => read(),
  });

  await expect(running).rejects.toThrow(`read: state.total was changed by ${name}`);
});

test("a read gets plain objects, and a new root after each change", async () => {
  const totals = new WeakMap<object, number>();

  const { answered } = await simulate({
    ...CALM,
    stateMachine: counter,
    async workload({ propose, read }) {
      const total = await propose("add");
      const remembered = await read((state) => {
        if (!totals.has(state)) totals.set(state, structuredClone(state).total);
        return totals.get(state);
      });
      expect(remembered).toBeGreaterThanOrEqual(total);
    },
  });

  expect(answered).toBeGreaterThan(0);
});

const atEnd = ({ stateMachines }: { stateMachines: ReadonlyMap<string, { query(): number[] }> }) =>
  expect([...stateMachines.values()][0]?.query().at(-1)).toBe(0);

test("whileLeading runs as a part of a definition, and as an option", async () => {
  expect.hasAssertions();

  await simulate({
    ...CALM,
    stateMachine: {
      ...list,
      whileLeading: (state) => (state.at(-1) === 0 ? undefined : ["push", 0]),
    },
    workload: ({ propose }) => propose("push", 1),
    atEnd,
  });
  await simulate({
    ...CALM,
    stateMachine: () => jsonState(list),
    whileLeading: (_, stateMachine) =>
      stateMachine.query().at(-1) === 0 ? undefined : jsonCommand("push", 0),
    workload: ({ propose }) => propose(jsonCommand("push", 1)),
    atEnd,
  });
});

test.each<[string, unknown]>([
  ["it must return [name, input], not 0", 0],
  ['version 1 is active, and has no command "pop"', ["pop"]],
  ["input is a symbol", ["push", Symbol("one")]],
])("a wrong command of whileLeading is reported: %s", async (text, due) => {
  const running = simulate({
    ...CALM,
    stateMachine: { ...list, whileLeading: () => due as never },
    workload: ({ propose }) => propose("push", 1),
  });

  await expect(running).rejects.toThrow(`whileLeading has a bug: ${text}`);
});

const notes = defineState({
  name: "notes",
  initial: { hosts: new Map<string, string>() },
  commands: {
    add: {
      input: z.object({
        id: z.string().default(() => crypto.randomUUID()),
        url: z.union([z.string(), z.instanceof(URL)]).transform((url) => new URL(url).host),
      }),
      run: ({ hosts }, { id, url }) => (hosts.set(id, url), id),
    },
  },
  whileLeading: ({ hosts }) => (hosts.size % 5 === 1 ? ["add", { url: "http://due" }] : undefined),
});

test("a member parses each input under faults, with random defaults and a class as input", async () => {
  const invalidInputs: unknown[] = [];

  const { answered } = await simulate({
    ...SHORT,
    runs: 2,
    stateMachine: notes,
    async workload({ propose, read }) {
      const id = await propose("add", { url: new URL("http://host/path") });
      expect(await read(({ hosts }) => hosts.get(id))).toBe("host");
      await propose("add", { url: 7 as never }).catch((error) => invalidInputs.push(error));
    },
  });

  expect(answered).toBeGreaterThan(0);
  expect(invalidInputs).toContainEqual(
    expect.objectContaining({
      code: "RAFT_INVALID_COMMAND",
      outcome: "rejected",
      issues: [expect.objectContaining({ path: ["url"] })],
    }),
  );
});

test("the member of a jsonState parses the input of a command", async () => {
  const { answered } = await simulate({
    ...CALM,
    stateMachine: () => jsonState(notes),
    async workload({ propose }) {
      const { result } = await propose(jsonCommand("add", { url: "http://host/path" }));
      expect(result).toHaveLength(36);
    },
  });

  expect(answered).toBeGreaterThan(0);
});

test.each<[string, unknown[]]>([
  ["the input of add does not fit its schema", ["add", {}]],
  ['has no command "ad"', ["ad"]],
  ["version", ["add", { url: "http://host" }, { version: 1 }]],
])("a wrong call that the workload does not catch is reported: %s", async (text, call) => {
  const running = simulate({
    ...CALM,
    stateMachine: notes,
    workload: ({ propose }) => Reflect.apply(propose, undefined, call),
  });

  await expect(running).rejects.toThrow(RegExp(`^workload: .*${text}`));
});
