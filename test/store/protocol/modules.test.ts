/** The checks of `defineModule`. The compiler runs those that have `@ts-expect-error`. */

import { expect, expectTypeOf, test } from "vitest";
import { defineModule, defineQueue, table, type ModuleClient } from "../../../src/index.ts";
import { kvStore } from "../../../src/store/member/index.ts";

interface Hold {
  readonly user: string;
  readonly note?: string;
}

const expiry = defineQueue<{ seat: string }>("expiry");
const seats = defineModule("seats", {
  tables: { holds: table<Hold>() },
  commands: {
    reserve({ holds, enqueue }, seat: string, user: string, days = 1) {
      holds.set(seat, { user });
      enqueue(expiry, { seat });
      return days;
    },
    mistakes({ holds, enqueue }) {
      // @ts-expect-error The value has the wrong type.
      holds.set("A1", { user: 7 });
      // @ts-expect-error The job has the wrong data.
      enqueue(expiry, { seat: 7 });
      // @ts-expect-error A map is not plain data.
      enqueue("mail", { at: new Map() });
      // @ts-expect-error Commands read single keys only.
      void holds.range({});
    },
  },
  queries: {
    hold: ({ holds }, seat: string) => holds.get(seat),
    all: async ({ holds }) => (await holds.range()).entries.length,
  },
});

test("the types of calls follow from the definition", () => {
  type Shop = ModuleClient<typeof seats>;
  expectTypeOf<keyof Shop>().toEqualTypeOf<"reserve" | "mistakes" | "hold" | "all">();
  expectTypeOf<Shop["reserve"]>().toEqualTypeOf<
    (seat: string, user: string, days?: number) => Promise<number>
  >();
  expectTypeOf<Shop["hold"]>().toEqualTypeOf<(seat: string) => Promise<Hold | undefined>>();
  expectTypeOf<Shop["all"]>().toEqualTypeOf<() => Promise<number>>();
  const onlyCommands = defineModule("m", { commands: { one: () => 1 } });
  expectTypeOf<keyof ModuleClient<typeof onlyCommands>>().toEqualTypeOf<"one">();

  // @ts-expect-error A set is not plain data.
  table<{ since: Set<Date> }>();
  // @ts-expect-error The argument is not plain data.
  defineModule("m", { commands: { at: (_, url: URL) => url.href } });
  // @ts-expect-error The result is not plain data.
  defineModule("m", { queries: { all: async () => new Map<string, number>() } });
  // @ts-expect-error An argument without a type could never be passed.
  defineModule("m", { commands: { echo: (_, seat: string, user) => `${seat}${String(user)}` } });
  // @ts-expect-error A command is synchronous.
  defineModule("m", { commands: { wait: async () => 1 } });
});

test.each([
  ["a/b", {}, "the name of a module must be"],
  ["m", { tables: { enqueue: table() } }, "tables.enqueue has a reserved name"],
  ["m", { commands: { then: () => 1 } }, "commands.then has a reserved name"],
  ["m", { commands: { a: () => 1 }, queries: { a: () => 1 } }, "both a command and a query"],
  ["m", { tables: { a: table } }, "tables.a must be a result of table()"],
  ["m", { comands: {} }, "comands"],
])("the definition %s %j is refused", (name, definition, problem) => {
  expect(() => defineModule(name, definition as never)).toThrow(problem);
});

test("a member refuses two modules of one name", () => {
  expect(() => kvStore({ modules: [seats, defineModule("seats", {})] })).toThrow("twice");
});
