/** A command must save the rows that it changes. */

import { expect, test } from "vitest";
import { z } from "zod";
import { defineModule, table, type CommandContext } from "../../../../src/index.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";

interface Account {
  owner: string;
  cents: number;
  tags: string[];
  opened: Date;
  pin: Uint8Array;
  note?: string | undefined;
}

const tables = {
  accounts: table<Account>().unique("byOwner", "owner"),
  users: table(z.object({ age: z.number(), token: z.string().default(() => crypto.randomUUID()) })),
  marks: table<number>(),
};

type Command = (context: CommandContext<typeof tables>, ann: Account) => unknown;

const ANN = { owner: "ann", cents: 0, tags: ["a"], opened: new Date(0), pin: Uint8Array.of(1) };

/** Runs a command that has fetched Ann's row and written a mark. Returns its error, the mark, and her cents afterwards. */
async function outcomeOf(command: Command) {
  const bank = defineModule("bank", {
    tables,
    commands: {
      run(context) {
        context.marks.set("ran", 1);
        command(context, context.accounts.get("ann") as Account);
      },
    },
  });
  await using db = await testCluster({ modules: [bank] });
  await db.put("bank/accounts/ann", ANN);
  await db.put("bank/users/ann", { age: 30, hidden: true });
  const error: unknown = await db
    .use(bank)
    .run()
    .catch((thrown: unknown) => thrown);
  const { value: mark } = await db.get("bank/marks/ran");
  return { error, mark, cents: (await db.table(bank, "accounts").get("ann")).value?.cents };
}

test.each<[string, Command]>([
  ["a field", (_, ann) => (ann.cents += 50)],
  ["a new field", (_, ann) => (ann.note = "new")],
  ["a deleted field", (_, ann) => Reflect.deleteProperty(ann, "cents")],
  ["a nested array", (_, ann) => ann.tags.push("b")],
  ["a date", (_, ann) => ann.opened.setTime(1)],
  ["bytes", (_, ann) => ann.pin.fill(2)],
  ["a row with a schema", ({ users }) => Object.assign(users.get("ann") ?? {}, { age: 31 })],
  ["a row from an index", ({ accounts }) => accounts.byOwner.get("ann")?.value.tags.pop()],
  [
    "a row that it has fetched after its last set",
    ({ accounts }, ann) => (accounts.set("ann", ann), accounts.get("ann")?.tags.pop()),
  ],
  ["a row after its set", ({ accounts }, ann) => (accounts.set("ann", ann), (ann.cents += 50))],
  [
    "one of many copies",
    ({ accounts }) => {
      for (let n = 0; n < 30; n += 1) accounts.get("ann")?.tags.splice(0, Number(n === 3));
    },
  ],
])("a command that changes %s without set fails without effect", async (_, command) => {
  const message = expect.stringMatching(/bank.run has changed the row "bank\/\w+\/ann".*call set/);

  expect(await outcomeOf(command)).toMatchObject({
    error: { code: "RAFT_COMMAND_FAILED", outcome: "rejected", message },
    mark: undefined,
    cents: 0,
  });
});

test.each<[string, Command, number | undefined]>([
  ["sets the row", ({ accounts }, ann) => ((ann.cents += 50), accounts.set("ann", ann)), 50],
  ["changes a copy", (_, ann) => ({ ...ann }).cents++, 0],
  [
    "deletes the row",
    ({ accounts }, ann) => ((ann.cents += 50), accounts.delete("ann")),
    undefined,
  ],
  ["takes its change back", (_, ann) => ((ann.cents += 50), (ann.cents -= 50)), 0],
  ["reads a row with a random default", ({ users }) => users.get("ann"), 0],
])("a command that %s succeeds", async (_, command, cents) => {
  expect(await outcomeOf(command)).toEqual({ error: undefined, mark: 1, cents });
});

test("a transaction that changes a row without put fails without effect, and passes with it", async () => {
  await using db = await testCluster();
  const accounts = db.table<{ cents: number }>("accounts");
  await accounts.put("ann", { cents: 0 });
  const deposit = (saves: boolean) =>
    db.transaction(async (tx) => {
      const ann = (await tx.table(accounts).get("ann")) as { cents: number };
      ann.cents += 50;
      tx.increment("deposits");
      if (saves) tx.table(accounts).put("ann", ann);
    });

  await expect(deposit(false)).rejects.toMatchObject({
    code: "RAFT_COMMAND_FAILED",
    outcome: "rejected",
    message: expect.stringContaining("call put after the change"),
  });
  await deposit(true);

  expect((await accounts.get("ann")).value).toEqual({ cents: 50 });
  expect((await db.get("deposits")).value).toBe(1);
});
