import { once } from "node:events";
import { Socket } from "node:net";
import { Duplex, PassThrough } from "node:stream";
import { createRequire } from "node:module";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { transportConformance } from "../../../src/raft/conformance/transport.ts";
import type { TransportFixture } from "../../../src/raft/conformance/transport.ts";
import { MemoryNetwork, MemoryTransport } from "../../../src/raft/transport/memory.ts";
import { createSecret } from "../../../src/raft/transport/tokens.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { Node } from "../../../src/raft/conformance/transport-world.ts";
import type { Dial, Listen } from "../../../src/raft/index.ts";
import { streamTransport, TcpTransport } from "../../../src/raft/transport/tcp.ts";
import { adopt, dial as dialOnce } from "../../../src/raft/transport/dial.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { Security, type Credentials } from "../../../src/raft/transport/authentication.ts";
import type { Transport } from "../../../src/raft/interfaces/transport.ts";
import { certificate } from "./fixtures.ts";
import { dial, webSockets } from "./conformance.support.ts";

function memory(): TransportFixture {
  const network = new MemoryNetwork({ clock: systemClock });
  let port = 0;
  return {
    clock: systemClock,
    transport: (_name, address) => network.transport(address ?? `memory:${(port += 1)}`),
    addressOf: (transport) =>
      transport instanceof MemoryTransport ? transport.address : "not of this network",
    clientLink: () => network.clientLink("client"),
  };
}

const secret = createSecret();

function tcp(credentialsOf: (name: string) => Credentials): TransportFixture {
  return {
    clock: systemClock,
    transport: (name, address) => new TcpTransport({ listen: address, ...credentialsOf(name) }),
    addressOf: (transport: Transport) =>
      transport instanceof TcpTransport ? (transport.address ?? "not started") : "not TCP",
    clientLink: () => new TcpClientLink({ clock: systemClock, ...credentialsOf("client") }),
  };
}

const require = createRequire(import.meta.url);
const streamx = require("streamx") as {
  Duplex: new (methods: object) => Duplex;
};

const endFor = (other: () => Duplex): Duplex =>
  new streamx.Duplex({
    write: (bytes: Buffer, done: () => void) => (
      other().push(Buffer.from(bytes)),
      setImmediate(done)
    ),
    final: (done: () => void) => (other().push(null), done()),
    destroy: (done: () => void) => (other().destroy(), done()),
  });

/** Connects the members through pairs of streams of streamx. */
function streamxPairs(): TransportFixture {
  const [addresses, listening] = [
    new WeakMap<Transport, string>(),
    new Map<string, Parameters<Listen>[0]>(),
  ];
  const open: Dial = (address) => {
    const accept = listening.get(address);
    if (accept === undefined) throw new Error("nobody listens");
    const near: Duplex = endFor(() => far);
    const far = endFor(() => near);
    accept(far);
    return near;
  };
  let port = 0;
  return {
    clock: systemClock,
    transport(name, address = `${name}:${(port += 1)}`) {
      const listen: Listen = (accept) => {
        if (listening.has(address)) throw Object.assign(new Error("taken"), { code: "EADDRINUSE" });
        listening.set(address, accept);
        return () => listening.delete(address);
      };
      const transport = streamTransport({ secret, dial: open, listen });
      addresses.set(transport, address);
      return transport;
    },
    addressOf: (transport) => addresses.get(transport) ?? "not started",
    clientLink: () => new TcpClientLink({ dial: open, secret }),
  };
}

const IGNORE = { onFrame() {}, onClose() {} };

test("streams need a secret, and refuse another one", async () => {
  const node = new Node(
    webSockets(() => ({ secret })),
    "n1/a",
  );
  await node.start();
  onTestFinished(() => node.transport.close());

  const stranger = new TcpClientLink({ dial, secret: createSecret() });

  await expect(stranger.connect(node.address, IGNORE)).rejects.toMatchObject({
    code: "RAFT_HANDSHAKE_REFUSED",
  });
  expect(() => streamTransport({ dial, listen: () => () => 0 })).toThrow("need a secret");
  expect(() => new TcpClientLink({ dial })).toThrow("need a secret");
});

test("a stream that comes after its caller has given up is destroyed", async () => {
  const [stream, aborting] = [new PassThrough(), new AbortController()];
  const link = new TcpClientLink({ secret, dial: () => once(stream, "late").then(() => stream) });
  const connecting = link.connect("a:1", IGNORE, aborting.signal);

  aborting.abort();

  await expect(connecting).rejects.toMatchObject({ code: "RAFT_ABORTED" });
  stream.emit("late");
  await once(stream, "close");
});

test.each([
  ["a MessagePort", () => new MessageChannel().port1, "expected a Duplex"],
  ["nothing", () => undefined, "expected a Duplex"],
  ["a closed stream", closedStream, "already closed"],
])("a dial that returns %s fails with the reason", async (_, open, reason) => {
  const link = new TcpClientLink({ secret, dial: open as Dial });

  await expect(link.connect("a:1", IGNORE)).rejects.toThrow(reason);
});

