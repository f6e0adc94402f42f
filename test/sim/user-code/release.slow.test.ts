/** `simulate` releases the next version of a definition. */

import { expect, test } from "vitest";
import { z } from "zod";
import { simulate, type DefinitionClient } from "../../../sim/user-code/index.ts";
import { defineState, isRaftError, Refusal } from "../../../src/raft/index.ts";

const CALM = { profile: "calm", members: 3, shrinkRuns: 0, seed: 1, callsPerSecond: 10 } as const;

function refuse(): never {
  throw new Refusal("NO");
}

const v1 = defineState({
  name: "till",
  initial: { euros: 0 },
  commands: {
    sell: (state, euros: number) => (state.euros += euros),
    reset: (state) => void (state.euros = 0),
  },
});
const next = {
  name: "till",
  version: 2,
  previous: v1,
  initial: { cents: 0 },
  upgrade: (old: { euros: number }) => ({ cents: 100 * old.euros }),
};
const v2 = defineState({
  ...next,
  commands: {
    sell: (state, euros: number) => (state.cents += 100 * euros) / 100,
    sellCents: { input: z.int(), run: (state, cents) => void (state.cents += cents) },
  },
});

type Sell = (state: { cents: number }, amount: number) => number;

/** Releases version 2 with another `sell`. */
function release(sell: Sell | { input: z.ZodType<number, number>; run: Sell }, changed?: ["sell"]) {
  return simulate({
    ...CALM,
    stateMachine: { ...next, commands: { sell: sell as Sell } },
    changed,
    workload: ({ propose }) => propose("sell", 3),
  });
}

const addCents: Sell = (state, cents) => (state.cents += cents) / 100;

test("a correct release is withdrawn and rolled out, and most runs reach the switch", async () => {
  const runs: { code: Record<string, string>; version: number }[] = [];

  await simulate({
    runs: 6,
    callsPerSecond: 10,
    shrinkRuns: 0,
    stateMachine: v2,
    model: (): (typeof runs)[0] => (runs[runs.length] = { code: {}, version: 1 }),
    async workload({ propose, read, random }) {
      await propose("sell", 0.07);
      await read((state) => ("cents" in state ? state.cents : state.euros), {
        consistency: "local",
      });
      await (random.below(2) === 0 ? propose("sellCents", 50) : propose("reset"));
    },
    invariant({ stateMachine, member, model }) {
      model.code[member] = `${model.code[member] ?? ""}${stateMachine.formatVersion}`;
      model.version = Math.max(model.version, stateMachine.version());
    },
  });

  expect(runs.filter(({ version }) => version === 2).length).toBeGreaterThan(runs.length / 2);
  expect(runs.flatMap(({ code }) => Object.values(code)).join()).toMatch(/12+1+2/);
});

test("a new command is rejected without effect until the switch", async () => {
  const outcomes: unknown[] = [];

  await simulate({
    ...CALM,
    stateMachine: v2,
    workload: ({ propose }) =>
      propose("sellCents", 1).then(
        () => outcomes.push("ok"),
        (error) => isRaftError(error, "RAFT_VERSION_MISMATCH") && outcomes.push(error.outcome),
      ),
    invariant: ({ stateMachine }) =>
      stateMachine.version() === 2 || expect(stateMachine.query()).toEqual({ euros: 0 }),
  });

  expect([...new Set(outcomes)]).toEqual(["rejected", "ok"]);
});

test("a workload that only sends a removed command passes, although its last calls are rejected", async () => {
  const { answered } = await simulate({
    ...CALM,
    stateMachine: { ...next, commands: {} },
    workload: ({ propose }) => propose("sell", 1),
  });

  expect(answered).toBeGreaterThan(0);
});

test("a name that no version has is reported", async () => {
  const running = simulate({
    ...CALM,
    stateMachine: v2,
    workload: ({ propose }) => propose("sel" as "sell", 1),
  });

  await expect(running).rejects.toThrow(/^workload: .*has no command "sel"/);
});

test.each<[string, Sell]>([
  ["state.cents is 3 instead of 300", (state, cents) => ((state.cents += cents), cents)],
  ["the result is 300 instead of 3", (state, euros) => (state.cents += 100 * euros)],
  ["the result is the refusal NO instead of 3", refuse],
])("a command with another meaning is reported: %s", async (text, sell) => {
  await expect(release(sell)).rejects.toThrow(
    `version: sell 3 has another meaning in version 2: ${text}`,
  );
});

test("a command with another meaning is also reported if the workload asks for the version", async () => {
  const running = simulate({
    ...CALM,
    stateMachine: { ...next, commands: { sell: addCents } },
    workload: async ({ propose, version }) => propose("sell", (await version()) >= 2 ? 300 : 3),
  });

  await expect(running).rejects.toThrow("has another meaning");
});

test("another unit in the transform of a schema is reported", async () => {
  const input = z.number().transform((dimes) => 10 * dimes);

  await expect(release({ input, run: addCents })).rejects.toThrow("has another meaning");
});

test.each([false, true])(
  "a conversion that moves into the schema is reported, if changed names the command: %s",
  async (isNamed) => {
    const input = z.number().transform((euros) => 100 * euros);

    await expect(release({ input, run: addCents }, isNamed ? ["sell"] : undefined)).rejects.toThrow(
      "sell 3 can be parsed by version 1, and then run by version 2. Then the result is 0.03 instead of 3",
    );
  },
);

