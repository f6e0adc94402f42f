/** `simulate` with the definition of `replicate`, and with `jsonState`. */
// @module-tag slow

import { expect, onTestFinished, test, vi } from "vitest";
import { simulate } from "../../../sim/simulate/index.ts";
import { isRefusal, jsonCommand, jsonState, Refusal } from "../../../src/raft/index.ts";

const SHORT = { durationMs: 800, shrinkRuns: 0, seed: 20 };

function refuse(): never {
  throw new Refusal("NO", { why: 1n });
}

test("a correct definition passes, with typed commands, results and reads", async () => {
  const { answered } = await simulate({
    ...SHORT,
    machine: {
      name: "test",
      initial: { seen: new Set<number>(), max: Infinity },
      apply: ({ seen }, n: number) => seen.add(n),
    },
    async workload({ propose, read, random }) {
      const n = random.below(9);
      expect((await propose(n)).has(n)).toBe(true);
      expect(await read(({ seen }) => seen.has(n))).toBe(true);
    },
    invariant: ({ machine }) => expect(machine.query().max).toBe(Infinity),
  });

  expect(answered).toBeGreaterThan(0);
});

test.each([1, 2, 3])("a counter outside of the state is found with seed %i", async (seed) => {
  const running = simulate({
    seed,
    shrinkRuns: 0,
    machine() {
      let next = 0;
      return jsonState({
        name: "test",
        initial: { id: 0 },
        apply: (state) => void (state.id = ++next),
      });
    },
    workload: ({ propose }) => propose(jsonCommand(1)),
    invariant: ({ machine }) => expect(machine.query().id).toBeGreaterThan(0),
  });

  await expect(running).rejects.toThrow("variables outside of the state");
});

test("the report shows a difference at the end of a long state, also without faults", async () => {
  const running = simulate({
    ...SHORT,
    profile: "calm",
    shrinkRuns: 0,
    machine() {
      let next = 0;
      const initial = { a: "a".repeat(300), id: 0 };
      return jsonState({ name: "test", initial, apply: (state) => void (state.id = ++next) });
    },
    workload: ({ propose }) => propose(jsonCommand(1)),
  });

  await expect(running).rejects.toThrow(/restarts from the snapshot.*state.id is \d+ instead of/);
});

test.each<[string, (list: unknown[]) => unknown]>([
  ["state[0] is an instance of RegExp", (list) => list.push(/a/)],
  ["apply has changed the state, and then refused", (list) => list.push(1) && refuse()],
  ["apply has a bug", () => JSON.parse("{")],
])("the report says that %s, after some progress and with plain JSON", async (text, apply) => {
  const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  onTestFinished(() => write.mockRestore());

  const running = simulate({
    ...SHORT,
    shrinkRuns: 2,
    machine: { name: "test", initial: [] as unknown[], apply },
    workload: ({ propose }) => propose({ type: "add" }),
  });

  await expect(running).rejects.toThrow(text);
  await expect(running).rejects.toThrow('propose {"type":"add"}');
  expect(write).toHaveBeenCalledWith(expect.stringContaining("1 of at most 2"));
});

const CALM = { profile: "calm", members: 3, shrinkRuns: 0, seed: 1, callsPerSecond: 10 } as const;
const list = {
  name: "list",
  initial: [0],
  apply: (state: number[], n: number) => (n < 0 ? refuse() : state.push(n)),
};

test("a refusal reaches the workload of a jsonState with its fields", async () => {
  const refusals: unknown[] = [];

  await simulate({
    ...CALM,
    machine: () => jsonState(list),
    async workload({ propose }) {
      expect((await propose(jsonCommand(1))).result).toBeTypeOf("number");
      await propose(jsonCommand(-1)).catch(
        (error) => isRefusal(error, "NO") && refusals.push(error.fields),
      );
    },
  });

  expect(refusals).toContainEqual({ why: 1n });
});

const reducer = ({ total }: { total: number }, n: number) => ({ total: total + n });

test("a reducer as apply fails, and passes with the advice", async () => {
  const run = (apply: typeof reducer) =>
    simulate({
      ...CALM,
      machine: { name: "sum", initial: { total: 0 }, apply },
      workload: ({ propose }) => propose(1),
    });

  await expect(run(reducer)).rejects.toThrow("no command has changed the state");
  await run((state, command) => Object.assign(state, reducer({ ...state }, command)));
});