/** Returns a stream that is destroyed as soon as possible, as a socket without a route is. */
function failingStream(error?: Error): Duplex {
  const stream = new Duplex({ read() {}, write() {} });
  process.nextTick(() => (error && stream.emit("error", error), stream.destroy()));
  return stream;
}

test.each<[string, Dial, string]>([
  ["fails at once", () => failingStream(new Error("no route")), "no route"],
  [
    "fails at once, from an async function",
    async () => failingStream(new Error("no route")),
    "no route",
  ],
  ["closes at once", () => failingStream(), "was closed"],
  [
    "closes in the handshake",
    () =>
      new Duplex({
        read() {},
        write() {
          this.destroy();
        },
      }),
    "was closed",
  ],
  [
    "ends in the handshake",
    () =>
      new Duplex({
        read() {},
        write() {
          this.push(null);
        },
      }),
    "disconnected",
  ],
])("a stream that %s fails only its dial, without waiting", async (_, open, reason) => {
  const options = {
    dial: open,
    security: new Security({ secret }, "client"),
    clock: new ManualClock(),
  };

  // A member redials from a timer, where the next tick comes before any microtask.
  const dialing = new Promise((resolve) =>
    setImmediate(() =>
      resolve(dialOnce("a:1", { ...options, controller: new AbortController() }, async () => 0)),
    ),
  );

  await expect(dialing).rejects.toMatchObject({
    code: "RAFT_CONNECTION_LOST",
    message: expect.stringContaining(reason),
  });
});

test("a socket that is given as a stream sends small writes at once, and notices a vanished peer", () => {
  const socket = new Socket();
  const [noDelay, keepAlive] = [vi.spyOn(socket, "setNoDelay"), vi.spyOn(socket, "setKeepAlive")];

  adopt(socket).destroy();

  expect(noDelay).toHaveBeenCalledWith(true);
  expect(keepAlive).toHaveBeenCalledWith(true, 30_000);
});

test("a user's stream is paused if its data is not read, and gets one write at a time", async () => {
  const written: number[] = [];
  const given = new Duplex({ read() {}, write: (chunk: Buffer) => written.push(chunk.length) });
  const stream = adopt(given);

  stream.write(Buffer.alloc(2 ** 20));
  for (let count = 0; count < 16; count += 1) given.push(Buffer.alloc(2 ** 16));
  await once(given, "pause");

  expect([written, given.writableLength]).toEqual([[2 ** 16], 2 ** 16]);
  expect(stream.readableLength).toBe(2 ** 16);
  stream.destroy();
});

test("the WebSocket example disconnects a stranger whose message has more than 64 KiB", async () => {
  const node = new Node(
    webSockets(() => ({ secret })),
    "n1/a",
  );
  await node.start();
  onTestFinished(() => node.transport.close());
  const stranger = new (require("ws").WebSocket)(`ws://${node.address}/raft`) as Duplex & {
    send(bytes: Buffer): void;
  };
  await once(stranger, "open");

  stranger.send(Buffer.alloc(64 * 1024 + 1));

  expect((await once(stranger, "close"))[0]).toBe(1009);
});

test("accept refuses a MessagePort, forgets a closed stream, and keeps the host of a socket", async () => {
  let accept: Parameters<Listen>[0] | undefined;
  const listen: Listen = (given) => ((accept = given), () => undefined);
  const transport = streamTransport({ secret, dial, listen });
  await new Node({ ...webSockets(() => ({ secret })), transport: () => transport }, "n1/a").start();
  onTestFinished(() => transport.close());
  const closed = await closedStream();
  const socket = Object.assign(new PassThrough(), { remoteAddress: "192.0.2.1" });

  for (const stream of [closed, socket]) accept?.(stream);

  expect.soft(closed.listenerCount("close")).toBe(0);
  expect.soft(socket.remoteAddress).toBe("192.0.2.1");
  expect(() => accept?.(new MessageChannel().port1 as never)).toThrow("expected a Duplex");
});

test("the signal of a dial aborts when its connection is closed", async () => {
  const node = new Node(
    webSockets(() => ({ secret })),
    "n1/a",
  );
  await node.start();
  onTestFinished(() => node.transport.close());
  let aborted: Promise<unknown> | undefined;
  const watched: Dial = (address, signal) => (
    (aborted = once(signal, "abort")),
    dial(address, signal)
  );

  (await new TcpClientLink({ secret, dial: watched }).connect(node.address, IGNORE)).close();

  await expect(aborted).resolves.toBeDefined();
});

async function closedStream(): Promise<PassThrough> {
  const stream = new PassThrough().destroy();
  await once(stream, "close");
  return stream;
}

describe.each([
  ["memory", memory],
  ["tcp", () => tcp(() => ({}))],
  ["tcp with certificates", () => tcp((name) => ({ tls: certificate(name) }))],
  ["tcp with a secret", () => tcp(() => ({ secret }))],
  ["the WebSocket example", () => webSockets(() => ({ secret }))],
  ["streamx", streamxPairs],
] as const)("conformance of the transport: %s", (_name, open) => {
  // eslint-disable-next-line vitest/expect-expect -- the checks assert by themselves
  test.each(transportConformance(open))("$name", (check) => check.run());
});
