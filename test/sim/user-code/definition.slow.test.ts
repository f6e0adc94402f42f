/** `simulate` with the definition of `replicate`, and with `jsonState`. */

import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { simulate } from "../../../sim/user-code/index.ts";
import {
  copy,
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

const stamps = defineState({
  name: "stamps",
  initial: { rows: new Map<string, { at: Date; luck: number }>(), tries: 0 },
  commands: {
    stamp(state, isRefused: boolean) {
      const [id, row] = [crypto.randomUUID(), { at: new Date(), luck: Math.random() }];
      state.rows.set(id, row);
      state.tries += 1;
      return isRefused ? refuse() : { id, row };
    },
  },
});

test("commands that use the clock and random numbers, or refuse after a change, pass under faults", async () => {
  const { answered, restarts } = await simulate({
    durationMs: 1500,
    runs: 3,
    shrinkRuns: 0,
    stateMachine: stamps,
    async workload({ propose, read }) {
      const { id, row } = await propose("stamp", false);
      expect(await read(({ rows }) => rows.get(id))).toEqual(row);
      await propose("stamp", true).catch((error) => {
        if (!isRefusal(error, "NO")) throw error;
      });
    },
    invariant: ({ state }) => expect(state.tries).toBe(state.rows.size),
  });

  expect(answered).toBeGreaterThan(0);
  expect(restarts).toBeGreaterThan(0);
});

test("atEnd gets each command once as it was proposed, also if its patch goes in parts", async () => {
  expect.hasAssertions();

  await simulate({
    seed: 1,
    profile: "calm",
    members: 1,
    durationMs: 300,
    callsPerSecond: 5,
    shrinkRuns: 0,
    stateMachine: {
      name: "texts",
      initial: { text: "", count: 0 },
      commands: {
        fill: (state, length: number) => void (state.text = `${++state.count}`.padEnd(length)),
      },
    },
    workload: ({ propose }) => propose("fill", 1_200_000),
    atEnd({ commands, stateMachines }) {
      const { count = 0 } = [...stateMachines.values()][0]?.query() ?? {};
      const texts = commands.map(({ payload }) => Buffer.from(payload).toString());
      expect(count).toBeGreaterThan(0);
      expect(texts).toEqual(Array.from({ length: count }, () => "\nfill\t1200000"));
    },
  });
});

test.each<[string, (list: unknown[], input: object) => unknown]>([
  ['state: add {"n":1} has failed: state[0] is an instance of RegExp', (list) => list.push(/a/)],
  ['state: add {"n":1} has failed: result is a function', () => refuse],
  ["the command add has a bug", () => JSON.parse("{")],
])("the report says that %s, after some progress and with plain JSON", async (text, add) => {
  const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  onTestFinished(() => write.mockRestore());

  const running = simulate({
    ...SHORT,
    shrinkRuns: 2,
    stateMachine: { name: "test", initial: [] as unknown[], commands: { add } },
    workload: ({ propose }) => propose("add", { n: 1 }).catch(() => undefined),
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

const readSorted = (method: "sort" | "toSorted", unsafeBareState: boolean) =>
  simulate({
    ...CALM,
    durationMs: 500,
    stateMachine: { ...list, initial: Array.from({ length: 6000 }, (_, n) => 6000 - n) },
    async workload({ propose, read }) {
      await read((state) => (state as number[])[method]((a, b) => a - b)[0], { unsafeBareState });
      await propose("push", 1);
    },
  });

test("a read that sorts a large state fails, and passes with the advice", async () => {
  await expect(readSorted("sort", false)).rejects.toThrow(
    /^read: a change of the state was tried by read \(state\) => .*\n.*toSorted/,
  );
  await readSorted("toSorted", false);
});

test("a read that sorts the bare state fails with the path, and passes with the advice", async () => {
  await expect(readSorted("sort", true)).rejects.toThrow(
    /^read: state\[0\] was changed through unsafeBareState by read \(state\) => .*\n.*toSorted/,
  );
  await readSorted("toSorted", true);
});

const counter = {
  name: "counter",
  initial: { total: 0 },
  commands: { add: (state: { total: number }) => (state.total += 1) },
};
const change = (state: object): undefined => void Object.assign(state, { total: -1 });

test("a read that tries to write fails, also if the workload catches its error", async () => {
  const running = simulate({
    ...CALM,
    stateMachine: counter,
    workload: ({ read }) => read(change).catch(() => undefined),
  });

  await expect(running).rejects.toThrow("read: a change of the state was tried by read");
});

test.each(["query", "whileLeading"])("a %s that changes the state fails", async (name) => {
  const running = simulate({
    ...CALM,
    stateMachine: () => jsonState({ ...counter, [name]: change }),
    workload: ({ read }) => read(),
  });

  await expect(running).rejects.toThrow(`read: a change of the state was tried by ${name}`);
});

test("a read gets a new root after each change", async () => {
  const totals = new WeakMap<object, number>();

  const { answered } = await simulate({
    ...CALM,
    stateMachine: counter,
    async workload({ propose, read }) {
      const total = await propose("add");
      const remembered = await read((state) => {
        if (!totals.has(state)) totals.set(state, copy(state).total);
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

const countdown = (step: number) => ({
  name: "countdown",
  initial: { left: 0 },
  commands: {
    add: (state: { left: number }) => void (state.left += 2),
    take: (state: { left: number }, n: number) => void (state.left -= n),
  },
  whileLeading: ({ left }: { left: number }) =>
    left === 0 ? undefined : (["take", step] as const),
});

const runCountdown = (step: number) =>
  simulate({ ...CALM, stateMachine: countdown(step), workload: ({ propose }) => propose("add") });

test("periodic work passes, even if it is due at each call of whileLeading", async () => {
  type Ticks = { next: number; count: number };
  const stateMachine = {
    name: "ticks",
    initial: { next: 0, count: 0 },
    commands: {
      add: (state: Ticks) => (state.count += 1),
      tick: (state: Ticks, _: unknown, { time }: { time: number }) => void (state.next = time + 20),
    },
    whileLeading: ({ next }: Ticks, { time }: { time: number }) =>
      time >= next ? (["tick"] as const) : undefined,
  };

  const run = simulate({ ...CALM, stateMachine, workload: ({ propose }) => propose("add") });

  await expect(run).resolves.toBeDefined();
});

test("a whileLeading that works off a backlog passes, and one that never comes to rest fails", async () => {
  await runCountdown(1);
  await expect(runCountdown(0)).rejects.toThrow(
    /^restless: whileLeading never comes to rest: .* take 0\n/,
  );
});

test("the story of a violation shows the commands of whileLeading", async () => {
  const running = simulate({
    ...CALM,
    stateMachine: countdown(1000),
    workload: ({ propose }) => propose("add"),
    invariant: ({ state }) => state.left >= 0,
  });

  await expect(running).rejects.toThrow(/^invariant: [^]*on n\d, whileLeading proposes take 1000/);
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