test("a read that sorts a large state fails", async () => {
  const running = simulate({
    ...CALM,
    machine: { ...list, initial: Array.from({ length: 6000 }, () => 0) },
    workload: ({ read }) => read((state) => void Array.prototype.sort.call(state)),
  });

  await expect(running).rejects.toThrow("a read must not change the state");
});

const atEnd = ({ machines }: { machines: ReadonlyMap<string, { query(): number[] }> }) =>
  expect([...machines.values()][0]?.query().at(-1)).toBe(0);

test("whileLeading runs as a part of a definition, and as an option", async () => {
  expect.hasAssertions();

  await simulate({
    ...CALM,
    machine: { ...list, whileLeading: () => 0 },
    workload: ({ propose }) => propose(1),
    atEnd,
  });
  await simulate({
    ...CALM,
    machine: () => jsonState(list),
    whileLeading: (_, machine) => (machine.query().at(-1) === 0 ? undefined : jsonCommand(0)),
    workload: ({ propose }) => propose(jsonCommand(1)),
    atEnd,
  });
});

type Sale = { euros: number } | { cents: number };
const v1 = {
  name: "till",
  initial: { euros: 0 },
  apply: (state: { euros: number }, sale: { euros: number }) => void (state.euros += sale.euros),
};
const v2 = {
  name: "till",
  version: 2,
  previous: v1,
  initial: { cents: 0 },
  upgrade: (old: { euros: number }) => ({ cents: 100 * old.euros }),
  apply: (state: { cents: number }, sale: Sale) =>
    void (state.cents += "cents" in sale ? sale.cents : 100 * sale.euros),
};

test("a correct release is withdrawn and rolled out, and most runs reach the switch", async () => {
  const runs: { code: Record<string, string>; version: number }[] = [];

  await simulate({
    runs: 6,
    callsPerSecond: 10,
    shrinkRuns: 0,
    machine: v2,
    model: (): (typeof runs)[0] => (runs[runs.length] = { code: {}, version: 1 }),
    async workload({ propose, read, version }) {
      await propose({ euros: 0.07 });
      await read((state) => ("cents" in state ? state.cents : state.euros), {
        consistency: "local",
      });
      if ((await version()) >= 2) await propose({ cents: 50 }, { version: 2 });
    },
    invariant({ machine, member, model }) {
      model.code[member] = `${model.code[member] ?? ""}${machine.formatVersion}`;
      model.version = Math.max(model.version, machine.version());
    },
  });

  expect(runs.filter(({ version }) => version === 2).length).toBeGreaterThan(runs.length / 2);
  expect(runs.flatMap(({ code }) => Object.values(code)).join()).toMatch(/12+1+2/);
});

test.each<[string, object]>([
  ["gives it another meaning", {}],
  ["ignores it", { apply: () => undefined }],
  ["refuses it with NO", { apply: refuse }],
  ["throws", { apply: () => JSON.parse("{") }],
  ["rejects it in check", { check: () => false }],
])("a new command is found if the previous version %s", async (text, old) => {
  const running = simulate({
    ...CALM,
    machine: { ...v2, previous: { ...v1, ...old } },
    workload: ({ propose }) => propose({ cents: 50 }).catch(() => undefined),
  });

  await expect(running).rejects.toThrow(
    `before version 2 is in force, and the previous version ${text}`,
  );
});

test("a command that names a version too early is found", async () => {
  const running = simulate({
    ...CALM,
    machine: v2,
    workload: ({ propose }) => propose({ cents: 50 }, { version: 2 }),
  });

  await expect(running).rejects.toThrow("only if `await version()` allows it");
});

test("a command may change its meaning if the call names the version", async () => {
  const { answered } = await simulate({
    ...CALM,
    machine: { ...v2, apply: (state) => void (state.cents += 1) },
    workload: async ({ propose, version }) => propose({ euros: 1 }, { version: await version() }),
  });

  expect(answered).toBeGreaterThan(0);
});

test.each<[string, object]>([
  ["upgrade has a bug: the command was refused", { upgrade: refuse }],
  ["upgrade has a bug: upgrade must return the whole new state", { upgrade: () => ({}) }],
  ["whileLeading has a bug", { whileLeading: refuse }],
])("the report says that %s", async (text, bug) => {
  const running = simulate({
    ...CALM,
    machine: { ...v2, ...bug },
    workload: ({ propose }) => propose({ euros: 1 }),
  });

  await expect(running).rejects.toThrow(text);
});
