import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { syncBuiltinESMExports } from "node:module";
import { connect, createServer, type Server, type Socket } from "node:net";
import { afterEach, describe, expect, test, vi } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import type { PeerMessage, SnapshotChunk } from "../../../src/raft/interfaces/transport.ts";
import { command } from "../../../src/raft/conformance/cases.ts";
import { heartbeat } from "../../../src/raft/conformance/transport-world.ts";
import { frameOf, FrameParser } from "../../../src/raft/transport/frame.ts";
import { encodeMessage, WIRE_VERSION } from "../../../src/raft/transport/messages.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import {
  CLIENT_LIMITS,
  HANDSHAKE_TIMEOUT_MS,
  KEEP_ALIVE_MS,
  PEER_LIMITS,
} from "../../../src/raft/transport/frame-socket.ts";
import { longestPauseOf } from "../../../src/raft/transport/tcp-peer.ts";
import {
  certificate,
  closeAll,
  deliver,
  Events,
  nextTick,
  sendUntil,
  TestNode,
} from "./fixtures.ts";
import { ManualTimers } from "../../support/manual-clock.ts";
import dns from "node:dns";

/** The options of a member that says that it is on another host. Nothing dials this address. */
const FAR = { address: "192.0.2.1:7000", listen: "127.0.0.1:0" };

const cleanups: (() => void)[] = [];

afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) cleanup();
  await closeAll();
});

/** A socket through which a test can send anything to a member. */
class RawSocket {
  readonly frames = new Events<string>();
  readonly closed: Promise<void>;
  readonly #socket: Socket;

  constructor(socket: Socket) {
    this.#socket = socket;
    const parser = new FrameParser(1_000_000);
    socket.setNoDelay(true);
    socket.on("data", (chunk: Buffer) => {
      parser.push(chunk);
      for (let frame = parser.next(); frame !== undefined; frame = parser.next()) {
        this.frames.add(frame.toString());
      }
    });
    socket.on("error", () => undefined);
    this.closed = new Promise((resolve) => socket.once("close", () => resolve()));
    cleanups.push(() => socket.destroy());
  }

  static dial(node: TestNode): RawSocket {
    return new RawSocket(connect({ host: "127.0.0.1", port: node.port }));
  }

  write(bytes: Uint8Array): void {
    this.#socket.write(bytes);
  }

  sendJson(body: unknown): void {
    this.write(framed(Buffer.from(JSON.stringify(body))));
  }

  sendMessage(message: PeerMessage): void {
    this.write(framed(...encodeMessage(message)));
  }

  destroy(): void {
    this.#socket.destroy();
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }
}

function framed(...parts: Uint8Array[]): Buffer {
  return Buffer.concat(frameOf(parts).parts);
}

const NO_MEMBERS = { clusterUid: "", voters: [], votersOutgoing: [], learners: [] };
const IDENTITY = ["n9", "n9/a", "uid", "n9:1", "1", "1000", "counter", "run"];
const PEER = {
  name: "n9",
  nodeId: "n9/a",
  clusterUid: "uid",
  address: "n9:1",
  formatVersion: 1,
  stateMachine: "counter",
};
const HELLO = ["peer", "quorate", WIRE_VERSION, "cluster", "n1", ...IDENTITY];
const WELCOME = ["welcome", ...IDENTITY];

/** Connects to the node as the member n9. */
async function join(node: TestNode, identity = IDENTITY): Promise<RawSocket> {
  const socket = RawSocket.dial(node);
  socket.sendJson([...HELLO.slice(0, 5), ...identity]);
  await socket.frames.until();
  return socket;
}

/** Listens on a port on which the test acts as the member n9. Returns the address. */
async function listenAsN9(onSocket: (socket: RawSocket) => void): Promise<string> {
  const server: Server = createServer((socket) => onSocket(new RawSocket(socket)));
  cleanups.push(() => server.close());
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const bound = server.address();
  return typeof bound === "object" && bound !== null ? `127.0.0.1:${bound.port}` : "";
}

