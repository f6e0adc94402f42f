/** The types of named commands in `simulate`, `scenario` and a workload of its own. The compiler checks this file; the calls never run. */

import { expect, expectTypeOf, test } from "vitest";
import { z } from "zod";
import { scenario, simulate, type DefinitionClient } from "../../../sim/user-code/index.ts";
import { defineState } from "../../../src/raft/index.ts";

const v1 = defineState({
  name: "till",
  initial: { euros: 0 },
  commands: { sell: (state, euros: number) => void (state.euros += euros), old: () => true },
});

const v2 = defineState({
  name: "till",
  version: 2,
  previous: v1,
  initial: { cents: 0 },
  upgrade: (old) => ({ cents: 100 * old.euros }),
  commands: {
    sell: (state, euros: number) => void (state.cents += 100 * euros),
    parse: { input: z.string().transform(Number), run: (_, n) => [n] },
  },
});

type States = { cents: number } | { euros: number };

/** A workload as in the file of `quorate bench --state-machine`. */
async function workload({ propose, read, random }: DefinitionClient<typeof v2>) {
  expectTypeOf(await propose("parse", `${random.below(9)}`)).toEqualTypeOf<number[]>();
  expectTypeOf(await propose("old")).toEqualTypeOf<boolean>();
  expectTypeOf(await read()).toEqualTypeOf<States>();
  // @ts-expect-error The caller passes the input of the schema, and not its output.
  await propose("parse", 1);
  // @ts-expect-error The input is missing.
  await propose("sell");
  // @ts-expect-error A call names no version.
  await propose("sell", 1, { version: 2 });
  // @ts-expect-error No version has this name.
  await propose("cancel");
}

test("simulate has the types of a definition from defineState", () => {
  expect(async () => {
    await simulate({ stateMachine: v2, workload, changed: ["sell"] });
    await simulate({
      stateMachine: v2,
      model: () => ({ sold: 0 }),
      async workload({ propose, model }) {
        expectTypeOf(await propose("parse", "1")).toEqualTypeOf<number[]>();
        expectTypeOf(await propose("old")).toEqualTypeOf<boolean>();
        expectTypeOf(model).toEqualTypeOf<{ sold: number }>();
        // @ts-expect-error The input has another type.
        await propose("sell", "1");
      },
      invariant: ({ stateMachine }) => expectTypeOf(stateMachine.query()).toEqualTypeOf<States>(),
    });
    // @ts-expect-error Only the new version has this name.
    await simulate({ stateMachine: v2, workload, changed: ["parse"] });
  }).toBeDefined();
});

test("simulate has the types of an inline definition", () => {
  expect(async () => {
    await simulate({
      stateMachine: {
        name: "till",
        version: 2,
        previous: v1,
        initial: { cents: 0 },
        upgrade: (old) => ({ cents: 100 * old.euros }),
        commands: {
          sell: (state, euros: number) => void (state.cents += 100 * euros),
          tip: { input: z.int().default(5), run: (state, cents) => (state.cents += cents) },
        },
        whileLeading: ({ cents }) => (cents > 0 ? ["tip"] : undefined),
      },
      changed: ["sell"],
      async workload({ propose, read }) {
        expectTypeOf(await propose("tip")).toEqualTypeOf<number>();
        expectTypeOf(await propose("old")).toEqualTypeOf<boolean>();
        expectTypeOf(await read()).toEqualTypeOf<States>();
        // @ts-expect-error The input has another type.
        await propose("tip", "1");
      },
      invariant: ({ stateMachine }) => expectTypeOf(stateMachine.query()).toEqualTypeOf<States>(),
    });
    await simulate({
      // @ts-expect-error A name keeps the type of its input.
      stateMachine: { ...v2, commands: { sell: (_state: object, _text: string) => undefined } },
      workload: () => undefined,
    });
  }).toBeDefined();
});

test("scenario has the types of a definition, and after a restart those of the next one", () => {
  expect(async () => {
    await scenario({ stateMachine: v1 }, async (cluster) => {
      const member = await cluster.leader();
      expectTypeOf(await member.propose("old")).toEqualTypeOf<boolean>();
      // @ts-expect-error Only the next version has this name.
      await member.propose("parse", "1");
      const leader = await (await cluster.restart(member, { stateMachine: v2 })).leader();
      expectTypeOf(await leader.propose("parse", "1")).toEqualTypeOf<number[]>();
      expectTypeOf(await leader.read()).toEqualTypeOf<States>();
    });
    await scenario(
      {
        stateMachine: {
          name: "tags",
          initial: { tags: new Set<string>() },
          commands: {
            tag: { input: z.string().trim(), run: ({ tags }, tag) => tags.add(tag).size },
            has: ({ tags }, tag: string) => tags.has(tag),
          },
        },
      },
      async (cluster) => {
        const leader = await cluster.leader();
        expectTypeOf(await leader.propose("tag", "a")).toEqualTypeOf<number>();
        expectTypeOf(await leader.propose("has", "a")).toEqualTypeOf<boolean>();
        // @ts-expect-error The input has another type.
        await leader.propose("has", 1);
      },
    );
  }).toBeDefined();
});
