import { expect, test } from "vitest";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { MemoryNetwork } from "../../../src/raft/transport/memory.ts";
import type { MemoryNetworkOptions, MemoryTransport } from "../../../src/raft/transport/memory.ts";
import type { Connection, TransportHandler } from "../../../src/raft/interfaces/transport.ts";
import { heartbeat } from "../../../src/raft/conformance/transport-world.ts";
import { ManualTimers } from "../../support/manual-clock.ts";

const PEERS = ["n1", "n2"].map((name) => ({ name, addresses: [name] }));

class World {
  readonly clock = new ManualTimers();
  readonly network: MemoryNetwork;
  readonly rounds: number[] = [];
  readonly server: string[] = [];

  constructor(options: Partial<MemoryNetworkOptions> = {}) {
    this.network = new MemoryNetwork({ clock: this.clock, ...options });
  }

  /** Starts the member `name`, which listens at an address that is equal to its name. */
  async start(
    name: string,
    handler: Partial<TransportHandler> = {},
    clusterName = "c",
  ): Promise<MemoryTransport> {
    const transport = this.network.transport();
    const nodeId = `${name}/a`;
    const { clock } = this;
    await transport.start(
      { clusterName, name, nodeId, address: name, clock, random: () => 0.5, logger: silentLogger },
      {
        onMessage: (message) => {
          if (message.type === "Heartbeat") this.rounds.push(message.round);
        },
        introduce: () => ({
          name,
          nodeId,
          clusterUid: "uid",
          address: name,
          formatVersion: 1,
          stateMachine: "counter",
        }),
        admitPeer: () => undefined,
        onRefused: () => undefined,
        onClient: () => ({
          onFrame: (frame) => this.server.push(Buffer.from(frame).toString()),
          onClose: (error) => this.server.push(error === undefined ? "closed" : "lost"),
        }),
        ...handler,
      },
    );
    transport.setPeers(PEERS);
    return transport;
  }

  /** Runs deferred callbacks and promises, and those that they start. */
  async settle(): Promise<void> {
    for (let turn = 0; turn < 5; turn += 1) await new Promise((resolve) => setImmediate(resolve));
  }

  async connect(log: string[]): Promise<Connection> {
    return this.network.clientLink("client").connect(
      "n1",
      {
        onFrame: (frame) => log.push(Buffer.from(frame).toString()),
        onClose: (error) => log.push(error === undefined ? "closed" : "lost"),
      },
      new AbortController().signal,
    );
  }
}

test("the policy of a memory network can lose, delay, reorder and duplicate messages", async () => {
  const fates: Record<number, number[]> = { 1: [], 2: [20], 3: [10, 30], 4: [0] };
  const world = new World({
    policy: (message) => (message.type === "Heartbeat" ? (fates[message.round] ?? []) : []),
  });
  const [n1] = [await world.start("n1"), await world.start("n2")];
  for (const round of [1, 2, 3, 4]) n1.send(heartbeat("n1/a", "n2/a", round));
  await world.settle();
  expect(world.rounds).toEqual([4]);
  for (let passed = 0; passed < 3; passed += 1) {
    world.clock.advanceSync(10);
    await world.settle();
  }
  expect(world.rounds).toEqual([4, 3, 2, 3]);
});

test("a cut link loses messages in one direction, even those in flight, until it is healed", async () => {
  const world = new World();
  const [n1, n2] = [await world.start("n1"), await world.start("n2")];
  n1.send(heartbeat("n1/a", "n2/a", 1));
  world.network.cut("n1", "n2");
  n1.send(heartbeat("n1/a", "n2/a", 2));
  n2.send(heartbeat("n2/a", "n1/a", 3));
  await world.settle();
  world.network.heal("n1", "n2");
  n1.send(heartbeat("n1/a", "n2/a", 4));
  await world.settle();
  expect(world.rounds).toEqual([3, 4]);
});

