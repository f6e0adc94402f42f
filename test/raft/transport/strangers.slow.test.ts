/** Tests that neither strangers nor a greedy client can keep others out of a member's port. */

import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { afterEach, describe, expect, onTestFinished, test } from "vitest";
import { heartbeat } from "../../../src/raft/conformance/transport-world.ts";
import { frameOf } from "../../../src/raft/transport/frame.ts";
import { WIRE_VERSION } from "../../../src/raft/transport/messages.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import type { TlsOptions } from "../../../src/raft/transport/tls.ts";
import { connectionLimits } from "../../../src/raft/util/ports.ts";
import { HANDSHAKE_TIMEOUT_MS } from "../../../src/raft/transport/frame-socket.ts";
import { strangers } from "../../support/strangers.ts";
import { certificate, closeAll, deliver, Events, nextTick, TestNode } from "./fixtures.ts";
import { ManualTimers } from "../../support/manual-clock.ts";

afterEach(closeAll);

const LIMITS = connectionLimits();

/** Connects a client, and resolves when the member has returned a frame of it. */
async function echo(address: string, tls?: TlsOptions): Promise<void> {
  // On a busy host, the strangers need longer to connect than a handshake may take.
  const link = new TcpClientLink({ tls, clock: new ManualTimers() });
  onTestFinished(() => link.close());
  const frames = new Events<Uint8Array>();
  const handler = { onFrame: (frame: Uint8Array) => frames.add(frame), onClose: () => undefined };
  (await link.connect(address, handler)).send(Uint8Array.of(1));
  await frames.until();
}

/** Sends the first frame of a handshake, and returns the connection with the answer. */
async function greet(
  { port }: TestNode,
  role: string,
  ...fields: readonly string[]
): Promise<{ readonly socket: Socket; readonly answer: string }> {
  const socket = connect(port, "127.0.0.1").on("error", () => undefined);
  onTestFinished(() => void socket.destroy());
  const hello = JSON.stringify([role, "quorate", WIRE_VERSION, "cluster", ...fields]);
  socket.write(Buffer.concat(frameOf([Buffer.from(hello)]).parts));
  const [answer] = await once(socket, "data");
  return { socket, answer: String(answer) };
}

describe.each([
  { mode: "without TLS", tlsOf: () => undefined, start: Uint8Array.of(0, 0, 1) },
  { mode: "with TLS", tlsOf: certificate, start: Uint8Array.of(22, 3, 1) },
])("strangers $mode", ({ tlsOf, start }) => {
  const startNode = (name: string, clock = new ManualTimers()): Promise<TestNode> => {
    const tls = tlsOf(name);
    return TestNode.start(name, tls === undefined ? { clock } : { clock, tls });
  };

  test("silent and slow connections are closed when the time for the handshake is over", async () => {
    const clock = new ManualTimers();
    const node = await startNode("n1", clock);
    const silent = await strangers(node.port, 3);
    const slow = await strangers(node.port, 3, { says: start });
    await echo(node.address, tlsOf("client"));

    clock.advanceSync(HANDSHAKE_TIMEOUT_MS);

    await Promise.all([silent.closed(3), slow.closed(3)]);
    expect(node.logger.warnings.items).toEqual([
      "connections from 127.0.0.1: no handshake within 5000 ms",
    ]);
    expect(node.clientEnds.items).toEqual([]);
  });

  test.each([
    ["silent", undefined],
    ["slow", start],
  ])("members and clients get in while %s strangers reconnect at once", async (_, says) => {
    const [n1, n2] = [await startNode("n1"), await startNode("n2")];
    const crowd = await strangers(n1.port, LIMITS.pending + 20, { says, reconnects: true });
    await crowd.closed(40);

    await echo(n1.address, tlsOf("client"));
    n2.join(n1);
    await deliver(n2, n1);

    expect(n1.logger.warnings.items).toEqual([expect.stringContaining("too many connections")]);
  });
});