describe("refused handshakes", () => {
  test.each<readonly [string, readonly string[], string, string]>([
    [
      "a peer with another protocol",
      ["peer", "other", ...HELLO.slice(2)],
      "RAFT_HANDSHAKE_REFUSED",
      "other",
    ],
    [
      "a member with the former wire version",
      ["peer", "quorate", "5", ...HELLO.slice(3)],
      "RAFT_HANDSHAKE_REFUSED",
      `expected quorate with wire version ${WIRE_VERSION}, got quorate with 5: use the same version`,
    ],
    [
      "rule 43: a peer of another cluster",
      [...HELLO.slice(0, 3), "elsewhere", ...HELLO.slice(4)],
      "RAFT_WRONG_CLUSTER",
      "elsewhere",
    ],
    [
      "a peer that expects another member",
      [...HELLO.slice(0, 4), "n2", ...IDENTITY],
      "RAFT_WRONG_NODE",
      "not n2",
    ],
    [
      "a client of another cluster",
      ["client", "quorate", WIRE_VERSION, "x"],
      "RAFT_WRONG_CLUSTER",
      "not x",
    ],
    [
      "a question from another cluster",
      ["identify", "quorate", WIRE_VERSION, "x"],
      "RAFT_WRONG_CLUSTER",
      "not x",
    ],
  ])("%s is refused with a reason", async (_name, hello, code, reason) => {
    const node = await TestNode.start("n1");
    const socket = RawSocket.dial(node);
    socket.sendJson(hello);
    const answer = JSON.parse(await socket.frames.until()) as string[];
    await socket.closed;
    expect(answer.slice(0, 2)).toEqual(["refused", code]);
    expect(answer[2]).toContain(reason);
    expect(await node.logger.warnings.until()).toContain(reason);
    expect(node.received.items).toEqual([]);
  });

  test("a peer is refused if admitPeer refuses it", async () => {
    const node = await TestNode.start("n1");
    node.admit = () => ({ code: "RAFT_REMOVED", reason: "gone" });
    const socket = RawSocket.dial(node);
    socket.sendJson(HELLO);
    expect(JSON.parse(await socket.frames.until())).toEqual(["refused", "RAFT_REMOVED", "gone"]);
    expect(node.admissions.items).toEqual([PEER]);
    await socket.closed;
  });

  test.each<readonly [string, readonly string[]]>([
    ["the store of another member", ["n9", "n2/a", ...IDENTITY.slice(2)]],
    ["a name without a store", ["n9", "n9", ...IDENTITY.slice(2)]],
    ["an empty name", ["", "/a", ...IDENTITY.slice(2)]],
    ["no address", IDENTITY.slice(0, 3)],
    ["no format version", IDENTITY.slice(0, 4)],
    ["an invalid format version", IDENTITY.with(4, "0")],
    ["no keep-alive interval", IDENTITY.slice(0, 5)],
    ["an invalid keep-alive interval", IDENTITY.with(5, "often")],
    ["no state machine", IDENTITY.slice(0, 6)],
  ])("a peer that introduces itself with %s is disconnected", async (_name, identity) => {
    const node = await TestNode.start("n1");
    const socket = RawSocket.dial(node);
    socket.sendJson([...HELLO.slice(0, 5), ...identity]);
    await socket.closed;
    expect(await node.logger.warnings.until()).toContain("malformed identity of a member");
    expect([node.admissions.items, socket.frames.items]).toEqual([[], []]);
  });

  test("a peer whose identity has additional fields is accepted, because it may be newer", async () => {
    const node = await TestNode.start("n1");
    const socket = RawSocket.dial(node);
    socket.sendJson([...HELLO, "3", "shop=2", "a new field"]);
    expect(JSON.parse(await socket.frames.until())).toContain("welcome");
    expect(node.admissions.items).toEqual([{ ...PEER, revision: 3 }]);

    const address = await listenAsN9((dialled) => {
      void dialled.frames
        .until()
        .then(() => dialled.sendJson([...WELCOME, "3", "shop=2", "a new field"]));
    });
    node.join({ name: "n9", address });
    await node.admissions.until(() => node.admissions.items.length === 2);
    expect(node.admissions.items[1]).toEqual({ ...PEER, revision: 3 });
  });

  test("a member refuses a peer that answers with another name than expected", async () => {
    const address = await listenAsN9((socket) => {
      void socket.frames.until().then(() => socket.sendJson(WELCOME));
    });
    const node = await TestNode.start("n1");
    node.join({ name: "n8", address });
    expect(await node.logger.warnings.until()).toContain("expected n8 at this address, got n9");
    expect(node.admissions.items).toEqual([]);
  });

  test("a handshake with a node id that is not valid UTF-8 is refused", async () => {
    const node = await TestNode.start("n1");
    const socket = RawSocket.dial(node);
    const hello = Buffer.from(JSON.stringify(HELLO));
    hello[hello.indexOf("n9") + 1] = 0xff;
    socket.write(framed(hello));
    await socket.closed;
    expect(node.admissions.items).toEqual([]);
  });

  test("a repeated refusal is logged only once by each of the two members", async () => {
    const clock = new ManualTimers();
    const [n1, n2] = [await TestNode.start("n1", { clock }), await TestNode.start("n2")];
    n2.admit = () => ({ code: "RAFT_REMOVED", reason: "gone" });
    n1.join(n2);
    await n1.refusals.until();
    for (let attempt = 2; attempt <= 4; attempt += 1) {
      await retryScheduled(clock);
      clock.advanceSync(2000);
      await n2.admissions.until(() => n2.admissions.items.length === attempt);
    }
    await retryScheduled(clock);
    expect(n1.refusals.items).toEqual([
      { peer: "n2", refusal: { code: "RAFT_REMOVED", reason: "gone" } },
    ]);
    expect(n1.logger.warnings.items).toHaveLength(1);
    expect(n2.logger.warnings.items).toHaveLength(1);
  });
});

test("the warning about a peer that is not running says only once that there is no connection", async () => {
  const [n1, n2] = [await TestNode.start("n1"), await TestNode.start("n2")];
  const { address } = n2;
  await n2.transport.close();

  n1.join({ name: "n2", address });

  expect(await n1.logger.warnings.until()).toBe(
    `no connection to n2 at ${address}: connect ECONNREFUSED ${address}`,
  );
});

test("a peer that has left the cluster causes no warning when it stops", async () => {
  const clock = new ManualTimers();
  const [n1, n2] = [await TestNode.start("n1", { clock }), await TestNode.start("n2")];
  const { address } = n2;
  await n2.transport.close();

  n1.transport.setPeers([{ name: "n2", addresses: [address], isOptional: true }]);
  await retryScheduled(clock);

  expect(n1.logger.warnings.items).toEqual([]);
});

