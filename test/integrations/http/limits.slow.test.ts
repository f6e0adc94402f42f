/** Tests long polls, the limits of a server for HTTP, and whom it refuses. */

import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { Server as NetServer, type AddressInfo, type Socket } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { workflow } from "../../../src/index.ts";
import { POLL_MS } from "../../../src/integrations/http/handler.ts";
import { httpHandler, serveHttp } from "../../../src/integrations/http/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { connectionLimits } from "../../../src/raft/util/ports.ts";
import { requestsParsedOf, manualSystemTimers, strangers } from "../../support/strangers.ts";
import { Caller, Members, LONG_TIMEOUT, start, statusOn } from "./support.ts";

const TOKEN = "a-token-of-the-test";
const MIB = 2 ** 20;
const PUT = { key: "k", value: 1 };

/** Resolves when the handler has got this number of bytes of the body of the next request. */
function arrival(http: Server, bytes: number): Promise<ServerResponse> {
  return new Promise((resolve) => {
    http.once("request", (request: IncomingMessage, response: ServerResponse) => {
      let left = bytes;
      request.on("data", (chunk: Buffer) => (left -= chunk.length) === 0 && resolve(response));
    });
  });
}

test("each poll answers that nothing has happened when its time is over, and a request for a lock keeps its place", async () => {
  const { front, client } = await start();
  const lease = await front.grant();
  const held = await client.lock("l").acquire();
  await client.queue("other").enqueue(1, { id: "j" });
  await front.call("workers/start", { lease, request: 1, queue: "q" });
  const { after, index } = await front.call("watch/next", { key: "k" });
  const lock = { name: "l", lease, request: 2 };

  const polls = Promise.all([
    front.call("watch/next", { key: "k", after }),
    front.call("workers/jobs", { lease, request: 1 }),
    front.call("locks/acquire", lock),
    front.call("jobs/result", { queue: "other", id: "j" }),
  ]);
  await front.endPolls(4);

  expect(POLL_MS).toBeLessThan(10_000);
  expect(await polls).toEqual([
    { type: "changes", index, changes: [], after },
    { jobs: [], after: 0 },
    { status: "waiting" },
    { status: "waiting" },
  ]);
  await held.release();
  expect(await client.lock("l").tryAcquire()).toBeUndefined();
  expect((await front.call("locks/acquire", lock))["status"]).toBe("granted");
});

test("a closed connection ends its poll, but releases nothing", async () => {
  const { front, client } = await start();
  const lease = await front.grant();
  await client.lock("l").acquire();
  const socket = await front.begin(
    "locks/acquire",
    JSON.stringify({ name: "l", lease, request: 1 }),
  );
  await vi.waitFor(async () => expect(await client.listLocks()).toHaveLength(2), LONG_TIMEOUT);
  expect(front.timers()).toHaveLength(1);

  socket.destroy();

  await front.untilPolls(0);
  expect(await client.listLocks()).toHaveLength(2);
});

test("a renewal needs less than a second next to 1,000 polls and 100 slow connections, and a further poll gets 429", async ({
  skip,
}) => {
  skip(connectionLimits().files < 4096, "this process may open too few files");
  const { members, front, client } = await start();
  const lease = await front.grant();
  await client.queue("q").enqueue(1, { id: "j" });
  const poll = () => front.begin("jobs/result", '{"queue":"q","id":"j"}');
  const polls = [];
  while (polls.length < 1000) {
    polls.push(...(await Promise.all(Array.from({ length: 100 }, poll))));
    await front.untilPolls(polls.length);
  }
  const slow = await Promise.all(polls.slice(0, 100).map(() => front.begin("keys/put", "{", 99)));
  const drip = setInterval(() => slow.forEach((socket) => socket.write(" ")), 1000);
  onTestFinished(() => clearInterval(drip));

  const [startedAt, usage] = [members.clock.now(), process.cpuUsage()];
  await front.call("leases/renew", { lease });

  // It neither waits nor computes for long. Real time would also count the other programs of the host.
  expect(members.clock.now() - startedAt).toBeLessThan(1000);
  expect(process.cpuUsage(usage).user / 1000).toBeLessThan(1000);
  expect((await front.post("locks/acquire", { name: "l", lease, request: 1 })).status).toBe(429);
  expect(await client.listLocks()).toEqual([]);
  // Only a job with a journal waits for its turn.
  await front.call("jobs/get", { queue: "q", id: "j" });
  void client.queue("flows").work(workflow((_, flow) => flow.receive("paid")));
  const { id } = await client.queue("flows").enqueue(1);
  await expect
    .poll(() => front.post("jobs/get", { queue: "flows", id }), LONG_TIMEOUT)
    .toMatchObject({ status: 429 });
  const answers = Promise.all(polls.map(statusOn));
  await client.queue("q").cancel("j");
  expect(new Set(await answers)).toEqual(new Set([200]));
  await front.call("locks/acquire", { name: "l", lease, request: 1 });
});

