/** Tests how a member passes the connection of a client on over TCP. */

import { expect, onTestFinished, test } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import type { Connection } from "../../../src/raft/interfaces/transport.ts";
import { relay } from "../../../src/raft/node/relay.ts";
import { dial } from "../../../src/raft/transport/dial.ts";
import { greetAsRelay } from "../../../src/raft/transport/handshake.ts";
import { Security } from "../../../src/raft/transport/authentication.ts";
import { createSecret, createToken } from "../../../src/raft/transport/tokens.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { closeAll, Events, TestNode } from "./fixtures.ts";

const MIB = 2 ** 20;
const secret = createSecret();

/** Starts n1, which passes a client on to n2, and connects the client. */
async function setUp() {
  const n1 = await TestNode.start("n1", { secret });
  const n2 = await TestNode.start("n2", { secret });
  const { transport } = n1;
  transport.setPeers([{ name: "n2", addresses: [n2.address] }]);
  n1.serve = (connection) =>
    relay(connection, "n2", () => undefined, {
      transport,
      clock: systemClock,
      logger: silentLogger,
    });
  const link = new TcpClientLink({ secret: createToken(secret, "shop") });
  onTestFinished(async () => {
    await Promise.all([link.close(), n1.transport.close(), n2.transport.close()]);
  });
  const frames = new Events<number>();
  const handler = { onFrame: (frame: Uint8Array) => frames.add(frame[0] ?? -1), onClose() {} };
  const client = await link.connect(n1.address, handler, undefined, "n2");
  return { n1, n2, client, frames };
}

test("the leader sees the name and the role in the token of the client, and not those of the relay", async () => {
  const { n2 } = await setUp();

  const { caller, relayTo, remote } = await n2.clients.until();

  expect([caller, relayTo]).toEqual([{ name: "shop", role: "application" }, undefined]);
  expect(remote).toMatch(/^127.0.0.1 through 127.0.0.1:\d+$/);
});

test("the connection ends if only the leader revokes the name of the client", async () => {
  const { n1, n2 } = await setUp();
  const { caller } = await n2.clients.until();

  n2.transport.setCredentials({ revoked: [caller.name] });

  await n2.clientEnds.until();
  const handler = { onFrame() {}, onClose() {} };
  const again = n1.transport.relay(
    await n1.clients.until(),
    "n2",
    handler,
    new AbortController().signal,
  );
  await expect(again).rejects.toThrow(`the name ${caller.name} is revoked`);
});

test("the connection to the leader ends with that of the client", async () => {
  const { n2, client } = await setUp();
  await n2.clients.until();

  client.close();

  await n2.clientEnds.until();
  expect(n2.clientEnds.items).toHaveLength(1);
});

test("the leader has to wait for a client that does not read, and the relay loses no frame", async () => {
  const { n1, n2, client, frames } = await setUp();
  const atLeader = await n2.clients.until();
  const atRelay: Connection = await n1.clients.until();
  atLeader.send(Uint8Array.of(0));
  await frames.until();
  client.setPaused?.(true);
  const buffered = new Events<number>();
  const send = atRelay.send.bind(atRelay);
  atRelay.send = (frame) => {
    send(frame);
    buffered.add(atRelay.bufferedBytes);
  };

  for (let number = 1; number < 24; number += 1) atLeader.send(new Uint8Array(MIB).fill(number));
  await buffered.until();
  // Without a pause, the relay would read everything in these turns.
  for (let turn = 0; turn < 2000; turn += 1) await new Promise(setImmediate);
  client.setPaused?.(false);
  await frames.until((number) => number === 23);

  expect(frames.items).toEqual(Array.from({ length: 24 }, (_, number) => number));
  expect(Math.max(...buffered.items)).toBeLessThan(3 * MIB);
});

test.each([
  ["an application", { secret: createToken(secret, "n1") }],
  ["an operator", { secret: createToken(secret, "n1", "operator") }],
])("%s with the name of a member cannot state another caller", async (_, credentials) => {
  const n2 = await TestNode.start("n2", { secret });
  onTestFinished(closeAll);
  const security = new Security(credentials, "client");
  const options = { security, clock: systemClock, controller: new AbortController() };
  const stated = { host: "", process: "", caller: { name: "root", role: "operator" } } as const;

  const opening = dial(n2.address, options, (socket) =>
    greetAsRelay(socket, { clusterName: "cluster", name: "n1" }, "n2", stated),
  );

  await expect(opening).rejects.toMatchObject({ code: "RAFT_WRONG_NODE" });
  expect(n2.clients.items).toEqual([]);
});