test("a crashed member sends and receives nothing until a new process replaces it", async () => {
  const world = new World();
  const [n1, n2] = [await world.start("n1"), await world.start("n2")];
  n1.send(heartbeat("n1/a", "n2/a", 1));
  await world.settle();
  world.network.crash("n2");
  n2.send(heartbeat("n2/a", "n1/a", 2));
  n1.send(heartbeat("n1/a", "n2/a", 3));
  await world.settle();
  expect(world.rounds).toEqual([1]);
  await world.start("n2");
  n1.send(heartbeat("n1/a", "n2/a", 4));
  await world.settle();
  expect(world.rounds).toEqual([1, 4]);
});

test("the copies of a duplicated message share no memory", async () => {
  const world = new World({ policy: () => [0, 0] });
  const n1 = await world.start("n1");
  const payloads: Uint8Array[] = [];
  await world.start("n2", {
    onMessage: (message) => {
      const entry = message.type === "AppendEntries" ? message.entries[0] : undefined;
      if (entry?.kind === "command") payloads.push(entry.payload);
    },
  });
  n1.send({
    type: "AppendEntries",
    from: "n1/a",
    to: "n2/a",
    term: 1,
    prevLog: { term: 0, index: 0 },
    leaderCommit: 0,
    entries: [
      {
        kind: "command",
        index: 1,
        term: 1,
        time: 0,
        payload: Buffer.from("x"),
        encoded: undefined,
      },
    ],
  });
  await world.settle();
  payloads[0]?.fill(0);
  expect(Buffer.from(payloads[1] ?? []).toString()).toBe("x");
});

test("client frames that have not arrived count as buffered, and arrive in order", async () => {
  const world = new World();
  await world.start("n1");
  const connection = await world.connect([]);
  for (const frame of ["a", "b", "c"]) connection.send(Buffer.from(frame));
  expect(world.server).toEqual([]);
  expect(connection.bufferedBytes).toBe(3);
  await world.settle();
  expect(world.server).toEqual(["a", "b", "c"]);
  expect(connection.bufferedBytes).toBe(0);
});

test("a client of a memory network can connect without an abort signal", async () => {
  const world = new World();
  await world.start("n1");
  const handler = { onFrame: () => undefined, onClose: () => undefined };
  const connecting = world.network.clientLink("client").connect("n1", handler);
  await world.settle();
  await expect(connecting).resolves.toMatchObject({ remote: "n1" });
});

test("a cut link closes both ends of a client connection, a crashed member only the client's end", async () => {
  const world = new World();
  await world.start("n1");
  const first: string[] = [];
  await world.connect(first);
  world.network.cut("n1", "client");
  expect([first, world.server]).toEqual([["lost"], ["lost"]]);
  await expect(world.connect([])).rejects.toMatchObject({ code: "RAFT_CONNECTION_LOST" });

  world.network.healAll();
  const second: string[] = [];
  const connection = await world.connect(second);
  connection.send(Buffer.from("never arrives"));
  world.network.crash("n1");
  await world.settle();
  expect([second, world.server]).toEqual([["lost"], ["lost"]]);
});

test("two members of different clusters refuse each other, and each is notified once", async () => {
  const world = new World();
  const refused: string[] = [];
  const onRefused: TransportHandler["onRefused"] = (peer, { code }) =>
    void refused.push(`${peer} ${code}`);
  const [n1, n2] = [
    await world.start("n1", { onRefused }),
    await world.start("n2", { onRefused }, "d"),
  ];
  for (const round of [1, 2]) {
    n1.send(heartbeat("n1/a", "n2/a", round));
    n2.send(heartbeat("n2/a", "n1/a", round));
  }
  await world.settle();
  expect(refused.toSorted()).toEqual(["n1 RAFT_WRONG_CLUSTER", "n2 RAFT_WRONG_CLUSTER"]);
});

test("a message is lost if its sender has stopped before the two members have connected", async () => {
  const world = new World();
  const [n1] = [await world.start("n1"), await world.start("n2")];
  n1.send(heartbeat("n1/a", "n2/a", 1));
  await n1.close();
  await world.settle();
  expect(world.rounds).toEqual([]);
});