/** Resolves when the only pending timer is the one for the next attempt to connect. */
async function retryScheduled(clock: ManualTimers): Promise<void> {
  while (clock.timers !== 1 || (clock.next ?? Infinity) > longestPauseOf(FAR.address)) {
    await nextTick();
  }
}

describe("invalid data", () => {
  test.each<readonly [string, Uint8Array]>([
    ["an HTTP request", Buffer.from("GET / HTTP/1.1\r\nHost: example.com\r\n\r\n")],
    ["a run of zeros", Buffer.alloc(64)],
    ["a frame with a huge length", Buffer.from([0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0])],
    ["a frame above the limit of the handshake", framed(Buffer.alloc(5000, 1))],
    ["a frame with invalid UTF-8", framed(Buffer.from([0x5b, 0x22, 0xff, 0xfe, 0x22, 0x5d]))],
    ["a frame without JSON", framed(Buffer.from("hello"))],
    ["a handshake that is not an array", framed(Buffer.from("{}"))],
    ["a handshake with numbers", framed(Buffer.from("[1,2,3]"))],
    ["a handshake with an unknown role", framed(Buffer.from('["x","quorate","3","cluster"]'))],
    ["a handshake with missing fields", framed(Buffer.from('["peer","quorate","3","cluster"]'))],
  ])("%s closes its connection and no other one", async (_name, bytes) => {
    const node = await TestNode.start("n1");
    const other = await join(node);
    const socket = RawSocket.dial(node);
    socket.write(bytes);
    await socket.closed;
    expect(await node.logger.warnings.until()).toContain("127.0.0.1");
    other.sendMessage(heartbeat("n9/a", "n1/a"));
    await node.received.until();
  });

  test("a connection that ends in the middle of a frame is logged", async () => {
    const node = await TestNode.start("n1");
    const socket = connect({ host: "127.0.0.1", port: node.port });
    socket.on("error", () => undefined);
    socket.end(framed(Buffer.from(JSON.stringify(HELLO))).subarray(0, 30));
    expect(await node.logger.warnings.until()).toContain("in the middle of a frame");
  });

  test.each<readonly [string, PeerMessage]>([
    ["a message in the name of another member", heartbeat("n2/a", "n1/a")],
    ["a message to another member", heartbeat("n9/a", "n2/a")],
    ["an invalid message", { ...heartbeat("n9/a", "n1/a"), term: 0 }],
  ])("%s closes the connection, and the peer can connect again", async (_name, message) => {
    const node = await TestNode.start("n1");
    const peer = await join(node);
    peer.sendMessage(message);
    await peer.closed;
    expect(node.received.items).toEqual([]);
    const again = await join(node);
    again.sendMessage(heartbeat("n9/a", "n1/a"));
    await node.received.until();
  });

  test("a message that a refused peer sends with its handshake is not delivered", async () => {
    const node = await TestNode.start("n1");
    node.admit = () => ({ code: "RAFT_REMOVED", reason: "gone" });
    const socket = RawSocket.dial(node);
    socket.sendJson(HELLO);
    socket.sendMessage(heartbeat("n9/a", "n1/a"));
    await socket.closed;
    expect(node.received.items).toEqual([]);
  });
});

describe("invalid answers in the handshake", () => {
  const invalid = ["hello", "to", "you"];

  test("a member closes the connection after an invalid answer, and connects again", async () => {
    const dialled = new Events<RawSocket>();
    const address = await listenAsN9((socket) => {
      dialled.add(socket);
      void socket.frames.until().then(() => socket.sendJson(invalid));
    });
    const node = await TestNode.start("n1");
    node.join({ name: "n9", address });
    const first = await dialled.until();
    await first.closed;
    await dialled.until((socket) => socket !== first);
    expect(node.logger.warnings.items[0]).toContain("must be a welcome or a refusal");
  });

  test("a client closes the connection after an invalid answer", async () => {
    const dialled = new Events<RawSocket>();
    const address = await listenAsN9((socket) => {
      dialled.add(socket);
      socket.sendJson(invalid);
    });
    const link = new TcpClientLink();
    cleanups.push(() => void link.close());
    const handler = { onFrame: () => undefined, onClose: () => undefined };
    await expect(
      link.connect(address, handler, new AbortController().signal),
    ).rejects.toMatchObject({ code: "RAFT_BAD_FRAME" });
    await (
      await dialled.until()
    ).closed;
  });
});

test("a TCP client can connect without an abort signal", async () => {
  const node = await TestNode.start("n1");
  const link = new TcpClientLink();
  cleanups.push(() => void link.close());
  const handler = { onFrame: () => undefined, onClose: () => undefined };
  const connection = await link.connect(`127.0.0.1:${node.port}`, handler);
  expect(connection.remote).toBe(`127.0.0.1:${node.port}`);
});

test("a peer message on a client connection is not delivered as one", async () => {
  const node = await TestNode.start("n1");
  const client = RawSocket.dial(node);
  client.sendJson(["client", "quorate", WIRE_VERSION, ""]);
  await client.frames.until();
  client.sendMessage(heartbeat("n9/a", "n1/a"));
  const bytes = Buffer.concat(encodeMessage(heartbeat("n9/a", "n1/a"))).toString();
  await client.frames.until((frame) => frame === bytes);
  expect(node.received.items).toEqual([]);
});

/** Starts a node, and a peer that has sent it a message. */
async function watchedPeer() {
  const clock = new ManualTimers();
  const node = await TestNode.start("n1", { clock });
  const peer = await join(node);
  peer.sendMessage(heartbeat("n9/a", "n1/a"));
  await node.received.until();
  return { clock, node, peer };
}