test("a TLS handshake on a slow network outlasts any number of silent strangers", async () => {
  const node = await TestNode.start("n1", { clock: new ManualTimers(), tls: certificate("n1") });
  const answered = new Events<() => void>();
  const proxy = createServer((client) => {
    const member = connect(node.port, "127.0.0.1").on("error", () => undefined);
    client.on("error", () => undefined).pipe(member);
    member.once("readable", () => answered.add(() => member.pipe(client)));
  });
  onTestFinished(() => void proxy.close());
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const echoed = echo(`127.0.0.1:${(proxy.address() as AddressInfo).port}`, certificate("client"));
  const passOnAnswer = await answered.until();

  await (await strangers(node.port, LIMITS.pending + 20)).closed(20);
  passOnAnswer();

  await expect(echoed).resolves.toBeUndefined();
});

test("a client that closes its connection with unread data causes no warning", async () => {
  const node = await TestNode.start("n1");
  const { socket } = await greet(node, "client");

  socket.resetAndDestroy();

  await node.clientEnds.until();
  expect(node.logger.warnings.items).toEqual([]);
});

test("strangers that send ever new nonsense cannot flood the log", async () => {
  const clock = new ManualTimers();
  const node = await TestNode.start("n1", { clock });
  const sendNonsense = async (byte: number): Promise<void> =>
    (await strangers(node.port, 1, { says: Buffer.alloc(8, byte) })).closed(1);

  for (let byte = 1; byte <= 50; byte += 1) await sendNonsense(byte);
  expect(node.logger.warnings.items).toHaveLength(20);

  clock.advanceSync(60_000);
  await sendNonsense(99);
  expect(node.logger.warnings.items).toHaveLength(21);
});

test.each([
  ["other names", (count: number) => `x${count}`],
  ["the name of that member", () => "n2"],
])("strangers that pose as members with %s do not displace a member", async (_, nameOf) => {
  const clock = new ManualTimers();
  const [n1, n2] = [await TestNode.start("n1", { clock }), await TestNode.start("n2", { clock })];
  n1.join(n2);
  await deliver(n1, n2, 1);
  n2.join(n1);
  await n1.admissions.until(() => n1.admissions.items.length === 2);
  const poseAs = (name: string, store: number): ReturnType<typeof greet> => {
    const identity = [name, `${name}/s${store}`, "uid", "x:1", "1", "1000", "counter", "run"];
    return greet(n1, "peer", "n1", ...identity);
  };

  const first = await poseAs(nameOf(0), 0);
  const closed = once(first.socket, "close");
  for (let count = 1; count <= LIMITS.peers + 1; count += 1) await poseAs(nameOf(count), count);

  await closed;
  // This message takes the connection that n2 has dialled, and is sent only once.
  n1.transport.send(heartbeat(n1.id, n2.id, 2));
  await n2.received.until((message) => message.type === "Heartbeat" && message.round === 2);
  // Otherwise n2 would wait for the time to dial again.
  expect(clock.next).toBe(1000);
});

describe("a member without room for more clients", () => {
  test("a process that holds all places gives one to another process, and cannot take it back", async () => {
    const node = await TestNode.start("n1", { clock: new ManualTimers(), maxClients: 3 });
    for (let count = 0; count < 3; count += 1) await greet(node, "client", "greedy");

    await echo(node.address);

    expect(node.clientEnds.items).toHaveLength(1);
    expect((await greet(node, "client", "greedy")).answer).toContain("no room for more clients");
    expect(node.clientEnds.items).toHaveLength(1);
  });

  test("an idle client gives its place to a new one, but a client that waits for an answer does not", async () => {
    const clock = new ManualTimers();
    const node = await TestNode.start("n1", { clock, maxClients: 2 });
    const requests = new Events<Uint8Array>();
    node.serve = () => ({ onFrame: (frame) => requests.add(frame), onClose: () => undefined });
    const waiting = await greet(node, "client", "a");
    waiting.socket.write(Buffer.concat(frameOf([Uint8Array.of(1)]).parts));
    await requests.until();
    const idle = await greet(node, "client", "b");
    const closed = once(idle.socket, "close");
    expect((await greet(node, "client", "c")).answer).toContain("no room for more clients");

    clock.advanceSync(2000);

    expect((await greet(node, "client", "c")).answer).toContain("welcome");
    await closed;
    expect((await greet(node, "client", "d")).answer).toContain("no room for more clients");
    await nextTick();
    expect(waiting.socket.closed).toBe(false);
  });
});
