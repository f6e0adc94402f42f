/** `jsonState`: a state machine for plain JSON. */

import { describe, expect, test } from "vitest";
import { z } from "zod";
import { jsonCommand, resultFrom } from "../../../src/replicate/definition/commands.ts";
import { jsonState } from "../../../src/replicate/definition/json-state.ts";
import type { LeaderTask, StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { RaftClient, withClients } from "../../../src/raft/client/index.ts";
import {
  MemoryNetwork,
  memoryStorage,
  Notifier,
  RaftNode,
  Refusal,
} from "../../../src/raft/index.ts";
import { Cluster } from "../../support/cluster.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { quickConformance } from "../../support/conformance.ts";
import { loneMachine } from "./lone-machine.ts";

type Totals = Record<string, number>;

interface Addition {
  readonly name: string;
  readonly by: number;
}

const INITIAL: Totals = { start: 1 };

const TOTALS = {
  name: "unnamed",
  initial: INITIAL,
  commands: {
    add: (state: Totals, { name, by }: Addition) => (state[name] = (state[name] ?? 0) + by),
  },
};

describe("a jsonState", () => {
  const cases = quickConformance({
    // The suite refuses a definition, because users would pass it commands.
    create(): StateMachine<number, void, Totals> {
      const machine = jsonState(TOTALS);
      return Object.assign(machine, { raftHooks: undefined });
    },
    // The entries that a leader makes of the commands. Each run has two parts.
    commands(seed) {
      const leader = loneMachine(TOTALS, 20);
      for (let n = 0; n < 15; n += 1)
        leader.propose("add", { name: `key ${(seed + n) % 7}`, by: n });
      return leader.log.map(({ payload }) => payload);
    },
    queries: () => [undefined],
  });
  test.each(cases.map(({ name, run }) => [name, run] as const))("%s", async (_, run) => {
    await expect(run()).resolves.toBeUndefined();
  });
});

test("a command that is not JSON is rejected and changes nothing", () => {
  const machine = loneMachine(TOTALS);

  expect(() => resultFrom(machine.run(Buffer.from("\nadd\t{")))).toThrow("not a name with JSON");

  expect(machine.propose("add", { name: "a", by: 2 })).toBe(2);
  expect(machine.query(undefined)).toEqual({ start: 1, a: 2 });
});

test("state machines share neither the initial state nor the answers to queries", () => {
  const [one, other] = [loneMachine(TOTALS), loneMachine(TOTALS)];
  one.propose("add", { name: "start", by: 1 });
  Object.assign(one.query(undefined) as object, { start: 100 });
  expect([one.query(undefined), other.query(undefined), INITIAL]).toEqual([
    { start: 2 },
    { start: 1 },
    { start: 1 },
  ]);
});

test("a command without a JSON form is rejected when it is created", () => {
  const error = { code: "RAFT_INVALID_COMMAND", outcome: "rejected" };
  const cycle: unknown[] = [];
  cycle.push(cycle);
  for (const command of [Symbol("a"), { run: parseInt }, cycle])
    expect(() => jsonCommand("add", command)).toThrow(expect.objectContaining(error));
});

async function startCounter(whileLeading?: LeaderTask) {
  const machine = jsonState({
    name: "unnamed",
    initial: { total: 0 },
    commands: {
      add: {
        input: z.number().default(7),
        run(state, add) {
          if (add < 0) throw new Refusal("NEGATIVE", { at: new Date(5) });
          return (state.total += add);
        },
      },
    },
  });
  const clock = new ManualClock();
  const network = new MemoryNetwork({ clock });
  // A `Cluster` would lose the type of the commands, which the tests check.
  const starting = RaftNode.start({
    id: "n1",
    members: [{ id: "n1", address: "n1:1" }],
    storage: memoryStorage(),
    transport: network.transport("n1:1"),
    clock,
    whileLeading,
    ...withClients(machine, { clock }),
  });
  const node = await clock.settle(starting);
  await clock.settle(node.waitForLeader());
  const link = network.clientLink("c1");
  const client = RaftClient.connect<typeof machine>({ endpoints: ["n1:1"], link, clock });
  const close = (): Promise<void> => clock.settle(client.close().then(() => node.stop()));
  return { clock, node, client, close };
}

const REJECTED = { code: "RAFT_INVALID_COMMAND", outcome: "rejected" };

test("an invalid name and bytes that are no command are rejected, and the member continues", async () => {
  const { clock, node, client, close } = await startCounter();
  const calls = [
    // @ts-expect-error Not a result of jsonCommand.
    node.propose(Buffer.from("+add\t{")),
    // @ts-expect-error Not a result of jsonCommand.
    client.propose(Buffer.from("+\u0000")),
    // @ts-expect-error Not a result of jsonCommand.
    client.propose(Buffer.from("{")),
  ];
  const ends = await clock.settle(Promise.allSettled(calls));
  expect(ends).toMatchObject(calls.map(() => ({ reason: REJECTED })));
  expect((await clock.settle(client.propose(jsonCommand("add", 2)))).result).toBe(2);
  await close();
});

test("a node and a client are told which part of an input does not fit its schema", async () => {
  const { clock, node, client, close } = await startCounter();
  const calls = [
    // @ts-expect-error The wrong type.
    node.propose(jsonCommand("add", "1")),
    client.propose(jsonCommand("add", NaN)),
  ];
  expect(await clock.settle(Promise.allSettled(calls))).toMatchObject([
    { reason: { ...REJECTED, issues: [{ path: [], message: expect.stringContaining("string") }] } },
    { reason: { ...REJECTED, message: expect.stringMatching(/the input of add .*NaN/) } },
  ]);
  expect((await clock.settle(node.propose(jsonCommand("add", 2)))).result).toBe(2);
  await close();
});

test("after a command has thrown, the node goes on, and a corrected version continues with all data", async () => {
  const cluster = Cluster.prepare<unknown, undefined, unknown>({ size: 1 });
  const { clock } = cluster;
  const start = async (push: (list: number[], command: { items?: number[] }) => number) => {
    const stateMachine = jsonState({ name: "unnamed", initial: [0], commands: { push } });
    const { node } = await cluster.boot("n1", undefined, { stateMachine });
    await clock.settle(node.waitForLeader());
    return node;
  };
  const wrong = await start((list, { items }) => list.push(...(items as number[])));
  await clock.settle(wrong.propose(jsonCommand("push", { items: [1] })));
  await expect(clock.settle(wrong.propose(jsonCommand("push", {})))).rejects.toMatchObject({
    code: "RAFT_APPLY_FAILED",
    outcome: "rejected",
  });
  expect((await clock.settle(wrong.read(undefined))).answer).toEqual([0, 1]);
  await clock.settle(wrong.stop());

  const right = await start((list, { items = [] }) => list.push(...items));

  expect((await clock.settle(right.propose(jsonCommand("push", { items: [2] })))).result).toBe(3);
  await clock.settle(right.stop());
});

test("later commands change neither a result nor an answer that is a part of the state", () => {
  type Office = { desk: { last: number } };
  const machine = loneMachine({
    name: "unnamed",
    initial: { desk: { last: 0 } },
    commands: { next: ({ desk }: Office) => ((desk.last += 1), desk) },
    query: ({ desk }: Office) => ({ desk }),
  });
  const answer = machine.query(undefined);

  const results = [1, 2].map(() => machine.propose("next"));

  expect([answer, results]).toEqual([{ desk: { last: 0 } }, [{ last: 1 }, { last: 2 }]]);
});

test("a wait is returned as it is", () => {
  const wait = new Notifier().wait("a");

  expect(jsonState({ name: "unnamed", initial: {}, commands: {}, query: () => wait }).query()).toBe(
    wait,
  );
});

test("a refusal reaches the callers of a node and of a client, as with replicate", async () => {
  const { clock, node, client, close } = await startCounter();

  const calls = [node, client].map((each) => each.propose(jsonCommand("add", -1)));

  const reason = { name: "Refusal", code: "NEGATIVE", fields: { at: new Date(5) } };
  expect(await clock.settle(Promise.allSettled(calls))).toMatchObject([{ reason }, { reason }]);
  await close();
});

test("a state machine in withClients gets the commands of whileLeading, and parses them", async () => {
  const due = [jsonCommand("add")];
  const { clock, node, close } = await startCounter(() => due.pop());

  await clock.advance(200);

  expect((await clock.settle(node.read())).answer).toEqual({ total: 7 });
  await close();
});

test("a leader goes on if its state machine rejects a command of whileLeading", async () => {
  const due = [jsonCommand("add"), jsonCommand("add", "5"), jsonCommand("removed")];
  const { clock, node, close } = await startCounter(() => due.pop());

  await clock.advance(400);

  expect(node.failure).toBeUndefined();
  expect((await clock.settle(node.read())).answer).toEqual({ total: 7 });
  await close();
});
