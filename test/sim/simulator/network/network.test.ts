/** Tests of the simulated network between nodes. */

import { addressOf, idOf, type NetworkModel } from "../../../../sim/simulator/schedule/schedule.ts";
import { describe, expect, test } from "vitest";
import { systemClock } from "../../../../src/raft/interfaces/clock.ts";
import { silentLogger } from "../../../../src/raft/util/logging.ts";
import type {
  PeerMessage,
  TransportContext,
  TransportHandler,
} from "../../../../src/raft/interfaces/transport.ts";
import { encodeMessage } from "../../../../src/raft/transport/messages.ts";
import { SimNetwork, SimTransport } from "../../../../sim/simulator/network/network.ts";
import { Scheduler, type Actor } from "../../../../sim/simulator/engine/scheduler.ts";

const MODEL: NetworkModel = {
  mode: "datagram",
  minDelayUs: 100,
  maxDelayUs: 1000,
  tailPpm: 0,
  tailDelayUs: 0,
  lossPpm: 0,
  duplicatePpm: 0,
  capacity: 1000,
  bytesPerMs: 0,
};

interface Rig {
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  readonly transports: readonly SimTransport[];
  readonly actors: readonly Actor[];
  /** Rounds of the heartbeats that n2 has received. */
  readonly received: number[];
  readonly lost: string[];
  send(round: number): void;
  /** Replaces the process on n2 by a new one, which can have another store. */
  restart(store?: string): Promise<void>;
}

async function rig(model: Partial<NetworkModel> = {}): Promise<Rig> {
  const scheduler = new Scheduler({
    onStep: () => undefined,
    onThrow: (error) => expect.fail(String(error)),
  });
  const received: number[] = [];
  const lost: string[] = [];
  const network = new SimNetwork(
    scheduler,
    1,
    2,
    { ...MODEL, ...model },
    {
      onLeave: () => undefined,
      onSend: () => undefined,
      onDeliver: () => undefined,
      onLose: (_, reason) => lost.push(reason),
    },
  );
  const actors: Actor[] = [0, 1].map((slot) => ({ slot, isAlive: true, gateUs: 0 }));
  const transports = actors.map((actor) => new SimTransport(network, actor));
  const peers = [0, 1].map((slot) => ({ name: idOf(slot), addresses: [addressOf(slot)] }));
  const start = async (slot: number, transport: SimTransport, store = "s"): Promise<void> => {
    const context = contextOf(slot, store);
    await transport.start(context, handler(received, context));
    transport.setPeers(peers);
  };
  for (const [slot, transport] of transports.entries()) await start(slot, transport);
  const restart = async (store?: string): Promise<void> => {
    const [, former] = actors;
    if (former !== undefined) former.isAlive = false;
    const actor = { slot: 1, isAlive: true, gateUs: 0 };
    await start(1, new SimTransport(network, actor), store);
  };
  const send = (round: number): void => transports[0]?.send(heartbeat(round));
  send(0);
  await scheduler.run(100_000);
  received.length = 0;
  return { scheduler, network, transports, actors, received, lost, send, restart };
}

function contextOf(slot: number, store: string): TransportContext {
  return {
    clusterName: "c",
    name: idOf(slot),
    nodeId: `${idOf(slot)}/${store}`,
    address: addressOf(slot),
    clock: systemClock,
    random: () => 0,
    logger: silentLogger,
  };
}

function handler(received: number[], context: TransportContext): TransportHandler {
  return {
    introduce: () => ({ ...context, clusterUid: "x", formatVersion: 1, stateMachine: "counter" }),
    onMessage: (message) => {
      if (message.type === "Heartbeat") received.push(message.round);
    },
    admitPeer: () => undefined,
    onRefused: () => undefined,
    onClient: () => undefined,
  };
}

function heartbeat(round: number): PeerMessage {
  return {
    type: "Heartbeat",
    from: "n1/s",
    to: "n2/s",
    term: 1,
    leaderCommit: 0,
    promise: false,
    round,
    time: 0,
  };
}

const ROUNDS = Array.from({ length: 200 }, (_, round) => round);

async function sendAll(each: Rig): Promise<void> {
  for (const round of ROUNDS) each.send(round);
  await each.scheduler.run(each.scheduler.nowUs + 10_000_000);
}

