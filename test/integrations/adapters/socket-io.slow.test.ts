/** Tests the adapter for socket.io with three servers and their clients. */

import { randomBytes } from "node:crypto";
import { EventEmitter } from "node:events";
import { deserialize, serialize } from "node:v8";
import { Server } from "socket.io";
import { ClusterAdapterWithHeartbeat } from "socket.io-adapter";
import { expect, onTestFinished, test, vi } from "vitest";
import type { PlainValue } from "../../../src/index.ts";
import { socketIoAdapter } from "../../../src/integrations/adapters/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { chats, Gate, untilEnd, type Chat } from "./support.ts";

async function setUp(parser?: unknown) {
  const db = await testCluster();
  onTestFinished(() => db.close());
  const clients = [db.connect(), db.connect(), db.connect()] as const;
  const [a, b, c] = (await chats(clients, parser)) as [Chat, Chat, Chat];
  return { db, clients, a, b, c };
}

function spyOnWarnings() {
  const warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  return warn;
}

test("broadcasts reach their rooms and namespaces on all servers", async () => {
  const { a, b, c } = await setUp();
  const sockets = [a.join("/", "red"), b.join("/", "red"), c.join("/"), c.join("/other", "red")];
  const received = (await Promise.all(sockets)).map(untilEnd);

  a.io.emit("all");
  a.io.to("red").emit("red");
  a.io.except("red").emit("not red");
  a.io.local.emit("local");
  a.io.of("/other").emit("other");
  for (const name of ["/", "/other"]) a.io.of(name).emit("end");

  expect(
    (await Promise.all(received)).map((events) => events.flat().map(String).toSorted()),
  ).toEqual([["all", "local", "red"], ["all", "red"], ["all", "not red"], ["other"]]);
});

test("the clients of other servers get the same data as those of the sender", async () => {
  const { a, b } = await setUp();
  const [own, other] = (await Promise.all([a.join(), b.join()])).map(untilEnd);
  const user = { name: "ann", password: "hidden", toJSON: () => ({ name: "ann" }) };
  const bytes = Buffer.from([1, 2, 3, 4]);

  a.io.emit("data", user, undefined, new Date(5), new Map([[1, 2]]), NaN, { z: 1, a: () => 1 });
  a.io.emit("bytes", bytes, { part: new Uint16Array([1, 2, 3]).subarray(1) }, new ArrayBuffer(2));
  a.io.emit("text", `\ufeff${"x".repeat(100)}`, "😀".repeat(100), 2 ** 53 - 1, -0.5);
  a.io.emit(
    "fields",
    { constructor: 1, toJSON: 1, symbol: Symbol("a") },
    Object.fromEntries(Array(70_000).fill(0).entries()),
  );
  const half = "a😀".slice(0, 2);
  a.io.emit(half, half.repeat(100), { [half]: bytes }, JSON.parse('{ "__proto__": 1 }'));
  a.io.emit("boxed", Object("ab"), Object(1), { key: { toJSON: (key: string) => key } });
  a.io.emit(
    "own",
    JSON.parse('{ "__proto__": 1 }'),
    Object.assign(() => 1, { toJSON: () => 2 }),
  );
  a.io.emit("end");

  expect(await own).toHaveLength(7);
  expect(JSON.stringify(await other)).toBe(JSON.stringify(await own));
});

test("all clients get the data as it was at the emit, although it changes afterwards", async () => {
  const { a, b } = await setUp();
  const received = (await Promise.all([a.join(), b.join()])).map(untilEnd);

  for (const state = { n: 1 }; state.n < 3; state.n += 1) a.io.emit("state", state);
  a.io.emit("end");

  for (const events of received) expect(await events).toEqual([1, 2].map((n) => ["state", { n }]));
});

test("with another parser, packets and acknowledgements keep the types that it supports", async () => {
  class Encoder {
    encode = (packet: unknown) => [serialize(packet)];
  }
  class Decoder extends EventEmitter {
    add = (bytes: Buffer) => this.emit("decoded", deserialize(Buffer.from(bytes)));
    destroy = () => undefined;
  }
  const { a, b } = await setUp({ Encoder, Decoder });
  (await b.join()).on("echo", (data: unknown, answer: (data: unknown) => void) => answer(data));
  const data = [new Date(5), new Map([[1, 2n]]), NaN];

  expect(await a.io.timeout(30_000).emitWithAck("echo", data)).toEqual([data]);
});

test("rooms keep their names, and the limits for the packets of clients do not apply between servers", async () => {
  const { a, b } = await setUp();
  await b.join("/", "\ud800");
  const data = Array.from({ length: 11 }, (_, n) => Buffer.of(n));
  for (const socket of b.io.of("/").sockets.values()) socket.data = data;

  expect(await a.io.in("\ud800").fetchSockets()).toMatchObject([{ data }]);
});

test("packets of all sizes around that of a part arrive in order", async () => {
  const { db, a, b } = await setUp();
  const received = untilEnd(await b.join());
  const parts = await db.channel<{ bytes: Uint8Array }>("socket.io/default").subscribe();
  const sent = [randomBytes(100_000)];
  a.io.emit("file", sent[0]);
  let overhead = -1;
  for await (const event of parts)
    if (event.type === "message" && (overhead = event.data.bytes.length - 100_000) > 0) break;
  const around = [1, 2].flatMap((n) => [-1, 0, 1].map((by) => n * 128 * 1024 - overhead + by));
  sent.push(...[...around, 0, 1_500_000, 1].map((length) => randomBytes(length)));

  for (const bytes of sent.slice(1)) a.io.emit("file", bytes);
  a.io.emit("end");

  const all = await received;
  expect(all.map(([, bytes], n) => sent[n]?.equals(bytes as Buffer))).toEqual(sent.map(() => true));
});

