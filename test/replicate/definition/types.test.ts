/** The types of named commands. The compiler checks this file; the functions with calls never run. */
/* oxlint-disable unicorn/consistent-function-scoping, no-unused-vars */

import { type } from "arktype";
import { expect, expectTypeOf, test } from "vitest";
import { z } from "zod";
import { RaftClient } from "../../../src/raft/client/index.ts";
import { defineState, jsonCommand, jsonState, RaftNode } from "../../../src/raft/index.ts";
import { isRaftError, isRefusal, type RaftError, type Refusal } from "../../../src/raft/index.ts";
import {
  memoryStorage,
  MemoryNetwork,
  replicate,
  type Replicated,
} from "../../../src/raft/index.ts";

const v1 = defineState({
  name: "till",
  initial: { euros: 0 },
  commands: {
    sell: (state, euros: number) => void (state.euros += euros),
    count: (state) => state.euros,
    tag: {
      input: z.object({ text: z.string().default("x"), more: z.json() }),
      run: (_, { text }) => text,
    },
    old: () => true,
    now: (_, __, { time }) => time,
  },
});

const v2 = defineState({
  name: "till",
  version: 2,
  previous: v1,
  initial: { cents: 0 },
  upgrade: (old) => ({ cents: 100 * old.euros }),
  commands: {
    sell: {
      input: z.int(),
      run: (state, euros) => {
        state.cents += 100 * euros;
      },
    },
    count: (state) => state.cents / 100,
    tag: {
      input: z.object({ text: z.string().min(1).default("x"), more: z.json() }),
      run: (_, { text }) => text,
    },
    parse: { input: z.string().transform(Number), run: (_, n, { index }) => [n + index] },
  },
  whileLeading: ({ cents }) => (cents > 0 ? ["sell", 1] : undefined),
});

test("each command of replicate has its own input and result", () => {
  async function use() {
    const till = await replicate({ ...v2, data: "folder" });
    expectTypeOf(await till.propose("count")).toEqualTypeOf<number>();
    expectTypeOf(await till.propose("tag", { more: null })).toEqualTypeOf<string>();
    expectTypeOf(await till.propose("parse", "1", { timeoutMs: 1 })).toEqualTypeOf<number[]>();
    expectTypeOf(await till.propose("now")).toEqualTypeOf<number>();
    expectTypeOf(await till.propose("old")).toEqualTypeOf<boolean>();
    expectTypeOf(await till.read()).toEqualTypeOf<{ cents: number } | { euros: number }>();
    // @ts-expect-error The caller passes the input of the schema, and not its output.
    await till.propose("parse", 1);
    // @ts-expect-error The input is missing.
    await till.propose("sell");
    // @ts-expect-error No version has this name.
    await till.propose("cancel");

    const inline = await replicate({
      name: "till",
      version: 2,
      previous: v1,
      initial: { cents: 0 },
      upgrade: (old) => ({ cents: 100 * old.euros }),
      commands: {
        sell: (state, euros: number) => void (state.cents += 100 * euros),
        sellCents: { input: z.int(), run: (state, cents) => (state.cents += cents) },
      },
      whileLeading: (state) => (state.cents > 0 ? ["sellCents", 1] : undefined),
    });
    expectTypeOf(await inline.propose("sellCents", 50)).toEqualTypeOf<number>();
  }
  expect(use).toBeDefined();
});

test("the type of a member follows from its definition", () => {
  const count = (till: Replicated<typeof v2>) => till.propose("count");
  const use = async () => count(await replicate({ ...v2, data: "folder" }));

  expectTypeOf(use).returns.resolves.toEqualTypeOf<number>();
});

test("only a command with a schema takes an unknown input", () => {
  async function use(till: Replicated<typeof v2>, body: unknown, either: string | number) {
    expectTypeOf(await till.propose("parse", body, { timeoutMs: 1 })).toEqualTypeOf<number[]>();
    // @ts-expect-error Nothing would check the input.
    await (await replicate(v1)).propose("sell", body);
    // @ts-expect-error The type is known, and may be wrong.
    await till.propose("parse", either);
    // @ts-expect-error The field has a typo.
    await till.propose("tag", { more: null, test: "a" });
  }
  expect(use).toBeDefined();
});

test("a generic definition and a wrapper of propose keep their types", () => {
  const queueOf = <Item>() =>
    defineState({
      name: "q",
      initial: { items: [] as Item[] },
      commands: { pop: (s) => s.items.shift() },
    });
  const pop = async () => (await replicate(queueOf<string>())).propose("pop");
  const logged =
    (till: Replicated<typeof v2>): typeof till.propose =>
    (name, ...rest) =>
      till.propose(name, ...rest);

  expectTypeOf(pop).returns.resolves.toEqualTypeOf<string | undefined>();
  expect(logged).toBeDefined();
});

test("a schema of ArkType can stand next to other commands", () => {
  async function use() {
    const till = await replicate({
      name: "till",
      initial: {},
      commands: {
        sell: { input: type({ cents: "number = 5" }), run: (_, { cents }) => cents },
        tag: (_, text: string) => text,
      },
    });
    expectTypeOf(await till.propose("sell", {})).toEqualTypeOf<number>();
    expectTypeOf(await till.propose("tag", "a")).toEqualTypeOf<string>();
  }
  expect(use).toBeDefined();
});

test("whileLeading needs no parameter", () => {
  const use = () =>
    replicate({
      name: "ticks",
      initial: { ticks: 0 },
      commands: { add: (state, ticks: number) => (state.ticks += ticks) },
      whileLeading: () => ["add", 1],
    });
  expect(use).toBeDefined();
});