test("a request of a web page is refused and writes nothing", async () => {
  const { front, client } = await start({ allowedHosts: ["Store.internal"] });
  const statusWith = async (headers: Record<string, string>): Promise<number> =>
    (await front.post("keys/put", PUT, headers)).status;

  for (const origin of ["https://other.example", "null", front.url])
    expect(await statusWith({ origin })).toBe(403);
  for (const host of ["other.example", "127.0.0.1.other.example:80", "localhost.other.example"])
    expect(await statusWith({ host })).toBe(403);
  for (const type of ["text/plain", "text/plain; application/json", "multipart/form-data"])
    expect(await statusWith({ "content-type": type })).toBe(415);
  expect((await front.send("GET", "/v1/keys/put")).status).toBe(405);
  expect((await front.post("keys/put?ttlMs=5", PUT)).status).toBe(404);

  expect((await client.get("k")).value).toBeUndefined();
  for (const host of ["localhost:1", "10.0.0.1", "[::1]:7180", "store.internal:80"])
    expect(await statusWith({ host, "content-type": "application/json; charset=utf-8" })).toBe(200);
});

test("a server with a token accepts any Host, and refuses other callers before their body", async () => {
  const { front } = await start({ token: TOKEN });
  const statusWith = async (authorization: string): Promise<number> =>
    (await front.post("keys/put", PUT, { authorization, host: "store.example" })).status;

  expect(await statusWith(`Bearer ${TOKEN}`)).toBe(200);
  for (const wrong of [`Bearer ${TOKEN}x`, "Bearer ", TOKEN])
    expect(await statusWith(wrong)).toBe(401);
  expect(await statusOn(await front.begin("keys/put", "", 100))).toBe(401);
  expect((await front.send("GET", "/readyz")).status).toBe(200);
  expect((await front.send("GET", "/readyz?t=1")).status).toBe(200);
  expect((await fetch(`${front.url}/readyz`, { method: "HEAD" })).status).toBe(200);
});

test("a server refuses a short token without quoting it, and an open address without TLS and a token", async () => {
  const client = new Members().client();

  const short = serveHttp(client, { listen: "127.0.0.1:0", token: "hunter2" });
  await expect(short).rejects.toThrow(/^the token must have at least 16 characters[^2]*$/);
  for (const options of [{}, { token: TOKEN }, { tls: { cert: "c", key: "k" } }]) {
    const open = serveHttp(client, { listen: "0.0.0.0:0", ...options });
    await expect(open).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
  }
});

test("a body above 8 MiB gets 413 with or without a declared length", async () => {
  const { front } = await start();
  const large = JSON.stringify(PUT).padEnd(8 * MIB + 1);

  expect(await statusOn(await front.begin("keys/put", "", large.length))).toBe(413);
  const chunked = { "transfer-encoding": "chunked" };
  expect((await front.send("POST", "/v1/keys/put", large, chunked)).status).toBe(413);
  expect((await front.send("POST", "/v1/keys/put", large.slice(0, -1))).status).toBe(200);
});

test("a body that has not arrived after 10 seconds gets 408, and its connection ends", async () => {
  const { front, http } = await (await Members.start()).handler();
  const arrived = arrival(http, 1);
  const slow = await front.begin("keys/put", "{", 99);
  await arrived;
  const [status, closed] = [statusOn(slow), once(slow, "close")];

  for (const fire of front.timers(10_000)) fire();

  expect(await status).toBe(408);
  await closed;
});

test("a large request gets 429 while 64 MiB of bodies are in progress, and a renewal succeeds", async () => {
  const { front, http } = await (await Members.start()).handler();
  const lease = await front.grant();
  const statusOfLarge = async (): Promise<number> =>
    (await front.send("POST", "/v1/keys/get", '{"key":"k"}'.padEnd(20_000))).status;
  /** No other request runs meanwhile, because it could take the last bytes from this one. */
  const upload = async () => {
    const arrived = arrival(http, 8 * MIB - 1);
    const socket = await front.begin("keys/put", " ".repeat(8 * MIB - 1), 8 * MIB);
    return { socket, response: await arrived };
  };
  for (let count = 0; count < 7; count += 1) await upload();
  expect(await statusOfLarge()).toBe(200);

  const { socket, response } = await upload();

  expect(await statusOfLarge()).toBe(429);
  await front.call("leases/renew", { lease });
  socket.destroy();
  await new Promise((resolve) => response.req.once("close", resolve));
  expect(await statusOfLarge()).toBe(200);
});