describe("half-open connections", () => {
  test("a connection is closed if its handshake takes too long, even if data keeps arriving", async () => {
    const clock = new ManualTimers();
    const node = await TestNode.start("n1", { clock });
    const [silent, slow] = [RawSocket.dial(node), RawSocket.dial(node)];
    slow.write(framed(Buffer.from(JSON.stringify(HELLO))).subarray(0, 20));
    while (clock.timers < 2) await nextTick();
    clock.advanceSync(HANDSHAKE_TIMEOUT_MS - 1);
    slow.write(Buffer.from("x"));
    clock.advanceSync(1);
    await Promise.all([silent.closed, slow.closed]);
    expect(clock.timers).toBe(0);
  });

  test("a member that does not answer the handshake in time is dialled again", async () => {
    const clock = new ManualTimers();
    const dialled = new Events<RawSocket>();
    const address = await listenAsN9((socket) => dialled.add(socket));
    const node = await TestNode.start("n1", { clock });
    node.join({ name: "n9", address });
    const first = await dialled.until();
    await first.frames.until();
    clock.advanceSync(HANDSHAKE_TIMEOUT_MS);
    await first.closed;
    await retryScheduled(clock);
    clock.advanceSync(clock.next ?? 0);
    await dialled.until((socket) => socket !== first);
    expect(node.logger.warnings.items[0]).toContain("no handshake");
  });

  test("a peer connection is closed after three intervals without data, and stays open otherwise", async () => {
    const { clock, node, peer } = await watchedPeer();
    for (let round = 0; round < 10; round += 1) {
      clock.advanceSync(KEEP_ALIVE_MS);
      peer.write(framed(Buffer.from([0xc0])));
      peer.sendMessage(heartbeat("n9/a", "n1/a", round + 10));
      await node.received.until((m) => m.type === "Heartbeat" && m.round === round + 10);
    }
    await peer.frames.until((frame) => frame.length === 1);
    clock.advanceSync(3 * KEEP_ALIVE_MS);
    peer.sendMessage(heartbeat("n9/a", "n1/a", 99));
    await node.received.until((m) => m.type === "Heartbeat" && m.round === 99);
    clock.advanceSync(4 * KEEP_ALIVE_MS);
    await peer.closed;
    expect(node.logger.warnings.items.at(-1)).toContain(
      `no data received from n9 for more than ${3 * KEEP_ALIVE_MS} ms`,
    );
  });

  test("rule 87: a peer that is no longer admitted is disconnected, so that it learns the reason when it connects again", async () => {
    const { clock, node, peer } = await watchedPeer();
    node.admit = () => ({ code: "RAFT_REMOVED", reason: "gone" });
    clock.advanceSync(KEEP_ALIVE_MS);
    await peer.closed;
    expect(node.admissions.items.at(-1)?.nodeId).toBe("n9/a");
  });

  test("a peer connection stays open while a message arrives byte by byte", async () => {
    const { clock, node, peer } = await watchedPeer();
    const bytes = framed(...encodeMessage(heartbeat("n9/a", "n1/a", 7)));
    const signs = (): number => peer.frames.items.filter(({ length }) => length === 1).length;
    for (let at = 0; at < 10; at += 1) {
      peer.write(bytes.subarray(at, at + 1));
      await node.parts.until(() => node.parts.items.length > at);
      clock.advanceSync(KEEP_ALIVE_MS);
      await peer.frames.until(() => signs() > at);
    }
    peer.write(bytes.subarray(10));
    await node.received.until((message) => message.type === "Heartbeat" && message.round === 7);
    expect(node.logger.warnings.items).toEqual([]);
  });
});