const releaseStricter = (onInvalid: () => never) =>
  simulate({
    ...CALM,
    stateMachine: {
      ...next,
      commands: {
        sell: {
          input: z.int(),
          run: (state, euros) => (euros % 1 === 0 ? addCents(state, 100 * euros) : onInvalid()),
        },
      },
    },
    workload: ({ propose, random }) =>
      propose("sell", random.pick([1, 1.5])).catch(() => undefined),
  });

test("a stricter schema passes, unless the new function throws for an input of the old one", async () => {
  await releaseStricter(refuse);
  await expect(releaseStricter(() => JSON.parse("{") as never)).rejects.toThrow(
    "sell 1.5 can be parsed by version 1, and then run by version 2, which throws",
  );
});

const addWithFee: Sell = (state, euros) => addCents(state, 100 * euros + 1);

test("a bug fix under the same name fails, and passes with the advice", async () => {
  await expect(release(addWithFee)).rejects.toThrow('pass changed: ["sell"]');
  await release(addWithFee, ["sell"]);
});

const throwsAtZero = (state: { euros: number }, euros: number) =>
  euros === 0 ? (JSON.parse("{") as number) : (state.euros += euros);

test("a fix of an exception passes if the workload sends its input only after the switch", async () => {
  const { answered } = await simulate({
    ...CALM,
    stateMachine: { ...v2, previous: { ...v1, commands: { sell: throwsAtZero } } },
    workload: async ({ propose, version }) => propose("sell", (await version()) >= 2 ? 0 : 1),
  });

  expect(answered).toBeGreaterThan(0);
});

test("a new counter and a random default do not change the meaning of a command", async () => {
  const input = z.object({
    id: z.string().default(() => crypto.randomUUID()),
    at: z.date().default(() => new Date()),
  });
  const previous = defineState({
    name: "ids",
    initial: { ids: new Map<string, Date>() },
    commands: { add: { input, run: ({ ids }, { id, at }) => void ids.set(id, at) } },
  });

  const { answered } = await simulate({
    ...CALM,
    stateMachine: {
      name: "ids",
      version: 2,
      previous,
      initial: { ids: new Map<string, Date>(), added: 0 },
      commands: {
        add: {
          input,
          run: (state, { id, at }) => void (state.ids.set(id, at), (state.added += 1)),
        },
      },
    },
    workload: ({ propose }) => propose("add", {}),
  });

  expect(answered).toBeGreaterThan(0);
});

test("the clock and random numbers in a command and in upgrade do not change the meaning of a command", async () => {
  type Row = { at: Date; luck: number };
  const previous = defineState({
    name: "rows",
    initial: { rows: [] as Row[], last: 0 },
    commands: { add: (state) => void state.rows.push({ at: new Date(), luck: Math.random() }) },
  });
  const releaseWith = (step: number) =>
    simulate({
      ...CALM,
      stateMachine: {
        name: "rows",
        version: 2,
        previous,
        initial: { rows: [] as (Row & { id: string })[], last: 0 },
        upgrade: ({ rows, last }) => ({
          rows: rows.map((row) => ({ ...row, id: crypto.randomUUID() })),
          last,
        }),
        commands: {
          add(state) {
            state.rows.push({ at: new Date(), luck: Math.random(), id: crypto.randomUUID() });
            state.last += step;
          },
        },
      },
      workload: ({ propose }) => propose("add"),
    });

  await releaseWith(0);
  await expect(releaseWith(1)).rejects.toThrow("state.last is 1 instead of 0");
});

const refuseLate: Sell = (state, euros) => addCents(state, euros) && refuse();

test("a refusal after a change has the same meaning as one before it", async () => {
  const previous = {
    ...v1,
    commands: { sell: refuse as (state: object, euros: number) => number },
  };
  const { answered } = await simulate({
    ...CALM,
    stateMachine: { ...v2, previous, commands: { ...v2.commands, sell: refuseLate } },
    async workload({ propose }) {
      await propose("sell", 3).catch(() => undefined);
      await propose("sellCents", 1);
    },
  });

  expect(answered).toBeGreaterThan(0);
});

test("changed takes only a name that both versions have", async () => {
  await expect(release(addCents, ["reset" as "sell"])).rejects.toMatchObject({
    code: "RAFT_INVALID_OPTION",
    message: expect.stringContaining("changed[0] must be the name of a command") as string,
  });
});

const sellOne = ({ propose }: DefinitionClient<typeof v2>) => propose("sell", 1);

test.each<[string, object]>([
  ["upgrade has a bug: the command was refused", { upgrade: refuse }],
  ["upgrade has a bug: upgrade must return the whole new state", { upgrade: () => ({}) }],
  ["state.cents is 100 instead of 0", { upgrade: () => ({ cents: 0 }) }],
  [
    "state.old is an instance of RegExp",
    { upgrade: ({ euros }: { euros: number }) => ({ cents: 100 * euros, old: /a/ }) },
  ],
  ["whileLeading has a bug", { whileLeading: refuse }],
  [
    "the command sell has a bug: for sell 1, version 2 has thrown",
    { commands: { sell: () => JSON.parse("{") } },
  ],
])("the report says that %s", async (text, bug) => {
  const running = simulate({ ...CALM, stateMachine: { ...v2, ...bug }, workload: sellOne });

  await expect(running).rejects.toThrow(text);
});