test("a request gets the answers of all servers, and no other server gets them", async () => {
  const { a, b, c } = await setUp();
  const sockets = await Promise.all([a.join(), b.join(), c.join()]);
  for (const [n, socket] of sockets.entries())
    socket.on("ask", (answer: (value: unknown) => void) => answer(n));
  for (const [n, { io }] of [b, c].entries())
    io.on("load", (by: number, answer: (value: unknown) => void) => answer(by + n));

  const ofOther = vi.spyOn(b.io.of("/").adapter as ClusterAdapterWithHeartbeat, "onResponse");
  a.io.in(sockets[1]?.id ?? "").socketsJoin("late");

  expect(new Set(await a.io.timeout(30_000).emitWithAck("ask"))).toEqual(new Set([0, 1, 2]));
  expect(new Set(await a.io.serverSideEmitWithAck("load", 10))).toEqual(new Set([10, 11]));
  expect(await c.io.fetchSockets()).toHaveLength(3);
  expect(await c.io.in("late").fetchSockets()).toMatchObject([{ id: sockets[1]?.id }]);
  expect(ofOther).not.toHaveBeenCalled();
});

test("a server that has missed packets emits gap, and goes on after a listener has thrown", async () => {
  const { db, a, b } = await setUp();
  const warn = spyOnWarnings();
  const received = untilEnd(await b.join());
  let gaps = 0;
  b.io.of("/").adapter.on("gap", () => (gaps += 1));
  b.io.on("fail", () => expect.fail("a bug"));

  await db.put("_channel/socket.io%2Fdefault/stranger", 5);
  a.io.serverSideEmit("fail");
  a.io.emit("end");
  await received;

  expect(gaps).toBe(1);
  expect(warn.mock.calls.join()).toMatch(/missed packets.*has failed: a bug/);
});

test("a packet that cannot be sent reaches the own clients, is logged, and is a gap for other servers", async () => {
  const { db, a, b } = await setUp();
  const warn = spyOnWarnings();
  const [own, other] = (await Promise.all([a.join(), b.join()])).map(untilEnd);
  let gaps = 0;
  b.io.of("/").adapter.on("gap", () => (gaps += 1));

  a.io.emit("huge", Buffer.alloc(7_000_000));
  await db.advance(100);
  a.io.emit("end");

  expect([(await own)?.length, (await other)?.length, gaps]).toEqual([1, 0, 1]);
  expect(warn.mock.calls.join()).toContain("may have missed packets");
});

test("the beginning of one packet and the end of another one are not delivered as a packet", async () => {
  const { db, a, b } = await setUp();
  const received = untilEnd(await b.join());
  const channel = db.channel("socket.io/default");
  const events = await channel.subscribe();
  const [parts, unseen] = [[] as PlainValue[], a.io.of("/unseen")];
  for (const fill of [1, 2]) unseen.emit("file", Buffer.alloc(200_000, fill));
  for await (const event of events)
    if (event.type === "message" && (event.data as { bytes: Uint8Array }).bytes.length > 1000)
      if (parts.push(event.data) === 4) break;
  const messages: unknown[] = [];
  Object.assign(b.io.of("/unseen").adapter, { onMessage: (each: unknown) => messages.push(each) });

  await Promise.all([0, 3].map((at) => channel.publish(parts[at] ?? null)));
  a.io.emit("end");
  await received;

  expect(JSON.stringify(messages)).not.toContain("file");
});

test("a server that has clients before it gets packets emits gap", async () => {
  const db = await testCluster();
  onTestFinished(() => db.close());
  spyOnWarnings();
  const [gate, channel] = [new Gate(), db.channel("socket.io/default")];
  const subscribe = () => gate.opened.then(() => channel.subscribe());
  db.channel = () => ({ ...channel, subscribe }) as never;
  const [{ io, join }] = (await chats([db])) as [Chat];
  const received = untilEnd(await join());
  io.of("/").adapter.on("gap", () => io.local.emit("end"));

  gate.open();

  expect(await received).toEqual([]);
});

test("a packet that a server sends after it has closed arrives, and does not make the others wait for that server", async () => {
  const { b, c } = await setUp();
  const received = untilEnd(await b.join());

  // With cleanupEmptyChildNamespaces, the listeners of "disconnect" run after the adapter has closed.
  await c.io.close();
  c.io.emit("end");
  await received;

  expect(await b.io.of("/").adapter.serverCount()).toBe(2);
});

test("a server that closes is forgotten at once, and a namespace with a long name works", async () => {
  const { clients, a, b, c } = await setUp();
  const name = `/${"x".repeat(300_000)}`;
  const [sender, receiver] = [a.io.of(name), b.io.of(name)];

  await c.io.close();
  await clients[2].close();
  await new Promise((resolve) => {
    receiver.on("hello", resolve);
    sender.serverSideEmit("hello");
  });

  expect(await b.io.of("/").adapter.serverCount()).toBe(2);
});

test("the adapter refuses another base class, and connection state recovery", async () => {
  await using db = await testCluster();
  const adapter = socketIoAdapter(db, ClusterAdapterWithHeartbeat);

  expect(() => socketIoAdapter(db, Server)).toThrow("ClusterAdapterWithHeartbeat must be");
  expect(() => new Server({ adapter, connectionStateRecovery: {} })).toThrow("does not support");
});