describe("clients", () => {
  test("a client above the limit is refused with a reason, until another client disconnects", async () => {
    const node = await TestNode.start("n1", { maxClients: 1 });
    const link = new TcpClientLink({ clock: systemClock });
    cleanups.push(() => void link.close());
    const ends = new Events<string>();
    const open = (name: string): ReturnType<TcpClientLink["connect"]> =>
      link.connect(
        node.address,
        { onFrame: () => undefined, onClose: () => ends.add(name) },
        new AbortController().signal,
      );
    const first = await open("first");
    await expect(open("second")).rejects.toMatchObject({
      code: "RAFT_OVERLOADED",
      message: expect.stringContaining("no room for more clients: the maximum is 1"),
    });
    first.close();
    await node.clientEnds.until();
    await open("third");
    expect(ends.items).toEqual(["first"]);
  });

  test("a client is notified when a part of a large frame has arrived", async () => {
    const accepted = new Events<RawSocket>();
    const address = await listenAsN9((socket) => {
      void socket.frames.until().then(() => {
        socket.sendJson(WELCOME);
        return accepted.add(socket);
      });
    });
    const link = new TcpClientLink();
    cleanups.push(() => void link.close());
    const events = new Events<string>();
    await link.connect(address, {
      onProgress: () => events.add("part"),
      onFrame: ({ length }) => events.add(`${length} bytes`),
      onClose: () => undefined,
    });
    const member = await accepted.until();
    events.items.length = 0;

    const frame = framed(Buffer.alloc(10_000));
    member.write(frame.subarray(0, 5000));
    await events.until();
    member.write(frame.subarray(5000));
    await events.until((event) => event !== "part");

    expect([events.items[0], events.items.at(-1)]).toEqual(["part", "10000 bytes"]);
  });

  test("a client that sends a frame above the limit is disconnected", async () => {
    const node = await TestNode.start("n1");
    const link = new TcpClientLink({ clock: systemClock });
    cleanups.push(() => void link.close());
    const ends = new Events<Error | undefined>();
    const connection = await link.connect(
      node.address,
      { onFrame: () => undefined, onClose: (error) => ends.add(error) },
      new AbortController().signal,
    );
    connection.send(Buffer.alloc(CLIENT_LIMITS.maxBodyBytes + 1, 1));
    await ends.until();
    expect(await node.clientEnds.until()).toMatchObject({ code: "RAFT_BAD_FRAME" });
  });

  test.each(["plain", "with TLS"])(
    "a frame that a client sends right before it disconnects is delivered: %s",
    async (how) => {
      const isPlain = how === "plain";
      const node = await TestNode.start("n1", isPlain ? {} : { tls: certificate("n1") });
      const frames = new Events<string>();
      node.serve = () => ({
        onFrame: (frame) => frames.add(Buffer.from(frame).toString()),
        onClose: (error) => node.clientEnds.add(error),
      });
      const link = new TcpClientLink({
        clock: systemClock,
        tls: isPlain ? undefined : certificate("client"),
      });
      cleanups.push(() => void link.close());
      const connection = await link.connect(
        node.address,
        { onFrame: () => undefined, onClose: () => undefined },
        new AbortController().signal,
      );
      connection.send(Buffer.from("one more thing"));
      connection.close();
      expect(await node.clientEnds.until()).toBeUndefined();
      expect(frames.items).toEqual(["one more thing"]);
    },
  );

  test("a member that closes does not deliver the client frames that it has already received", async () => {
    const node = await TestNode.start("n1");
    const frames: string[] = [];
    node.serve = () => ({
      onFrame: (frame) => {
        frames.push(Buffer.from(frame).toString());
        void node.transport.close();
      },
      onClose: (error) => node.clientEnds.add(error),
    });
    const client = RawSocket.dial(node);
    client.sendJson(["client", "quorate", WIRE_VERSION, ""]);
    await client.frames.until();
    client.write(Buffer.concat([framed(Buffer.from("first")), framed(Buffer.from("second"))]));
    expect(await node.clientEnds.until()).toBeUndefined();
    await node.transport.close();
    expect(frames).toEqual(["first"]);
    expect(node.clientEnds.items).toHaveLength(1);
  });

  test("a client that does not read is disconnected when its queue is full", async () => {
    const node = await TestNode.start("n1");
    const client = RawSocket.dial(node);
    client.sendJson(["client", "quorate", WIRE_VERSION, ""]);
    await client.frames.until();
    client.pause();
    const connection = await node.clients.until();
    let largest = 0;
    while (node.clientEnds.items.length === 0) {
      connection.send(Buffer.alloc(1_000_000, 1));
      largest = Math.max(largest, connection.bufferedBytes);
      await nextTick();
    }
    expect(node.clientEnds.items[0]).toMatchObject({ code: "RAFT_CONNECTION_LOST" });
    expect(largest).toBeLessThanOrEqual(CLIENT_LIMITS.queue.maxBytes);
  });
});

/** Starts a node, and connects it to a peer that has stopped reading. */
async function stalled(): Promise<readonly [TestNode, RawSocket]> {
  const dialled = new Events<RawSocket>();
  const address = await listenAsN9((socket) => {
    void socket.frames.until().then(() => {
      socket.sendJson(WELCOME);
      return dialled.add(socket);
    });
  });
  // With a real clock, the node would drop the silent peer after three seconds.
  const node = await TestNode.start("n1", { clock: new ManualTimers() });
  node.join({ name: "n9", address });
  const peer = await dialled.until();
  await sendUntil(
    peer.frames.until((frame) => !frame.includes("quorate")),
    () => node.transport.send(heartbeat("n1/a", "n9/a")),
  );
  peer.pause();
  return [node, peer];
}

function isChunk(frame: string): boolean {
  return frame.length > 100_000;
}

/** Returns an AppendEntries with one entry whose payload has this length. */
function appendOf(length: number, to = "n2/a"): PeerMessage {
  const header = {
    from: "n1/a",
    to,
    term: 2,
    prevLog: { term: 0, index: 0 },
    leaderCommit: 0,
  };
  return { type: "AppendEntries", ...header, entries: [command(1, 2, Buffer.alloc(length))] };
}

