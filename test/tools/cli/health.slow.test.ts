/** Tests of the HTTP server for health checks, with members in this process. */

import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { connect, type AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { HealthServer } from "../../../src/store/embed/health-server.ts";
import { respond } from "../../../src/raft/util/http-responses.ts";
import { fromNode } from "../../../src/raft/util/exchange.ts";
import { RaftNode } from "../../../src/raft/node/node.ts";
import { replicate } from "../../../src/raft/index.ts";
import { memoryStorage } from "../../../src/raft/storage/memory.ts";
import { MemoryNetwork } from "../../../src/raft/transport/memory.ts";
import { connectionLimits } from "../../../src/raft/util/ports.ts";
import { Journal } from "../../support/journal.ts";
import {
  manualSystemTime,
  manualSystemTimers,
  requestsParsedOf,
  strangers,
} from "../../support/strangers.ts";
import { Events } from "../../raft/transport/fixtures.ts";

async function listen(): Promise<HealthServer> {
  const health = await HealthServer.listen("127.0.0.1:0");
  onTestFinished(() => health.close());
  return health;
}

async function ask(health: HealthServer, path: string, method = "GET"): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${health.port}${path}`, { method });
  return `${response.status} ${await response.text()}`;
}

test("a member is alive as soon as its process works, and ready when it has caught up with a leader", async () => {
  const health = await listen();
  expect(await ask(health, "/healthz")).toBe("200 ok\n");
  expect(await ask(health, "/readyz")).toMatch(/^503 not ready: /);

  const network = new MemoryNetwork();
  const members = ["n1", "n2"].map((id) => ({ id, address: `${id}:1` }));
  const start = async (id: string): Promise<RaftNode> => {
    const transport = network.transport(`${id}:1`);
    const storage = memoryStorage();
    const node = await RaftNode.start({
      id,
      members,
      transport,
      storage,
      stateMachine: new Journal(),
    });
    onTestFinished(() => node.stop());
    return node;
  };
  health.member = start("n1");
  expect(await ask(health, "/readyz")).toMatch(/^503 not ready: .*n2/);
  expect(await ask(health, "/healthz")).toBe("200 ok\n");

  const [first] = await Promise.all([health.member, start("n2")]);
  await first.ready();
  expect(await ask(health, "/readyz")).toBe("200 ready\n");
  expect(await ask(health, "/metrics")).toContain('\nquorate_leader{member="n1"} ');
  await (first as RaftNode).stop();
  expect(await ask(health, "/readyz")).toMatch(/^503 /);
});

test("the server for health checks answers HEAD, and ignores a query", async () => {
  const health = await listen();
  expect(await ask(health, "/healthz", "HEAD")).toBe("200 ");
  expect(await ask(health, "/metrics", "HEAD")).toBe("200 ");
  expect(await ask(health, "/healthz?verbose")).toBe("200 ok\n");
  expect(await ask(health, "/readyz?t=1")).toMatch(/^503 not ready/);
  expect(await ask(health, "/metrics?x")).toMatch(/^200 /);
});

test("the server for health checks refuses other paths and methods, and long headers", async () => {
  const health = await listen();
  expect(await ask(health, "/")).toBe("404 not found\n");
  expect(await ask(health, "/constructor")).toBe("404 not found\n");
  expect(await ask(health, "/other?/healthz")).toBe("404 not found\n");
  expect(await ask(health, "/healthz", "POST")).toBe("405 only GET and HEAD are allowed\n");
  const socket = connect(health.port, "127.0.0.1");
  socket.write(`GET /healthz HTTP/1.1\r\nhost: a\r\nlong: ${"x".repeat(5000)}\r\n\r\n`);
  expect(await text(socket)).toMatch(/^HTTP\/1\.1 431 /);
});

test("the server for health checks refuses an address that is in use", async () => {
  const { port } = await listen();
  await expect(HealthServer.listen(`127.0.0.1:${port}`)).rejects.toMatchObject({
    code: "RAFT_ADDRESS_IN_USE",
  });
});

test.each([
  ["silent", undefined],
  ["slow", "GET /hea"],
])("a health check is answered while %s strangers reconnect at once", async (_, says) => {
  const health = await listen();
  const crowd = await strangers(health.port, connectionLimits().web + 20, {
    says,
    reconnects: true,
  });
  await crowd.closed(40);

  expect(await ask(health, "/healthz")).toBe("200 ok\n");
});

test("a check that waits for its answer outlasts any number of strangers", async () => {
  manualSystemTimers();
  const health = await listen();
  const asked = new Events<(metrics: string) => void>();
  health.moreMetrics = () => new Promise((resolve) => asked.add(resolve));
  const answer = ask(health, "/metrics");
  const finish = await asked.until();

  await (await strangers(health.port, connectionLimits().web + 20)).closed(20);
  finish("the end");

  expect(await answer).toMatch(/^200 [^]*the end$/);
});

test("silent and slow connections are closed after five seconds", async () => {
  const clock = manualSystemTimers();
  const health = await listen();
  const silent = await strangers(health.port, 1);
  const slow = await strangers(health.port, 1, { says: "GET /hea" });
  expect(await ask(health, "/healthz")).toBe("200 ok\n");

  clock.advanceSync(5000);

  await Promise.all([silent.closed(1), slow.closed(1)]);
});

test("many requests in one connection cause the work of only one", async () => {
  const health = await listen();
  let asked = 0;
  health.moreMetrics = () => Promise.resolve(`${(asked += 1)}`);
  const socket = connect(health.port, "127.0.0.1");

  socket.write("GET /metrics HTTP/1.1\r\nhost: a\r\n\r\n".repeat(50));

  expect(await text(socket)).toMatch(/^HTTP\/1\.1 200 /);
  expect(asked).toBe(1);
});

test("only the first of many requests in one connection is parsed", async () => {
  expect(await requestsParsedOf((await listen()).port, "/healthz")).toBe(1);
});

test("the server of a member's handler parses one request, and closes silent connections", async () => {
  const transport = new MemoryNetwork().transport("n1:1");
  const counter = { name: "counter", initial: {}, commands: {} };
  await using member = await replicate({
    ...counter,
    peers: "n1=n1:1",
    id: "n1",
    storage: memoryStorage(),
    transport,
  });
  const clock = manualSystemTimers();
  const server = member.handler.listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const silent = await strangers(port, 1);

  expect(await requestsParsedOf(port, "/healthz")).toBe(1);
  clock.advanceSync(5000);
  await silent.closed(1);
});

test("expensive metrics are computed once for many requests, and again after five seconds", async () => {
  const time = manualSystemTime();
  const health = await listen();
  let asked = 0;
  health.moreMetrics = () => {
    time.now += 1000;
    return Promise.resolve(`computation ${(asked += 1)}`);
  };

  await Promise.all(Array.from({ length: 10 }, () => ask(health, "/metrics")));
  expect(await ask(health, "/metrics")).toMatch(/computation 1$/);
  time.now += 5000;

  expect(await ask(health, "/metrics")).toMatch(/computation 2$/);
});

test("the handler for a server of the user disconnects a slow reader of a large answer", async () => {
  const clock = manualSystemTimers();
  const paths = { "/metrics": () => ({ code: 200, text: Buffer.alloc(64 * 2 ** 20) }) };
  const server = createServer().listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1");
  onTestFinished(() => void socket.destroy());
  socket.write("GET /metrics HTTP/1.1\r\nhost: a\r\n\r\n");
  const [request, response] = (await once(server, "request")) as [IncomingMessage, ServerResponse];
  await respond(systemClock, paths, fromNode(request, response));

  clock.advanceSync(10_000);

  expect(request.socket.destroyed).toBe(true);
});