test("a remote client gets the types of each command, and a node checks its input", () => {
  async function use() {
    const client = RaftClient.connect<typeof v2>("127.0.0.1:1");
    expectTypeOf((await client.propose(jsonCommand("count"))).result).toEqualTypeOf<number>();
    expectTypeOf(
      (await client.propose(jsonCommand("tag", { more: [1] }))).result,
    ).toEqualTypeOf<string>();
    expectTypeOf((await client.read()).answer).toEqualTypeOf<
      { cents: number } | { euros: number }
    >();
    // @ts-expect-error The input has another type.
    await client.propose(jsonCommand("sell", "1"));

    const [storage, transport] = [memoryStorage(), new MemoryNetwork().transport()];
    const node = await RaftNode.start({
      id: "n1",
      stateMachine: jsonState(v2),
      storage,
      transport,
    });
    await node.propose(jsonCommand("parse", "1"));
    // @ts-expect-error No version has this name.
    await node.propose(jsonCommand("cancel"));
  }
  expect(use).toBeDefined();
});

test("a name keeps the types of its input and its result", () => {
  const next = { name: "till", version: 2, initial: { euros: 0 } };
  const definitions = [
    // @ts-expect-error The input has another type.
    defineState({ ...next, previous: v1, commands: { sell: (_, __: string) => undefined } }),
    // @ts-expect-error The result has another type.
    defineState({ ...next, previous: v1, commands: { sell: (_, euros: number) => euros } }),
    // @ts-expect-error A name without a type hides nothing.
    defineState({
      ...next,
      name: JSON.parse('"till"'),
      previous: v1,
      commands: { count: () => "" },
    }),
    // @ts-expect-error The input has a new optional field.
    defineState({
      ...next,
      previous: v1,
      commands: {
        tag: {
          input: z.object({
            text: z.string().default("x"),
            more: z.json(),
            coupon: z.string().optional(),
          }),
          run: (_, { text }) => text,
        },
      },
    }),
    defineState({
      ...next,
      commands: { sell: (_, __: number) => undefined },
      // @ts-expect-error The command that is due has a wrong input.
      whileLeading: () => ["sell", "1"],
    }),
  ];
  expect(definitions).toHaveLength(5);
});

test("a new function must accept the output of the old schema", () => {
  const previous = defineState({
    name: "till",
    initial: { cents: 0 },
    commands: {
      sell: { input: z.number().optional(), run: (state, n) => void (state.cents += n ?? 1) },
      tag: (_, text: string) => text.length,
    },
  });
  const next = { name: "till", version: 2, initial: { cents: 0 }, previous };
  const [input, branded] = [z.number().default(1), z.string().brand("tag")];
  const definitions = [
    // @ts-expect-error A call that version 1 has parsed has no default, and would store NaN.
    defineState({ ...next, commands: { sell: { input, run: (s, n) => void (s.cents += n) } } }),
    // @ts-expect-error A call that version 1 has parsed is still a string.
    defineState({
      ...next,
      commands: { tag: { input: z.string().transform(Number), run: (_, n) => n } },
    }),
    defineState({
      ...next,
      commands: { sell: { input, run: (s, n: number = 1) => void (s.cents += n) } },
    }),
    defineState({ ...next, commands: { sell: { input, run: (s) => void (s.cents += 1) } } }),
    defineState({
      ...next,
      commands: { tag: { input: branded, run: (_, text: string) => text.length } },
    }),
  ];
  expect(definitions).toHaveLength(5);
});

test("an error keeps its type if it has another code", () => {
  const describe = (refusal: Refusal, error: RaftError): string[] => [
    isRefusal(refusal, "TAKEN") ? "taken" : refusal.code,
    isRaftError(error, "RAFT_TIMEOUT") ? "late" : error.code,
  ];

  expectTypeOf(describe).returns.toEqualTypeOf<string[]>();
});

test("a definition can be spread into its next version", () => {
  const next = defineState({
    ...v1,
    version: 2,
    previous: v1,
    commands: { ...v1.commands, set: { input: z.int(), run: (state, n) => (state.euros = n) } },
  });
  const third = defineState({
    ...next,
    version: 3,
    previous: next,
    initial: { euros: 0, note: "" },
    upgrade: (old) => ({ ...old, note: `${old.euros}` }),
  });

  const calls = async () => {
    const till = await replicate(third);
    expectTypeOf(await till.propose("set", 5)).toEqualTypeOf<number>();
  };
  expect([third.previous, calls]).toEqual([next, expect.any(Function)]);
});

test("a remote client knows the query of a definition, and its answer", () => {
  const shards = defineState({
    name: "shards",
    initial: { owners: new Map<number, string>() },
    commands: {},
    query: ({ owners }, shard: number) => owners.get(shard),
  });

  const calls = async () => {
    await replicate(shards);
    await replicate({
      name: "a",
      initial: { n: 0 },
      commands: {},
      query: ({ n }, by: number) => n * by,
    });
    const client = RaftClient.connect<typeof shards>("");
    expectTypeOf((await client.read(1)).answer).toEqualTypeOf<string | undefined>();
    for await (const { answer } of client.watch(1))
      expectTypeOf(answer).toEqualTypeOf<string | undefined>();
    // @ts-expect-error -- The query is a number.
    await client.read("1");
    for await (const { answer } of RaftClient.connect<typeof v1>("").watch())
      expectTypeOf(answer).toEqualTypeOf<{ euros: number }>();
  };
  expect(calls).toBeTypeOf("function");
  expect(shards.query?.({ owners: new Map([[1, "ann"]]) }, 1)).toBe("ann");
});
