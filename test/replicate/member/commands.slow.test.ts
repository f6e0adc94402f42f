/** Named commands: their schemas, their names, and who may send what. */

import { type } from "arktype";
import * as v from "valibot";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import * as main from "../../../src/index.ts";
import {
  isRefusal,
  jsonCommand,
  RaftClient,
  TcpClientLink,
} from "../../../src/raft/client/index.ts";
import {
  createSecret,
  createToken,
  defineState,
  Refusal,
  replicate,
} from "../../../src/raft/index.ts";
import type { ClientLink } from "../../../src/raft/index.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { threeMembers } from "../../store/embed/members.ts";
import { LONG_TIMEOUT_MS } from "../../tools/cli/support.ts";
import { membersOf } from "./members.ts";

type Log = { inputs: unknown[] };
const keep = ({ inputs }: Log, input: unknown) => (inputs.push(input), input);
const keeper = (commands: object) => ({ name: "keeper", initial: { inputs: [] }, commands });
const INVALID = { code: "RAFT_INVALID_COMMAND", outcome: "rejected" };

/** Each schema turns the text `euros` into a number of cents, and gives `count` the default 1. */
const toCents = (euros: string): number => 100 * Number(euros);
const SCHEMAS = {
  zod: z.object({ euros: z.string().transform(toCents), count: z.number().default(1) }),
  valibot: v.object({
    euros: v.pipe(v.string(), v.transform(toCents)),
    count: v.optional(v.number(), 1),
  }),
  ArkType: type({ euros: type("string").pipe(toCents), count: "number = 1" }),
};

describe.each(Object.entries(SCHEMAS))("a schema of %s", (_, input) => {
  const definition = keeper({ sell: { input, run: keep } });

  test("the log gets the output of a follower's schema, which a replay does not parse again", async () => {
    const { at, propose, read, start } = await membersOf(definition, definition);

    expect(await propose(2, "sell", { euros: "2" })).toEqual({ euros: 200, count: 1 });

    await at(1).kill();
    await start(1, definition);
    expect(await read(1)).toEqual({ inputs: [{ euros: 200, count: 1 }] });
  });

  test("NaN is rejected with its path, and does not enter the log", async () => {
    const { at, propose } = await membersOf(definition);
    await propose(1, "sell", { euros: "2" });
    const { lastIndex } = at(1).node.status();

    await expect(propose(1, "sell", { euros: "2", count: NaN })).rejects.toMatchObject({
      ...INVALID,
      message: expect.stringContaining("the input of sell does not fit its schema: count: "),
      issues: [{ path: ["count"], message: expect.stringContaining("number") }],
    });

    expect(at(1).node.status().lastIndex).toBe(lastIndex);
  });
});

const fail = (): never => {
  throw new Error("a bug in the schema");
};

test.each<[string, object]>([
  ["is asynchronous", z.string().refine(async () => true)],
  [
    "is asynchronous",
    v.pipeAsync(
      v.string(),
      v.checkAsync(async () => true),
    ),
  ],
  ["has thrown", z.string().transform(fail)],
  ["a bug in the schema", v.pipe(v.string(), v.transform(fail))],
  ["a bug in the schema", type("string").pipe(fail)],
  ["input is an instance of URL", z.string().transform((text) => new URL(text))],
  [
    "input is an instance of URL",
    v.pipe(
      v.string(),
      v.transform((text) => new URL(text)),
    ),
  ],
  ["input is an instance of URL", type("string.url.parse")],
])(
  "a call is rejected with '%s' if its schema has no plain output, case %#",
  async (text, input) => {
    const { propose, read } = await membersOf(keeper({ visit: { input, run: keep } }));

    await expect(propose(1, "visit", "http://localhost/")).rejects.toMatchObject({
      ...INVALID,
      message: expect.stringContaining(text),
    });

    expect(await read(1)).toEqual({ inputs: [] });
  },
);

test("a schema can take a class as its input, and give a default for a missing one", async () => {
  const input = z.instanceof(URL).transform(String).default("none");
  const { propose } = await membersOf(keeper({ visit: { input, run: keep } }));

  expect(await propose(1, "visit", new URL("http://localhost/"))).toBe("http://localhost/");
  expect(await propose(1, "visit")).toBe("none");
});

test("a command that is written as a method gets its object as this", async () => {
  const commands = {
    keep,
    twice(state: Log, input: unknown): unknown {
      return [this.keep(state, input), this.keep(state, input)];
    },
    parsed: {
      input: z.string(),
      run(state: Log): unknown {
        return keep(state, this.input.parse("own"));
      },
    },
  };
  const { propose } = await membersOf(keeper(commands));

  expect(await propose(1, "twice", 5)).toEqual([5, 5]);
  expect(await propose(1, "parsed", "")).toBe("own");
});

const INHERITED = ["constructor", "__proto__", "toString", "hasOwnProperty"];

test("a name that every object inherits is no command", async () => {
  const { propose } = await membersOf(keeper({ keep }));

  for (const name of INHERITED)
    await expect(propose(1, name)).rejects.toMatchObject({
      code: "RAFT_VERSION_MISMATCH",
      outcome: "rejected",
      message: `version 1 is active, and has no command "${name}"`,
    });
});