describe("sending", () => {
  const bulk: SnapshotChunk = {
    type: "SnapshotChunk",
    from: "n1/a",
    to: "n9/a",
    term: 1,
    snapshot: {
      id: "s",
      lastIncluded: { term: 1, index: 1 },
      time: 0,
      configuration: { index: 0, configuration: NO_MEMBERS },
    },
    chunk: 0,
    done: false,
    data: Buffer.alloc(128 * 1024, 7),
  };

  test("rule 69: if a peer does not read, bulk messages are dropped and heartbeats overtake them", async () => {
    const [node, peer] = await stalled();
    for (let sent = 0; sent < 400; sent += 1) {
      node.transport.send(bulk);
      if (sent % 10 === 0) await nextTick();
    }
    node.transport.send(heartbeat("n1/a", "n9/a", 77_777));
    const mark = Buffer.concat(encodeMessage(heartbeat("n1/a", "n9/a", 77_777))).toString();
    const already = peer.frames.items.filter(isChunk).length;
    peer.resume();
    await peer.frames.until((frame) => frame === mark);
    const before = peer.frames.items.filter(isChunk).length;

    // After the heartbeat come the chunks from the node's queue. Those before it were already accepted by the operating
    // system.
    const queued = Math.floor(PEER_LIMITS.queue.maxBytes / bulk.data.length) - 1;
    await peer.frames.until(() => peer.frames.items.filter(isChunk).length === before + queued);
    expect(before).toBeGreaterThan(already);
    expect(before + queued).toBeLessThan(400);
  });

  test("rule 69: a heartbeat arrives although the last append has not left yet", async () => {
    const [node] = await stalled();
    const accepted = await join(node);

    node.transport.send(appendOf(8 * 1024 * 1024, "n9/a"));
    await nextTick();
    node.transport.send(heartbeat("n1/a", "n9/a", 77_777));

    const mark = Buffer.concat(encodeMessage(heartbeat("n1/a", "n9/a", 77_777))).toString();
    await accepted.frames.until((frame) => frame === mark);
    expect(accepted.frames.items).toHaveLength(2);
  });

  test("rule 104: the receiver of a large message learns of its parts", async () => {
    const node1 = await TestNode.start("n1");
    const node2 = await TestNode.start("n2");
    node1.join(node2);
    await deliver(node1, node2, 1);

    node1.transport.send(appendOf(8 * 1024 * 1024));
    await node2.received.until(({ type }) => type === "AppendEntries");

    expect(node2.parts.items).toContain("n1/a");
  });

  test("a message above the size limit is dropped, and the connection stays open", async () => {
    const node1 = await TestNode.start("n1");
    const node2 = await TestNode.start("n2");
    node1.join(node2);
    await deliver(node1, node2, 1);
    node1.transport.send({ ...bulk, to: "n2/a", data: Buffer.alloc(PEER_LIMITS.maxBodyBytes) });
    await deliver(node1, node2, 2);
    expect(node1.logger.warnings.items).toEqual([expect.stringContaining("too large")]);
    expect(node2.admissions.items).toHaveLength(1);
  });

  test("a message of exactly the maximum size arrives, and one with another byte is dropped", async () => {
    const { maxBodyBytes } = PEER_LIMITS;
    const node1 = await TestNode.start("n1");
    const node2 = await TestNode.start("n2");
    node1.join(node2);
    await deliver(node1, node2, 1);
    const otherBytes = Buffer.concat(encodeMessage(appendOf(0))).length;

    node1.transport.send(appendOf(maxBodyBytes - otherBytes + 1));
    node1.transport.send(appendOf(maxBodyBytes - otherBytes));
    await node2.received.until(({ type }) => type === "AppendEntries");

    expect(node1.logger.warnings.items).toEqual([
      expect.stringContaining(`${maxBodyBytes + 1} bytes`),
    ]);
  });

  test("all messages that are sent in one turn leave in one write", async () => {
    const chunks: number[] = [];
    const dialled = new Events<Socket>();
    const server = createServer((socket) => {
      socket.on("error", () => undefined);
      cleanups.push(() => socket.destroy());
      let frames = 0;
      socket.on("data", (chunk) => {
        frames += 1;
        if (frames > 1) chunks.push(chunk.length);
        else socket.write(framed(Buffer.from(JSON.stringify(WELCOME))), () => dialled.add(socket));
      });
    });
    cleanups.push(() => server.close());
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const bound = server.address();
    const port = typeof bound === "object" && bound !== null ? bound.port : 0;
    const node = await TestNode.start("n1", { clock: new ManualTimers() });
    node.join({ name: "n9", address: `127.0.0.1:${port}` });
    const socket = await dialled.until();
    await node.admissions.until();
    await nextTick();
    const each = framed(...encodeMessage(heartbeat("n1/a", "n9/a"))).length;
    for (let sent = 0; sent < 50; sent += 1) node.transport.send(heartbeat("n1/a", "n9/a"));
    await new Promise((resolve) => socket.once("data", resolve));
    expect(chunks).toEqual([50 * each]);
  });
});

/** Starts n1, whose timers never fire, and lets it wait for the handshake of n9. */
async function dialling() {
  const [clock, dialled] = [new ManualTimers(), new Events<RawSocket>()];
  const listen = () => listenAsN9((socket) => dialled.add(socket));
  const [n1, address] = [await TestNode.start("n1", { clock }), await listen()];
  n1.join({ name: "n9", address });
  const first = await dialled.until();
  const add = (other: string) =>
    n1.transport.setPeers([{ name: "n9", addresses: [address, other] }]);
  return { clock, dialled, listen, n1, first, add };
}