test("unread answers count toward the limit of 64 MiB, and their connections close after a minute", async () => {
  const members = await Members.start();
  const { front, http } = await members.handler();
  await members.client().put("big", "x".repeat(MIB));
  const statusOfLarge = async (): Promise<number> =>
    (await front.post("keys/get", { key: "big" })).status;
  const closings = [];

  for (let count = 1; count <= 64; count += 1) {
    const arrived = arrival(http, 13);
    // The operating system would otherwise take the whole answer.
    http.once("connection", (socket: Socket) => (socket.write = () => false));
    await front.begin("keys/get", '{"key":"big"}');
    closings.push(once(await arrived, "close"));
    await vi.waitUntil(() => front.timers(60_000).length === count, {
      ...LONG_TIMEOUT,
      interval: 1,
    });
  }

  expect(await statusOfLarge()).toBe(429);
  await front.call("keys/get", { key: "small" });
  for (const fire of front.timers(60_000)) fire();
  await Promise.all(closings);
  expect(await statusOfLarge()).toBe(200);
});

test("the state of a watch above 8 MiB gets 413 with the advice to use a longer prefix", async () => {
  const { front, client } = await start();
  for (let number = 1; number <= 9; number += 1) await client.put(`big/${number}`, "x".repeat(MIB));

  const { status, body } = await front.post("watch/next", { prefix: "big/" });

  expect([status, body["message"]]).toEqual([413, expect.stringContaining("a longer prefix")]);
  const states = Array.from({ length: 12 }, () => front.call("watch/next", { prefix: "big/1" }));
  for (const state of await Promise.all(states)) expect(state["changes"]).toHaveLength(1);
});

test("silent connections are limited, and do not displace a caller", async () => {
  manualSystemTimers();
  const { front } = await start();
  const caller = await front.begin("keys/get", '{"key":"k"}');
  await statusOn(caller);

  const crowd = await strangers(Number(new URL(front.url).port), connectionLimits().web + 20, {
    reconnects: true,
  });
  await crowd.closed(40);

  expect(caller.readyState).toBe("open");
  await front.call("keys/put", PUT);
});

test("a connection without a complete head ends after 10 seconds, but not that of a caller", async () => {
  const clock = manualSystemTimers();
  const { front } = await start();
  const slow = await strangers(Number(new URL(front.url).port), 1, { says: "POST /v1/ke" });
  // The server accepts connections in their order.
  const caller = await front.begin("keys/get", '{"key":"k"}');
  await statusOn(caller);
  expect([clock.timers, clock.next]).toEqual([1, 10_000]);

  clock.advanceSync(10_000);

  await slow.closed(1);
  expect(caller.readyState).toBe("open");
});

test("a server has a maximum number of connections", async () => {
  const listen = vi.spyOn(NetServer.prototype, "listen");
  onTestFinished(() => listen.mockRestore());
  await start();

  // So many connections would need more files than a test may open.
  const [server] = listen.mock.contexts as NetServer[];
  expect(server?.maxConnections).toBeLessThanOrEqual(Math.min(10_000, connectionLimits().files));
});

test("a server that closes answers each kind of poll at once, and ends no lease", async () => {
  const { front, client } = await start();
  const lease = await front.grant();
  await client.lock("l").acquire();
  await client.queue("other").enqueue(1, { id: "j" });
  await front.call("workers/start", { lease, request: 1, queue: "q" });
  const { after } = await front.call("watch/next", { key: "k" });
  const polls = Promise.all([
    front.call("watch/next", { key: "k", after }),
    front.call("workers/jobs", { lease, request: 1 }),
    front.call("locks/acquire", { name: "l", lease, request: 2 }),
    front.call("jobs/result", { queue: "other", id: "j" }),
  ]);
  await front.untilPolls(4);

  await front.server.close();

  const waiting = { status: "waiting" };
  expect(await polls).toMatchObject([{ changes: [] }, { jobs: [] }, waiting, waiting]);
  expect(await client.listLocks()).toHaveLength(2);
});

test("a server keeps idle connections for 75 seconds", async () => {
  const { front } = await start();

  const { headers } = await front.post("keys/put", PUT);

  expect(headers).toMatchObject({ connection: "keep-alive", "keep-alive": "timeout=75" });
});

test("the handler works in a server of a service, with a test cluster, and answers 503 after it was closed", async () => {
  const db = await testCluster();
  const handler = httpHandler(db);
  const server = createServer(handler);
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => db.close().finally(() => server.close()));
  const caller = new Caller(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);

  await caller.call("keys/put", PUT);
  await handler.close();

  expect((await db.get("k")).value).toBe(1);
  expect(await caller.post("keys/put", PUT)).toMatchObject({
    status: 503,
    body: { code: "RAFT_STOPPED", outcome: "rejected" },
  });
});

test("a connection without the token gets only one request parsed", async () => {
  const token = "t".repeat(16);
  const port = Number(new URL((await start({ token })).front.url).port);

  expect(await requestsParsedOf(port, "/readyz")).toBe(1);
  expect(await requestsParsedOf(port, "/v1/keys/get")).toBe(1);
  expect(await requestsParsedOf(port, "/", `authorization: Bearer ${token}\r\n`)).toBeGreaterThan(
    1,
  );
});
