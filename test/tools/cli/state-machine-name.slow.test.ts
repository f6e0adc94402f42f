/** Clients, members, data folders and backups of different state machines refuse each other. */

import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { RaftClient, withClients } from "../../../src/raft/client/index.ts";
import {
  fileStorage,
  jsonCommand,
  jsonState,
  MemoryNetwork,
  memoryStorage,
  RaftNode,
} from "../../../src/raft/index.ts";
import type { NodeOptions, StateMachine } from "../../../src/raft/index.ts";
import { Client } from "../../../src/store/client/client.ts";
import { kvStore } from "../../../src/store/member/index.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import { clusterArguments, freePorts, quorate, startMember, temporaryFolder } from "./support.ts";

const WRONG = { code: "RAFT_WRONG_CLUSTER", outcome: "rejected" };

/** Counts its commands, whatever their bytes are. */
function counter(name: string | undefined): StateMachine<number, void, number> {
  let total = 0;
  return {
    name,
    apply: (commands) => commands.map(() => (total += 1)),
    query: () => total,
    async *snapshot() {
      yield Uint8Array.of(total);
    },
    async restore(chunks) {
      for await (const [byte] of chunks) total = byte ?? total;
    },
  };
}

/** Starts n1 as the only member, unless the options say otherwise. */
async function start(
  port: number,
  options: Partial<NodeOptions> & Pick<NodeOptions, "stateMachine">,
) {
  const address = `127.0.0.1:${port}`;
  const node = await RaftNode.start({
    id: "n1",
    ...(options.join === undefined ? { members: [{ id: "n1", address }] } : { address }),
    storage: memoryStorage(),
    transport: new TcpTransport(),
    ...options,
  });
  onTestFinished(() => node.stop());
  return { node, address };
}

function served(name: string | undefined): Pick<NodeOptions, "stateMachine" | "onClient"> {
  return withClients(counter(name) as StateMachine);
}

test.each(["counter", undefined])(
  "a Client writes nothing to a state machine with the name %s",
  async (name) => {
    const { node, address } = await start(await freePorts(), served(name));
    await node.ready();
    const { lastIndex } = node.status();
    await using client = Client.connect(address);

    await expect(client.put("a", "b")).rejects.toMatchObject({
      ...WRONG,
      message: `the member at ${address} runs the state machine "${name ?? "unnamed"}", but this client is for "quorate/kv": check the endpoints`,
    });
    await expect(client.get("a")).rejects.toMatchObject(WRONG);
    await expect(client.watch({ key: "a" }).next()).rejects.toMatchObject(WRONG);

    expect(node.status().lastIndex).toBe(lastIndex);
  },
);

test("a RaftClient without the name gets the status of any cluster, but sends no command and no query", async () => {
  const { node, address } = await start(await freePorts(), kvStore());
  await using client = RaftClient.connect(address);

  expect(await client.waitForLeader()).toMatchObject({ stateMachine: "quorate/kv" });

  const advice = expect.stringContaining('{ endpoints, stateMachine: "quorate/kv" }');
  await expect(client.propose(Uint8Array.of(5))).rejects.toMatchObject({
    ...WRONG,
    message: advice,
  });
  await expect(client.read()).rejects.toMatchObject(WRONG);
  expect(await client.status()).toMatchObject({ id: node.id });
});

test("a client passes over an endpoint with another state machine", async () => {
  const port = await freePorts();
  const wrong = await start(port, served("phonebook"));
  const right = await start(port + 1, served("counter"));
  const endpoints = [wrong.address, right.address];
  await using client = RaftClient.connect({ endpoints, stateMachine: "counter", random: () => 0 });

  await client.propose(Uint8Array.of(1));

  expect([(await wrong.node.read()).answer, (await right.node.read()).answer]).toEqual([0, 1]);
});

test("members with different state machines bootstrap no cluster, and say why", async () => {
  const port = await freePorts();
  const members = [0, 1].map((n) => ({ id: `n${n + 1}`, address: `127.0.0.1:${port + n}` }));
  const lines: string[] = [];
  const log = (line: string): void => void lines.push(line);
  const logger = { info: log, warn: log, error: log };

  const first = await start(port, { ...served("counter"), members, logger });
  const second = await start(port + 1, { ...served("phonebook"), id: "n2", members });

  await vi.waitFor(
    () => expect(lines.join()).toMatch(/"phonebook", but n1 at \S+ runs "counter"/),
    10_000,
  );
  expect(first.node.status().waitingFor).toMatch(/^n2 has refused this member: .*"phonebook"/);
  expect([first.node.status().lastIndex, second.node.status().lastIndex]).toEqual([0, 0]);
});

