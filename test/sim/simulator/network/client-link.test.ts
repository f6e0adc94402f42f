/** Tests of the simulated connections of clients. */

import { addressOf, idOf } from "../../../../sim/simulator/schedule/schedule.ts";
import { expect, test } from "vitest";
import { systemClock } from "../../../../src/raft/interfaces/clock.ts";
import { silentLogger } from "../../../../src/raft/util/logging.ts";
import type { Connection, TransportHandler } from "../../../../src/raft/interfaces/transport.ts";
import { ClientNetwork, SimClientLink } from "../../../../sim/simulator/network/client-link.ts";
import { SimNetwork, SimTransport } from "../../../../sim/simulator/network/network.ts";
import { Scheduler, type Actor } from "../../../../sim/simulator/engine/scheduler.ts";

const MODEL = {
  mode: "datagram",
  minDelayUs: 100,
  maxDelayUs: 1000,
  tailPpm: 0,
  tailDelayUs: 0,
  lossPpm: 0,
  duplicatePpm: 0,
  capacity: 1000,
  bytesPerMs: 0,
} as const;

interface Rig {
  readonly scheduler: Scheduler;
  readonly clients: ClientNetwork;
  readonly connection: Connection;
  /** First bytes of the frames that the node has received. */
  readonly atNode: number[];
  /** First bytes of the frames that the client has received. The node sends each frame back. */
  readonly atClient: number[];
}

/** Returns a client that is connected to the only node. */
async function rig(): Promise<Rig> {
  const scheduler = new Scheduler({
    onStep: () => undefined,
    onThrow: (error) => expect.fail(String(error)),
  });
  const network = new SimNetwork(scheduler, 1, 1, MODEL, {
    onLeave: () => undefined,
    onSend: () => undefined,
    onDeliver: () => undefined,
    onLose: () => undefined,
  });
  const clients = new ClientNetwork(network, 1);
  const atNode: number[] = [];
  const atClient: number[] = [];
  const member: Actor = { slot: 0, isAlive: true, gateUs: 0 };
  const transport = new SimTransport(network, member);
  const handler: TransportHandler = {
    onMessage: () => undefined,
    introduce: () => expect.fail("there is no other node"),
    admitPeer: () => undefined,
    onRefused: () => undefined,
    onClient: (connection) => ({
      onFrame: (frame) => {
        atNode.push(frame[0] ?? 0);
        connection.send(frame);
      },
      onClose: () => undefined,
    }),
  };
  const context = {
    clusterName: "c",
    name: idOf(0),
    nodeId: `${idOf(0)}/s`,
    address: addressOf(0),
    clock: systemClock,
    random: () => 0,
    logger: silentLogger,
  };
  await transport.start(context, handler);
  const actor: Actor = { slot: 1, isAlive: true, gateUs: 0 };
  const link = new SimClientLink({ clients, actor, seed: 1, resolve: () => 0 });
  const connecting = link.connect(
    addressOf(0),
    { onFrame: (frame) => atClient.push(frame[0] ?? 0), onClose: () => undefined },
    new AbortController().signal,
  );
  await scheduler.run(10_000);
  return { scheduler, clients, connection: await connecting, atNode, atClient };
}

const FRAMES = Array.from({ length: 20 }, (_, n) => n);

test("frames between a client and a node arrive in order", async () => {
  const each = await rig();
  for (const n of FRAMES) each.connection.send(Buffer.of(n));
  await each.scheduler.run(1_000_000);
  expect([each.atNode, each.atClient]).toEqual([FRAMES, FRAMES]);
});

test("frames of a clogged connection arrive in order when the fault ends, including those sent in the meantime", async () => {
  const each = await rig();
  const endUs = each.scheduler.nowUs + 50_000;
  for (const n of FRAMES.slice(0, 10)) each.connection.send(Buffer.of(n));
  each.clients.clog(0, endUs);
  await each.scheduler.run(endUs - 50);
  expect(each.atNode).toEqual([]);
  for (const n of FRAMES.slice(10)) each.connection.send(Buffer.of(n));
  await each.scheduler.run(endUs);
  expect(each.atNode.length).toBeGreaterThanOrEqual(10);
  await each.scheduler.run(1_000_000);
  expect([each.atNode, each.atClient]).toEqual([FRAMES, FRAMES]);
});

test("healing delivers the frames of clogged connections", async () => {
  const each = await rig();
  each.clients.clog(0, each.scheduler.nowUs + 10_000_000);
  each.connection.send(Buffer.of(1));
  await each.scheduler.run(100_000);
  expect(each.atNode).toEqual([]);
  each.clients.healAll();
  await each.scheduler.run(200_000);
  expect([each.atNode, each.atClient]).toEqual([[1], [1]]);
});

test("a paused client receives its answers after the pause", async () => {
  const each = await rig();
  const endUs = each.scheduler.nowUs + 50_000;
  expect(each.clients.pause(7, endUs)).toBe(false);
  each.connection.send(Buffer.of(1));
  expect(each.clients.pause(0, endUs)).toBe(true);
  await each.scheduler.run(endUs - 1);
  expect([each.atNode, each.atClient]).toEqual([[1], []]);
  await each.scheduler.run(endUs + 1);
  expect(each.atClient).toEqual([1]);
});