describe("reconnecting", () => {
  test("a peer that restarts at its address sends and receives messages again", async () => {
    const n1 = await TestNode.start("n1");
    let n2 = await TestNode.start("n2");
    const { address } = n2;
    n1.join(n2);
    await deliver(n1, n2, 1);
    for (let round = 2; round < 5; round += 1) {
      await n2.transport.close();
      n2 = await TestNode.start("n2", { listen: address });
      await deliver(n1, n2, round);
      await deliver(n2, n1, round);
      expect(n2.admissions.items).toEqual([n1.identity]);
    }
  });

  test("the delays between attempts to connect grow up to the maximum, with jitter", async () => {
    const clock = new ManualTimers();
    const draws = [0.999_999, 0, 0.5, 0.999_999, 0, 0.5, 0, 0.999_999, 0];
    const n2 = await TestNode.start("n2");
    const { address } = n2;
    await n2.transport.close();
    const n1 = await TestNode.start("n1", { ...FAR, clock, random: () => draws.shift() ?? 0 });
    n1.join({ name: "n2", address });
    const delays: number[] = [];
    for (let attempt = 0; attempt < 9; attempt += 1) {
      await retryScheduled(clock);
      delays.push(Math.round(clock.next ?? -1));
      clock.advanceSync(clock.next ?? 0);
    }
    expect(delays).toEqual([20, 20, 60, 160, 160, 480, 640, 2000, 1000]);
    expect(n1.logger.warnings.items).toHaveLength(1);
    await retryScheduled(clock);
    await n1.transport.close();
    expect(clock.timers).toBe(0);
  });

  test("the delays between attempts to connect start again only after a connection that has lasted", async () => {
    const clock = new ManualTimers();
    const dialled = new Events<RawSocket>();
    const address = await listenAsN9((socket) => {
      dialled.add(socket);
      void socket.frames.until().then(() => socket.sendJson(WELCOME));
    });
    const disconnects = new Events<unknown>();
    const onDisconnect = (message: unknown): void => disconnects.add(message);
    subscribe("quorate:disconnect", onDisconnect);
    cleanups.push(() => void unsubscribe("quorate:disconnect", onDisconnect));
    const node = await TestNode.start("n1", { ...FAR, clock, random: () => 0.999_999 });
    node.join({ name: "n9", address });
    const delays: number[] = [];
    for (const lasts of [0, 0, 0, 2000, 0]) {
      const count = delays.length + 1;
      await dialled.until(() => dialled.items.length === count);
      const peer = dialled.items[count - 1];
      while (clock.timers !== 1 || Math.round(clock.next ?? 0) !== KEEP_ALIVE_MS) await nextTick();
      clock.advanceSync(lasts);
      peer?.destroy();
      await disconnects.until(() => disconnects.items.length === count);
      // An immediate attempt has no timer but that of its handshake.
      const delayMs = Math.round(clock.next ?? 0) === HANDSHAKE_TIMEOUT_MS ? 0 : (clock.next ?? -1);
      delays.push(Math.round(delayMs));
      clock.advanceSync(delayMs);
    }
    expect(delays).toEqual([0, 40, 80, 0, 40]);
  });

  describe("a new address", () => {
    test.each(["is silent", "has failed"])("is tried at once if the old one %s", async (state) => {
      const { clock, n1, first, add } = await dialling();
      const n9 = await TestNode.start("n9");
      if (state === "has failed") {
        first.destroy();
        await retryScheduled(clock);
      }

      add(n9.address);

      await deliver(n1, n9);
      await first.closed;
      expect(n1.logger.warnings.items).toHaveLength(state === "has failed" ? 1 : 0);
      // Only the keep-alive is left, and no further round.
      expect(clock.timers).toBe(1);
    });

    test("leads to a new store, whose end is noticed", async () => {
      const clock = new ManualTimers();
      const [n1, old] = [await TestNode.start("n1", { clock }), await TestNode.start("n2")];
      const fresh = await TestNode.start("n2", { store: "b" });
      n1.transport.setPeers([{ name: "n2", addresses: [old.address, "127.0.0.1:1"] }]);
      await deliver(n1, old);
      clock.advanceSync(2000);
      // A message to the new store closes the connection to the old one.
      n1.transport.send(heartbeat(n1.id, fresh.id, 1));
      await retryScheduled(clock);
      n1.join(fresh);
      await deliver(n1, fresh);

      await fresh.transport.close();

      expect(await n1.gone.until()).toBe(fresh.id);
    });

    test("does not end the attempt at the old one, which may be right", async () => {
      const { dialled, listen, n1, first, add } = await dialling();
      add(await listen());
      const second = await dialled.until((socket) => socket !== first);

      first.sendJson(WELCOME);

      await second.closed;
      expect(n1.admissions.items).toHaveLength(1);
      expect(n1.logger.warnings.items).toEqual([]);
    });
  });

  test.each([{ address: `${"a".repeat(600)}:1` }, { nodeId: `n2/${"a".repeat(200)}` }])(
    "a peer whose address or id would not fit into the log is refused (%#)",
    async (odd) => {
      const [n1, n2] = [await TestNode.start("n1"), await TestNode.start("n2")];
      Object.defineProperty(n2, "identity", { value: { ...n2.identity, ...odd } });

      await expect(n1.transport.identify(n2.address, new AbortController().signal)).rejects.toThrow(
        "characters",
      );
    },
  );

  test("a peer that is no longer in the list is not dialled anymore", async () => {
    const clock = new ManualTimers();
    const [n1, n2] = [await TestNode.start("n1", { clock }), await TestNode.start("n2")];
    n1.join(n2);
    await deliver(n1, n2, 1);
    n1.join();
    expect(clock.timers).toBe(0);
  });

  test("rule 92: the host name of an address is looked up again for each attempt to connect", async () => {
    const clock = new ManualTimers();
    const [n1, n2] = [await TestNode.start("n1", { clock }), await TestNode.start("n2")];
    const answers = ["192.0.2.1", "127.0.0.1"];
    const resolve = (_host: unknown, _options: unknown, answer: unknown): void => {
      const address = answers.shift();
      const error = address === "127.0.0.1" ? null : new Error("the name has no address yet");
      (answer as (...result: unknown[]) => void)(error, [{ address, family: 4 }]);
    };
    const lookup = vi.spyOn(dns, "lookup").mockImplementation(resolve as typeof dns.lookup);
    syncBuiltinESMExports();
    cleanups.push(() => {
      lookup.mockRestore();
      syncBuiltinESMExports();
    });
    n1.join({ name: "n2", address: `moving.test:${n2.port}` });
    await retryScheduled(clock);
    clock.advanceSync(clock.next ?? 0);
    await deliver(n1, n2);
    expect(answers).toEqual([]);
  });

  test("rule 37: a new connection of a peer replaces the previous one", async () => {
    const node = await TestNode.start("n1");
    const former = await join(node);
    former.sendMessage(heartbeat("n9/a", "n1/a", 1));
    await node.received.until();
    const latter = await join(node);
    await former.closed;
    latter.sendMessage(heartbeat("n9/a", "n1/a", 2));
    await node.received.until((message) => message.type === "Heartbeat" && message.round === 2);
    expect(node.received.items).toHaveLength(2);
  });
});

