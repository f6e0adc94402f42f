/** What one request may cost a member that runs a definition. */

import { expect, test } from "vitest";
import { z as z4 } from "zod";
import { z as z3 } from "zod/v3";
import { jsonCommand, RaftClient, withClients } from "../../../src/raft/client/index.ts";
import { Notifier, type RaftNode } from "../../../src/raft/index.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";
import { jsonState } from "../../../src/replicate/definition/json-state.ts";
import { withHooks } from "../../../src/raft/server/with-clients.ts";
import { BOUNDS } from "../../../src/raft/util/bounds.ts";
import { Cluster } from "../../support/cluster.ts";
import { membersOf } from "../member/members.ts";
import { loneMachine } from "./lone-machine.ts";

const INVALID = { code: "RAFT_INVALID_COMMAND", outcome: "rejected" };
const LARGEST = 10n ** 10_000n - 1n;

const counter = {
  name: "counter",
  initial: { total: 0n },
  commands: {
    add: (state: { total: bigint }, amount = 1n) => void (state.total += amount),
    square: (state: { total: bigint }) => void (state.total *= state.total),
  },
};

/** Starts a member, and returns a function that sends it any payload with the rights of a member. */
async function start() {
  const members = await membersOf<{ total: bigint }>(counter);
  const node = members.at(1).node as RaftNode;
  const send = (text: string) => members.settle(node.propose(Buffer.from(text)));
  return { ...members, send };
}

test("a member refuses a batch with more commands or bytes than a client would send", async () => {
  const { send, read } = await start();

  await send(`*sender${"\nadd".repeat(256)}`);
  for (const text of [`*sender${"\nadd".repeat(257)}`, `*${"s".repeat(66_000)}\nadd`])
    await expect(send(text)).rejects.toMatchObject(INVALID);

  expect(await read(1)).toEqual({ total: 256n });
});

test("the fullest batches of a client are accepted", async () => {
  const { at, settle, read } = await start();
  const half = "x".repeat(BOUNDS.writeBatchBytes / 2 - '\nsquare\t""'.length);

  await settle(Promise.all(Array.from({ length: 600 }, () => at(1).propose("add"))));
  expect(await read(1)).toEqual({ total: 600n });
  await settle(Promise.all([1, 2, 3, 4].map(() => at(1).propose("square", half))));
});

test("an input with a bigint of more than 10,000 digits is refused, however it is sent", async () => {
  const { send, propose, read } = await start();
  const error = { ...INVALID, message: expect.stringContaining("more than 10000 digits") };

  for (const amount of [LARGEST + 1n, -LARGEST - 1n])
    await expect(propose(1, "add", amount)).rejects.toMatchObject(error);
  for (const head of ["+", "\n", "*sender\nadd\n"])
    for (const tag of ["$bigint", String.raw`\u0024bigint`])
      await expect(send(`${head}add\t{"${tag}":"${LARGEST}99"}`)).rejects.toMatchObject(error);
  await send(`+add\t{"$bigint":"-${LARGEST}"}`);

  expect(await read(1)).toEqual({ total: -LARGEST });
});

test("a computed bigint of more than 10,000 digits is saved and restored", async () => {
  const machine = loneMachine(counter);
  machine.propose("add", LARGEST);
  machine.propose("square");

  const restored = jsonState(counter);
  await restored.restore(machine.snapshot() as never);

  expect(restored.query()).toEqual({ total: LARGEST ** 2n });
  expect(() => jsonCommand("add", LARGEST ** 2n)).toThrow("input is a bigint of more than");
});

test("an answer that is too large for a client is refused before it is copied or encoded", async () => {
  let visits = 0;
  const row = new Proxy(
    { text: "x".repeat(2 ** 20) },
    { ownKeys: () => ((visits += 1), ["text"]) },
  );
  const rows = Array.from({ length: 20 }, () => row);
  const cluster = Cluster.prepare<unknown, unknown, unknown>({ size: 1 });
  const { clock } = cluster;
  const machine = jsonState({ ...counter, query: () => rows });
  const { node } = await cluster.boot("n1", undefined, withClients(machine, { clock }) as never);
  const client = RaftClient.connect({ ...cluster.clientOptions("c1"), stateMachine: "counter" });

  await expect(clock.settle(client.read(0))).rejects.toMatchObject({
    code: "RAFT_QUERY_FAILED",
    message: expect.stringContaining("the answer has more than 8388592 bytes"),
  });

  expect(visits).toBe(8);
  expect((await clock.settle(node.read(0))).answer).toHaveLength(20);
  await clock.settle(client.close());
});

test("waiting queries count for their objects, and not only for their bytes", async () => {
  const changes = new Notifier();
  const cluster = Cluster.prepare<unknown, unknown, unknown>({ size: 1 });
  const { clock } = cluster;
  const machine = jsonState({
    ...counter,
    query: (_, query: unknown) => query && changes.wait(""),
  });
  const bounds = { ...BOUNDS, queryBytes: 8000 };
  const options = withHooks(machine, { clock }, (machine as ExtendedMachine).raftHooks as never, {
    bounds,
  });
  await cluster.boot("n1", undefined, options);
  const client = RaftClient.connect({ ...cluster.clientOptions("c1"), stateMachine: "counter" });
  await clock.settle(client.read(0));
  const refusedOf = async (query: unknown): Promise<boolean> => {
    const reads = [1, 2, 3].map(() =>
      client.read(query, { timeoutMs: 500 }).then(() => "", String),
    );
    return (await clock.settle(Promise.all(reads))).join().includes("too many queries");
  };

  expect(await refusedOf(Array.from({ length: 500 }, () => 10))).toBe(false);
  expect(await refusedOf(Array.from({ length: 500 }, () => []))).toBe(true);
  await clock.settle(client.close());
});

test.each([z4, z3 as unknown as typeof z4])(
  "the schema that the reference advises copies no record of a list that is too long (%#)",
  (z) => {
    let copied = 0;
    const count = z.number().refine(() => (copied += 1));
    const list = z.array(z.record(z.string(), count));
    const carts = z.array(z.unknown()).max(100).pipe(list);

    const { success } = carts.safeParse(Array.from({ length: 101 }, () => ({ 7: 1 })));

    expect({ success, copied }).toEqual({ success: false, copied: 0 });
  },
);