function sorted(rounds: readonly number[]): number[] {
  return rounds.toSorted((a, b) => a - b);
}

describe("datagrams", () => {
  test("all datagrams arrive, but in another order", async () => {
    const each = await rig();
    await sendAll(each);
    expect(each.received).not.toEqual(ROUNDS);
    expect(sorted(each.received)).toEqual(ROUNDS);
  });

  test("the share of lost datagrams is about lossPpm", async () => {
    const each = await rig({ lossPpm: 300_000 });
    await sendAll(each);
    expect(each.received.length).toBeGreaterThan(100);
    expect(each.received.length).toBeLessThan(180);
    expect(new Set(each.lost)).toEqual(new Set(["loss"]));
  });

  test("some datagrams arrive twice if duplicatePpm is set", async () => {
    const each = await rig({ duplicatePpm: 500_000 });
    await sendAll(each);
    expect(each.received.length).toBeGreaterThan(250);
    expect(new Set(each.received).size).toBe(200);
  });

  test("random datagrams are lost if a link is over its capacity", async () => {
    const each = await rig({ capacity: 50 });
    await sendAll(each);
    expect(each.received.length).toBe(50);
    // The lost ones are random, not just the last ones.
    expect(Math.max(...each.received)).toBeGreaterThan(150);
    expect(each.lost).toHaveLength(150);
  });
});

describe("streams", () => {
  test("messages of a stream arrive in order", async () => {
    const each = await rig({ mode: "stream" });
    await sendAll(each);
    expect(each.received).toEqual(ROUNDS);
  });

  test("a reset of a stream loses only the messages in flight", async () => {
    const each = await rig({ mode: "stream" });
    each.send(1);
    each.network.link(0, 1).reset();
    each.send(2);
    await each.scheduler.run(1_000_000);
    expect(each.received).toEqual([2]);
    expect(each.lost).toEqual(["reset"]);
  });

  test("after a restart of the receiver, the first message is lost and the next one opens a new stream", async () => {
    const each = await rig({ mode: "stream" });
    await each.restart();
    const beginUs = each.scheduler.nowUs;
    each.send(1);
    each.send(2);
    each.send(3);
    await each.scheduler.run(beginUs + 3 * MODEL.minDelayUs - 1);
    expect([each.received, each.lost]).toEqual([[], ["gone"]]);
    await each.scheduler.run(1_000_000);
    expect(each.received).toEqual([2, 3]);
  });

  test("new messages of a stream are lost if the link is at its capacity", async () => {
    const each = await rig({ mode: "stream", capacity: 50 });
    await sendAll(each);
    expect(each.received).toEqual(ROUNDS.slice(0, 50));
  });
});

test("two changes of the network's quality can overlap and end in any order", async () => {
  const each = await rig();
  const { network } = each;
  const lossy = { lossPpm: 1000, duplicatePpm: 0, maxDelayUs: 500 };
  const slow = { lossPpm: 0, duplicatePpm: 0, maxDelayUs: 9000 };
  network.spoil(lossy);
  network.spoil(slow);
  expect(network.model).toEqual({ ...MODEL, ...slow });
  network.unspoil(lossy);
  expect(network.model).toEqual({ ...MODEL, ...slow });
  network.unspoil(slow);
  expect(network.model).toEqual(MODEL);
});