test("odd names and inputs arrive unchanged, alone and in a batch, and outlast a snapshot", async () => {
  const marks = ["+", "*", "=", "!", "?", ">", '"', " ", "\u2028", "$Map", "0"];
  const names = [...INHERITED, ...marks, "input", "run", "a".repeat(128), "😀".repeat(128)];
  const inputs = [
    undefined,
    null,
    "",
    "\n",
    "\t",
    "\n=\t{}",
    "\ud800",
    -0,
    NaN,
    1n,
    new Map([["\n", []]]),
    { $Map: 1 },
  ];
  const definition = keeper(
    Object.fromEntries(names.map((name) => [name, (_: Log, input: unknown) => [name, input]])),
  );
  const { at, settle, propose, deploy } = await membersOf(definition, definition);
  const calls = names.flatMap((name) => inputs.map((input) => [name, input] as const));

  expect(await settle(Promise.all(calls.map((call) => at(2).propose(...call))))).toEqual(calls);

  await deploy(definition, 1, 2);
  for (const call of calls) expect(await propose(1, ...call)).toEqual(call);
});

test.each<unknown>(["", "a\tb", "a\nb", "\ud800", "a".repeat(129), 5, undefined, { type: "keep" }])(
  "a call with an invalid name is rejected, case %#",
  async (name) => {
    const { propose } = await membersOf(keeper({ keep }));
    const error = { ...INVALID, message: expect.stringContaining("begins with a name") };

    await expect(propose(1, name as string)).rejects.toMatchObject(error);
    expect(() => jsonCommand(name as string)).toThrow(expect.objectContaining(error));
  },
);

test("quorate and quorate/raft have the same Refusal and isRefusal", () => {
  expect(main).toMatchObject({ Refusal, isRefusal });
});

const tcp = (token: string): ClientLink => new TcpClientLink({ secret: token });

test("remote clients send raw inputs, and only members send parsed ones", async () => {
  const till = defineState({
    name: "till",
    initial: { cents: 0 },
    commands: {
      sell: {
        input: SCHEMAS.zod,
        run(state, { euros, count }) {
          if (count > 9) throw new Refusal("TOO_MANY", { most: 9n });
          return (state.cents += euros * count);
        },
      },
    },
  });
  const [{ optionsOf, addressOf }, secret] = [await threeMembers(), createSecret()];
  const options = { secret, logger: silentLogger, timeoutMs: LONG_TIMEOUT_MS };
  const members = await Promise.all(
    [1, 2, 3].map((n) => replicate({ ...till, ...optionsOf(n), ...options })),
  );
  for (const member of members) onTestFinished(() => member.close({ timeoutMs: 1 }));
  await Promise.all(members.map(({ ready }) => ready()));
  const follower = addressOf(1 + members.findIndex(({ node }) => !node.isLeader));
  /** The follower passes these calls on, and must not lend them its role. */
  const onlyToFollower = (link: ClientLink): ClientLink => ({
    connect: (address, ...rest) =>
      link.connect(address === follower ? address : "127.0.0.1:1", ...rest),
    close: () => link.close(),
  });
  const application = createToken(secret, "shop");
  const links = [
    tcp(application),
    tcp(createToken(secret, "ann", "operator")),
    tcp(secret),
    onlyToFollower(tcp(application)),
  ];
  const parsed = '\nsell\t{"euros":1,"count":1}';
  const decision = '={"type":"upgrade","version":2,"initial":{},"names":[]}';
  let total = 0;

  for (const link of links) {
    const place = { endpoints: [follower], stateMachine: "till", timeoutMs: LONG_TIMEOUT_MS };
    await using client = RaftClient.connect<typeof till>({ ...place, link });
    const sell = (count: number) => client.propose(jsonCommand("sell", { euros: "2", count }));
    const send = (text: string) => client.propose(Buffer.from(text) as never);

    expect((await client.propose(jsonCommand("sell", { euros: "2" }))).result).toBe((total += 200));
    await expect(sell(NaN)).rejects.toMatchObject({
      ...INVALID,
      message: expect.stringContaining("count"),
    });
    await expect(sell(10)).rejects.toSatisfy(
      (error) => isRefusal(error, "TOO_MANY") && error.fields["most"] === 9n,
    );
    await expect(send("+cancel")).rejects.toMatchObject({
      code: "RAFT_VERSION_MISMATCH",
      outcome: "rejected",
    });
    for (const text of [parsed, `*sender${parsed}`])
      await expect(send(text)).rejects.toMatchObject({
        code: "RAFT_FORBIDDEN",
        outcome: "rejected",
      });
    for (const text of [decision, `+${decision}${parsed}`, `+sell\t{"euros":"2"}${parsed}`, ""])
      await expect(send(text)).rejects.toMatchObject(INVALID);
    expect((await client.read()).answer).toEqual({ cents: total });
  }

  for (const { propose } of members)
    expect(await Promise.all([1, 2].map(() => propose("sell", { euros: "1" })))).toEqual([
      (total += 100),
      (total += 100),
    ]);
});