test("a member with another state machine cannot be added, and knows that", async () => {
  const port = await freePorts();
  const { node, address } = await start(port, served("counter"));
  const other = await start(port + 1, { ...served("phonebook"), id: "n2", join: [address] });

  const added = await quorate("members", "add", `n2=${other.address}`, "--endpoints", address);

  expect(added.stderr).toMatch(/^RAFT_WRONG_CLUSTER: .*"counter", but n2 .* "phonebook"/);
  expect(node.status().members).toHaveLength(1);
  await vi.waitFor(
    () => expect(other.node.status().waitingFor).toContain('runs "counter"'),
    10_000,
  );
});

test("the commands for members work with any state machine, and those of the store are refused", async () => {
  const { node, address } = await start(await freePorts(), served("counter"));
  const run = (...args: string[]) => quorate(...args, "--endpoints", address);

  expect(await run("status", "--ready")).toMatchObject({ code: 0, stderr: "" });
  expect((await run("members")).stdout).toMatch(/n1 +\S+ +leader/);
  for (const args of [["kv", "put", "a", "b"], ["locks"], ["jobs", "list"], ["schedules"]]) {
    const stderr = expect.stringMatching(/^RAFT_WRONG_CLUSTER: /);
    expect(await run(...args)).toMatchObject({ code: 1, stderr });
  }
  expect((await node.read()).answer).toBe(0);
});

test("a restored backup and its folder only open with their own state machine", async () => {
  const [port, folder] = [await freePorts(), await temporaryFolder()];
  const [file, data] = [join(folder, "backup"), join(folder, "n1")];
  const { node, address } = await start(port, served("counter"));
  await node.ready();
  await node.propose(Uint8Array.of(1));
  await quorate("backup", file, "--endpoints", address);
  await node.stop();

  const restored = await quorate(
    "bootstrap",
    "--backup",
    file,
    "--id",
    "n1",
    "--address",
    address,
    "--data",
    data,
  );

  expect(restored.stdout).toContain("n1 is the only member");
  expect(restored.stdout).not.toContain("quorate node");
  const [args = []] = clusterArguments(folder, port, ["n1"]);
  expect((await startMember(...args).ended).stderr).toContain(
    'RAFT_WRONG_CLUSTER: this data belongs to the state machine "counter", not to "quorate/kv"',
  );
  expect((await quorate("log", data)).stdout).toMatch(/state machine +counter/);
  const again = await start(port, { ...served("counter"), storage: fileStorage(data) });
  await again.node.ready();
  expect((await again.node.read()).answer).toBe(1);
});

test("jsonState passes on its name", async () => {
  const machine = jsonState({
    name: "tally",
    initial: { n: 0 },
    commands: { count: (state) => (state.n += 1) },
  });
  const { address } = await start(await freePorts(), withClients(machine as StateMachine));
  await using client = RaftClient.connect({ endpoints: [address], stateMachine: "tally" });

  expect((await client.propose(jsonCommand("count"))).result).toBe(1);
});

test.each([
  [{ ...served("counter"), ...kvStore() }, "the options contain ...withClients() and ...kvStore()"],
  [{ ...served(undefined), ...served(undefined) }, "...withClients() and ...withClients()"],
  [{ ...kvStore(), stateMachine: counter("counter") }, "stateMachine replaces the state machine"],
  [{ ...kvStore(), whileLeading: () => undefined }, "whileLeading replaces the function"],
  [{ stateMachine: counter("") }, "stateMachine.name must be a string of 1 to 64 characters"],
])(
  "options that lose a state machine, or have an invalid name, are refused: %#",
  async (options, text) => {
    const transport = new MemoryNetwork().transport();

    await expect(start(1, { ...(options as NodeOptions), transport })).rejects.toMatchObject({
      code: "RAFT_INVALID_OPTION",
      message: expect.stringContaining(text),
    });
  },
);