describe("links", () => {
  test("a cut link loses its messages in flight, even if it heals before they would arrive", async () => {
    const each = await rig();
    each.send(1);
    each.network.link(0, 1).cut();
    each.send(2);
    each.network.link(0, 1).heal();
    each.send(3);
    await each.scheduler.run(1_000_000);
    expect(each.received).toEqual([3]);
  });

  test("a link that was cut twice works again only after it was healed twice", async () => {
    const each = await rig();
    const link = each.network.link(0, 1);
    link.cut();
    link.cut();
    link.heal();
    each.send(1);
    link.heal();
    each.send(2);
    await each.scheduler.run(1_000_000);
    expect(each.received).toEqual([2]);
  });

  test("a clogged link delivers its messages when the fault ends", async () => {
    const each = await rig();
    const endUs = each.scheduler.nowUs + 50_000;
    each.network.link(0, 1).cloggedUntilUs = endUs;
    each.send(1);
    await each.scheduler.run(endUs - 1);
    expect(each.received).toEqual([]);
    await each.scheduler.run(endUs + 1);
    expect(each.received).toEqual([1]);
  });

  test("a link with low bandwidth delivers one message after the other until the network heals", async () => {
    const each = await rig();
    const link = each.network.link(0, 1);
    link.narrow(10);
    const beginUs = each.scheduler.nowUs;
    for (const round of [1, 2, 3]) each.send(round);
    const bytes = Buffer.concat(encodeMessage(heartbeat(1))).length;
    await each.scheduler.run(beginUs + 2 * bytes * 100 + MODEL.maxDelayUs);
    expect(each.received).toEqual([1, 2]);
    await each.scheduler.run(beginUs + 3 * bytes * 100 + MODEL.maxDelayUs);
    expect(each.received).toEqual([1, 2, 3]);

    for (let round = 4; round < 100; round += 1) each.send(round);
    each.network.heal();
    await each.scheduler.run(each.scheduler.nowUs + 3001);
    expect(each.received).toHaveLength(99);
  });

  test("a link with an echo delivers each message a second time, unless the network has healed", async () => {
    const each = await rig();
    const beginUs = each.scheduler.nowUs;
    each.network.link(0, 1).echo(500);
    each.send(1);
    await each.scheduler.run(beginUs + 499_000);
    expect(each.received).toEqual([1]);
    await each.scheduler.run(beginUs + 502_000);
    expect(each.received).toEqual([1, 1]);
    each.send(2);
    await each.scheduler.run(each.scheduler.nowUs + 10_000);
    each.network.heal();
    await each.scheduler.run(each.scheduler.nowUs + 1_000_000);
    expect(each.received).toEqual([1, 1, 2]);
  });

  test("spoil on a link changes its quality until unspoil", async () => {
    const each = await rig();
    const quality = { lossPpm: 1_000_000, duplicatePpm: 0, maxDelayUs: 100 };
    each.network.link(0, 1).spoil(quality);
    each.send(1);
    await each.scheduler.run(1_000_000);
    expect([each.received, each.lost]).toEqual([[], ["loss"]]);
    each.network.link(0, 1).unspoil(quality);
    each.send(2);
    await each.scheduler.run(2_000_000);
    expect(each.received).toEqual([2]);
  });

  test("a link with a filter loses messages of the filtered type", async () => {
    const each = await rig();
    each.network.link(0, 1).filter(["Heartbeat"]);
    each.send(1);
    await each.scheduler.run(1_000_000);
    expect(each.lost).toEqual(["filter"]);
  });
});

test("messages to a dead process are lost, and a dead process sends none", async () => {
  const each = await rig();
  const [sender, receiver] = each.actors;
  if (sender === undefined || receiver === undefined) throw new Error("expected two actors");
  receiver.isAlive = false;
  each.send(1);
  await each.scheduler.run(1_000_000);
  expect(each.lost).toEqual(["gone"]);
  sender.isAlive = false;
  each.send(2);
  await each.scheduler.run(2_000_000);
  expect(each.lost).toEqual(["gone"]);
});

test("a message reaches only the store that it is sent to, not another one of the same name", async () => {
  const each = await rig();
  await each.restart("another");
  each.send(1);
  await each.scheduler.run(1_000_000);
  expect([each.received, each.lost]).toEqual([[], ["refused"]]);
});

test("identify returns who listens at an address, and rejects if nobody does", async () => {
  const each = await rig();
  const ask = async (address: string): Promise<unknown> => {
    const { signal } = new AbortController();
    const asking = each.transports[0]?.identify(address, signal).catch((error: unknown) => error);
    await each.scheduler.run(each.scheduler.nowUs + 10_000);
    return await asking;
  };
  expect(await ask(addressOf(1))).toMatchObject({ nodeId: "n2/s", clusterUid: "x" });
  expect(await ask("n9:1")).toMatchObject({ code: "RAFT_CONNECTION_LOST" });
  each.network.link(1, 0).cut();
  expect(await ask(addressOf(1))).toMatchObject({ code: "RAFT_CONNECTION_LOST" });
});