describe("listening", () => {
  test("rule 74: peers get more time to call than their longest pause, unless a member is alone on loopback", async () => {
    const far = await TestNode.start("n1", FAR);
    const near = await TestNode.start("n2", { address: "127.0.0.1:0" });
    expect(far.transport.redialMs).toBeGreaterThan(longestPauseOf(FAR.address));
    expect(near.transport.redialMs).toBe(0);
    near.join(far);
    expect(near.transport.redialMs).toBeGreaterThan(longestPauseOf(near.address));
  });

  test("listening on a port that is in use rejects with RAFT_ADDRESS_IN_USE", async () => {
    const node = await TestNode.start("n1");
    await expect(TestNode.start("n2", { listen: node.address })).rejects.toMatchObject({
      code: "RAFT_ADDRESS_IN_USE",
      message: expect.stringContaining(node.address),
    });
  });

  test("listening on an address of another host rejects with RAFT_INVALID_OPTION", async () => {
    await expect(
      TestNode.start("n1", { listen: "localhost.invalid:0" }).catch((error: unknown) => error),
    ).resolves.toMatchObject({ code: "RAFT_INVALID_OPTION" });
    const address = "192.0.2.1:0";
    await expect(TestNode.start("n1", { listen: address, insecure: true })).rejects.toMatchObject({
      code: "RAFT_INVALID_OPTION",
    });
  });

  test("a transport without options listens on the address of its member", async () => {
    const first = await TestNode.start("n1", { address: "127.0.0.1:0" });
    await expect(TestNode.start("n2", { address: first.address })).rejects.toMatchObject({
      code: "RAFT_ADDRESS_IN_USE",
    });
  });

  test("listening on an address that others can reach requires TLS or insecure: true", async () => {
    for (const listen of ["0.0.0.0:0", "[::]:0", "10.1.2.3:1", "example.com:1"]) {
      for (const options of [{ listen }, { address: listen }]) {
        await expect(TestNode.start("n1", options)).rejects.toMatchObject({
          code: "RAFT_INVALID_OPTION",
          message: expect.stringContaining(listen),
        });
      }
    }
    await TestNode.start("n1", { listen: "0.0.0.0:0", insecure: true });
    await TestNode.start("n1", { listen: "0.0.0.0:0", tls: certificate("n1") });
  });

  test.each([0, -1, 1.5, Number.NaN, Infinity])(
    "a limit of %s is refused, and named in the error",
    (value) => {
      expect(() => new TcpTransport({ maxClients: value })).toThrow(
        `maxClients must be a whole number of at least 1, not ${value}`,
      );
    },
  );
});

test("identify ends when the address does not answer in time, and when the transport closes", async () => {
  const clock = new ManualTimers();
  const dialled = new Events<RawSocket>();
  const address = await listenAsN9((socket) => dialled.add(socket));
  const node = await TestNode.start("n1", { clock });
  const { signal } = new AbortController();
  const first = node.transport.identify(address, signal);
  await (await dialled.until()).frames.until();
  clock.advanceSync(HANDSHAKE_TIMEOUT_MS);
  await expect(first).rejects.toMatchObject({ code: "RAFT_CONNECTION_LOST" });

  const second = node.transport.identify(address, signal);
  await dialled.until(() => dialled.items.length === 2);
  await node.transport.close();
  await expect(second).rejects.toMatchObject({ code: "RAFT_STOPPED" });
  await Promise.all(dialled.items.map(({ closed }) => closed));
  await expect(node.transport.identify(address, signal)).rejects.toMatchObject({
    code: "RAFT_STOPPED",
  });
  expect(clock.timers).toBe(0);
});

test("closing a transport ends all timers and connections, even during a handshake", async () => {
  const clock = new ManualTimers();
  const dialled = new Events<RawSocket>();
  const address = await listenAsN9((socket) => dialled.add(socket));
  const node = await TestNode.start("n1", { clock });
  node.join({ name: "n9", address });
  const acceptor = await dialled.until();
  await acceptor.frames.until();
  const dialler = RawSocket.dial(node);
  dialler.sendJson(HELLO);
  await dialler.frames.until();
  const first = node.transport.close();
  expect(node.transport.close()).toBe(first);
  await first;
  await Promise.all([acceptor.closed, dialler.closed]);
  expect(clock.timers).toBe(0);
});
