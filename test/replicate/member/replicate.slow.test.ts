/** `replicate`, with real folders and sockets, and with a storage and a transport in memory. */

import { expect, expectTypeOf, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { MemberClient, TcpClientLink } from "../../../src/raft/client/index.ts";
import { createSecret, createToken } from "../../../src/raft/transport/tokens.ts";
import { jsonCommand, MemoryNetwork, memoryStorage, replicate } from "../../../src/raft/index.ts";
import type { RaftNode, ReplicateOptions } from "../../../src/raft/index.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { Tally } from "../../sim/user-code/machines.ts";
import { threeMembers } from "../../store/embed/members.ts";
import { LONG_TIMEOUT_MS, temporaryFolder } from "../../tools/cli/support.ts";
import { watch } from "../../raft/node/support/outcome.ts";

const QUIET = { logger: silentLogger, timeoutMs: LONG_TIMEOUT_MS };

async function start(options: ReplicateOptions, initial = { total: 0 }) {
  const counter = await replicate({
    ...QUIET,
    name: "test",
    ...options,
    initial,
    commands: {
      add(state, add: number) {
        if (add < 0) throw new Error("only upwards");
        return (state.total += add);
      },
    },
  });
  onTestFinished(() => counter.close({ timeoutMs: 1 }));
  return counter;
}

function inMemory(network: MemoryNetwork, id: string) {
  return {
    id,
    peers: "n1=n1:1,n2=n2:1,n3=n3:1",
    storage: memoryStorage(),
    transport: network.transport(),
  };
}

async function statusOf({ handler }: Awaited<ReturnType<typeof start>>, path: string) {
  return (await handler.fetch(new Request(`http://localhost${path}`))).status;
}

test("options in a second argument are refused, and work in the first as the error advises", async () => {
  const definition = {
    ...QUIET,
    name: "test",
    initial: { total: 7 },
    commands: { add() {} },
    data: await temporaryFolder(),
  };
  const options = { data: await temporaryFolder() };

  const mistaken = Reflect.apply(replicate, undefined, [definition, options]) as Promise<unknown>;

  await expect(mistaken).rejects.toMatchObject({
    code: "RAFT_INVALID_OPTION",
    message: expect.stringContaining("replicate({ ...definition, ...options })"),
  });
  await using member = await replicate({ ...definition, ...options });
  expect(await member.read()).toEqual({ total: 7 });
});

test("a cluster of one keeps its data after an exception in a command and a change of initial", async () => {
  const data = await temporaryFolder();
  const first = await start({ data });
  await expect(first.propose("add", -1)).rejects.toMatchObject({
    code: "RAFT_APPLY_FAILED",
    message: "only upwards",
  });
  expectTypeOf(await first.propose("add", 5)).toEqualTypeOf<number>();
  await expect(start({ data })).rejects.toMatchObject({ code: "RAFT_DATA_IN_USE" });
  await first.close();

  const second = await start({ data }, { total: 100 });

  expect(await second.propose("add", 5)).toBe(10);
  expect(await second.read()).toEqual({ total: 10 });
  expect([await statusOf(first, "/readyz"), await statusOf(second, "/readyz")]).toEqual([503, 200]);
  await expect(first.read()).rejects.toMatchObject({ code: "RAFT_STOPPED" });
});

test("a service is not ready from the call of close on, although its member still runs", async () => {
  const counter = await start({ data: await temporaryFolder() });
  await counter.ready();
  const left = Promise.withResolvers<void>();
  vi.spyOn(counter.node, "leave").mockReturnValue(left.promise);

  const closed = counter.close();

  const statuses = [await statusOf(counter, "/readyz"), await statusOf(counter, "/healthz")];
  left.resolve();
  await closed;
  expect(statuses).toEqual([503, 200]);
});

test("a cluster of one grows to three with its data, and goes on after a close", async () => {
  const { optionsOf, addressOf } = await threeMembers();
  const alone = await start({ data: optionsOf(1).data });
  await alone.propose("add", 5);
  await alone.close();
  await expect(start(optionsOf(1))).rejects.toThrow("only itself in peers");

  const n1 = await start({ ...optionsOf(1), peers: { n1: addressOf(1) } });
  const [n2, n3] = [await start(optionsOf(2)), await start(optionsOf(3))];
  await n1.ready();
  await n1.node.changeMembers({ add: [2, 3].map((n) => ({ id: `n${n}`, address: addressOf(n) })) });

  expect(await n2.propose("add", 1)).toBe(6);
  await n1.close();
  expect([await n3.propose("add", 1), await n2.propose("add", 1)]).toEqual([7, 8]);
  expect(await (await start(optionsOf(1))).read(({ total }) => total)).toBe(8);
});

test("instances with discover take commands after their bootstrap", async () => {
  const { optionsOf, addressOf } = await threeMembers();
  const discover = [1, 2, 3].map(addressOf);
  const all = await Promise.all(
    [1, 2, 3].map((n) => start({ discover, address: addressOf(n), data: optionsOf(n).data })),
  );
  const calls = all.map(({ propose }) => propose("add", 1));

  await all[0]?.node.bootstrap();

  expect(new Set(await Promise.all(calls))).toEqual(new Set([1, 2, 3]));
});

test("a command whose answer is lost takes effect once, also on a follower", async () => {
  const network = new MemoryNetwork();
  const own = inMemory(network, "n3");
  const relay = own.transport.relay.bind(own.transport);
  let losesAt = Infinity;
  own.transport.relay = (client, name, handler, signal) => {
    const onFrame = (frame: Uint8Array): void => {
      if (others.every(({ node }) => node.status().lastApplied < losesAt))
        return handler.onFrame(frame);
      losesAt = Infinity;
      throw new Error("this closes the connection");
    };
    return relay(client, name, { onFrame, onClose: (error) => handler.onClose(error) }, signal);
  };
  const others = await Promise.all(["n1", "n2"].map((id) => start(inMemory(network, id))));
  const n3 = await start({ ...own, electionTimeoutMs: 5000 });
  await n3.propose("add", 1);
  await n3.ready();

  losesAt = n3.node.status().lastApplied + 1;
  const result = await n3.propose("add", 1);

  expect([result, await n3.read(({ total }) => total), losesAt]).toEqual([2, 2, Infinity]);
  await expect((n3.node as RaftNode).propose(jsonCommand("add", 1))).rejects.toMatchObject({
    code: "RAFT_NOT_LEADER",
    message: expect.stringContaining("replicate()"),
  });
});

test("a full state machine takes bytes and queries", async () => {
  await using tally = await replicate({
    ...QUIET,
    stateMachine: new Tally(),
    storage: memoryStorage(),
  });

  await tally.propose(Buffer.from("a"));

  expect(await tally.read("a")).toBe(1);
});

test("a member without a cluster is alive, and its calls say what it waits for", async () => {
  const counter = await start(inMemory(new MemoryNetwork(), "n1"));
  await expect.poll(() => counter.node.status().waitingFor).toContain("n2");
  const late = { code: "RAFT_TIMEOUT", message: expect.stringContaining("n2") };

  await expect(counter.ready({ timeoutMs: 1 })).rejects.toMatchObject(late);
  await expect(counter.read(undefined, { timeoutMs: 1 })).rejects.toMatchObject(late);
  await expect(counter.ready({ signal: AbortSignal.abort() })).rejects.toMatchObject({
    code: "RAFT_ABORTED",
  });
  expect(await statusOf(counter, "/healthz")).toBe(200);
});

test("a restart with the option revoked shuts out a token", async () => {
  const [{ optionsOf, addressOf }, secret] = [await threeMembers(), createSecret()];
  const options = { ...optionsOf(1), peers: { n1: addressOf(1) }, secret };
  const statusFor = async (name: string) => {
    const link = new TcpClientLink({ secret: createToken(secret, name) });
    const client = MemberClient.connect(addressOf(1), { link });
    onTestFinished(() => client.close());
    return await client.status();
  };
  const before = await start(options);
  await statusFor("shop").then(() => before.close());

  await start({ ...options, revoked: ["shop"] });

  await expect(statusFor("shop")).rejects.toThrow("revoked");
  await expect(statusFor("shop-2")).resolves.toBeDefined();
});

test("a member whose disk fails ends its calls and fails its health check", async () => {
  const storage = memoryStorage();
  const counter = await start({ storage });
  await counter.propose("add", 1);
  const stopped = new Promise((resolve) => counter.on("error", resolve));

  storage.write = () => Promise.reject(new Error("broken disk"));

  await expect(counter.propose("add", 1)).rejects.toMatchObject({
    outcome: "unknown",
    message: expect.stringContaining("broken disk"),
    cause: { code: "RAFT_STORAGE_FAILED" },
  });
  await stopped;
  await expect(counter.propose("add", 1)).rejects.toThrow("broken disk");
  expect(await statusOf(counter, "/healthz")).toBe(503);
});

test.each<[object, string]>([
  [{ commands: { add: async () => 1 } }, "commands.add must be a function without async"],
  [{ commands: { add: { input: z.int(), run: async () => 1 } } }, "commands.add.run must be"],
  [
    { commands: { add: { input: (input: unknown) => z.int().safeParse(input), run: () => 1 } } },
    "a Standard Schema",
  ],
  [{ commands: { add: { run: () => 1 } } }, "commands.add.input must be"],
  [{ commands: { "a\tb": () => 1 } }, "without control characters"],
  [{ commands: { ["a".repeat(129)]: () => 1 } }, "1 to 128 characters"],
  [{ commands: new Map() }, "commands must be a plain object"],
  [{ commands: undefined }, "commands must be"],
  [{ apply: () => 1 }, "apply"],
  [{ check: () => true }, "check"],
  [{ name: undefined }, "name must be"],
  [{ initial: 0 }, "initial must be an object"],
  [{ transport: new MemoryNetwork().transport(), insecure: true }, "transport excludes insecure"],
  [{ discover: "a:1" }, "needs id"],
  [{ timeoutMs: -1 }, "timeoutMs must be"],
])("invalid options are refused by name, case %#", async (options, text) => {
  const valid = { ...QUIET, name: "test", initial: {}, commands: {}, storage: memoryStorage() };
  await expect(replicate({ ...valid, ...options })).rejects.toThrow(text);
});

test("a member goes on after too large commands and results", async () => {
  await using texts = await replicate({
    ...QUIET,
    name: "test",
    storage: memoryStorage(),
    initial: {},
    commands: {
      repeat: (state, text: string) =>
        Object.assign(state, { last: text.length }) && text.repeat(1000),
    },
  });

  await expect(texts.propose("repeat", "a".repeat(9e6))).rejects.toMatchObject({
    outcome: "rejected",
  });
  await expect(texts.propose("repeat", "a".repeat(9e3))).rejects.toMatchObject({
    code: "RAFT_TOO_LARGE",
    outcome: "rejected",
  });

  expect(await texts.read()).toEqual({});
  expect(await texts.propose("repeat", "")).toBe("");
});

test("the folder of another name is refused with advice, and keeps its data", async () => {
  const data = await temporaryFolder();
  const counter = await start({ data });
  await counter.propose("add", 5);
  await counter.close();

  const seats = replicate({ ...QUIET, data, name: "seats", initial: {}, commands: {} });

  await expect(seats).rejects.toMatchObject({
    code: "RAFT_WRONG_CLUSTER",
    message: expect.stringMatching(/"test".*"seats".*folder/),
  });
  expect(await (await start({ data })).read()).toEqual({ total: 5 });
});

test("commands beyond maxPending are rejected", async () => {
  const { propose } = await start({ storage: memoryStorage(), maxPending: 2 });

  const ends = await Promise.allSettled([1, 1, 1].map((add) => propose("add", add)));

  expect(ends).toMatchObject([{ value: 1 }, { value: 2 }, { reason: { code: "RAFT_OVERLOADED" } }]);
});

test("rule 65: the commands of a loop iteration share an entry, and wait for the event loop exactly once", async () => {
  const { node, propose } = await start({ storage: memoryStorage() });
  await propose("add", 0);
  const waits: number[] = [];

  for (let round = 0; round < 21; round += 1) {
    const { lastApplied } = node.status();
    const commands = watch(Promise.all([1, 1, 1].map((add) => propose("add", add))));
    let iterations = 0;
    for (; commands.state === "pending"; iterations += 1)
      await new Promise((resolve) => setImmediate(resolve));
    if (node.status().lastApplied === lastApplied + 1) waits.push(iterations);
  }

  // A timer of the member can make a turn wait, and the member writes entries of its own.
  expect(Math.min(...waits)).toBe(1);
});

test("a command can propose and read, and the read sees only committed commands", async () => {
  const later: Promise<unknown>[] = [];
  await using list = await replicate({
    ...QUIET,
    name: "test",
    storage: memoryStorage(),
    initial: { items: [] as number[] },
    commands: {
      push({ items }, item: number): void {
        if (item === 1) later.push(list.propose("push", 3), list.read());
        items.push(item);
      },
    },
  });

  await Promise.all([list.propose("push", 1), list.propose("push", 2)]);

  const [, seen] = await Promise.all(later);
  expect(seen).toEqual({ items: [] });
  expect(await list.read()).toEqual({ items: [1, 2, 3] });
});
