/** Tests long polls, the limits of a server for HTTP, and whom it refuses. */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { httpHandler, serveHttp } from "../../src/http/index.ts";
import { testCluster } from "../../src/testing/index.ts";
import { connectionLimits } from "../../src/util/ports.ts";
import { REQUEST_WITHIN_MS } from "../../src/util/web.ts";
import { strangers } from "../support/strangers.ts";
import { Caller, Members, PATIENCE, start, statusOn } from "./support.ts";

const TOKEN = "a-token-of-the-test";
const MIB = 2 ** 20;
const PUT = { key: "k", value: 1 };

test("each poll answers that nothing has happened when its time is over, and a request for a lock keeps its place (http rule 6)", async () => {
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

test("a closed connection ends its poll, but releases nothing (http rule 6)", async () => {
  const { front, client } = await start();
  const lease = await front.grant();
  await client.lock("l").acquire();
  const socket = await front.begin(
    "locks/acquire",
    JSON.stringify({ name: "l", lease, request: 1 }),
  );
  await vi.waitFor(async () => expect(await client.listLocks()).toHaveLength(2), PATIENCE);

  socket.destroy();

  await vi.waitFor(() => expect(front.timers()).toEqual([]), { timeout: 5000 });
  expect(await client.listLocks()).toHaveLength(2);
});

test("a renewal takes less than a second next to 1,000 polls and 100 slow connections, and a further poll gets 429 (http rule 6)", async ({
  skip,
}) => {
  skip(connectionLimits().files < 4096, "this process may open too few files");
  const { front, client } = await start();
  const lease = await front.grant();
  await client.queue("q").enqueue(1, { id: "j" });
  front.holdPolls();
  const poll = () => front.begin("jobs/result", '{"queue":"q","id":"j"}');
  const polls = [];
  while (polls.length < 1000) {
    polls.push(...(await Promise.all(Array.from({ length: 100 }, poll))));
    await front.untilPolls(polls.length);
  }
  const slow = await Promise.all(polls.slice(0, 100).map(() => front.begin("keys/put", "{", 99)));
  const drip = setInterval(() => slow.forEach((socket) => socket.write(" ")), 1000);
  onTestFinished(() => clearInterval(drip));

  const startedAt = performance.now();
  await front.call("leases/renew", { lease });

  expect(performance.now() - startedAt).toBeLessThan(1000);
  expect((await front.post("locks/acquire", { name: "l", lease, request: 1 })).status).toBe(429);
  expect(await client.listLocks()).toEqual([]);
  const answers = Promise.all(polls.map(statusOn));
  await client.queue("q").cancel("j");
  expect(new Set(await answers)).toEqual(new Set([200]));
  await front.call("locks/acquire", { name: "l", lease, request: 1 });
});

test("a request of a web page is refused and writes nothing (http rule 9)", async () => {
  const { front, client } = await start({ hosts: ["Store.internal"] });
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

test("a server with a token accepts any Host, and refuses other callers before their body (http rule 10)", async () => {
  const { front } = await start({ token: TOKEN });
  const statusWith = async (authorization: string): Promise<number> =>
    (await front.post("keys/put", PUT, { authorization, host: "store.example" })).status;

  expect(await statusWith(`Bearer ${TOKEN}`)).toBe(200);
  for (const wrong of [`Bearer ${TOKEN}x`, "Bearer ", TOKEN])
    expect(await statusWith(wrong)).toBe(401);
  expect(await statusOn(await front.begin("keys/put", "", 100))).toBe(401);
  expect((await front.send("GET", "/readyz")).status).toBe(200);
});

test("a server refuses a short token without quoting it, and an open address without TLS and a token (http rule 10)", async () => {
  const client = new Members().client();

  const short = serveHttp(client, { listen: "127.0.0.1:0", token: "hunter2" });
  await expect(short).rejects.toThrow(/^the token must have at least 16 characters[^2]*$/);
  for (const options of [{}, { token: TOKEN }, { tls: { cert: "c", key: "k" } }]) {
    const open = serveHttp(client, { listen: "0.0.0.0:0", ...options });
    await expect(open).rejects.toMatchObject({ code: "RAFT_INSECURE" });
  }
});

test("a body above 8 MiB gets 413 with or without a declared length, and a slow one gets 408 (http rule 11)", async () => {
  const { front } = await start();
  const large = JSON.stringify(PUT).padEnd(8 * MIB + 1);

  expect(await statusOn(await front.begin("keys/put", "", large.length))).toBe(413);
  const chunked = { "transfer-encoding": "chunked" };
  expect((await front.send("POST", "/v1/keys/put", large, chunked)).status).toBe(413);
  expect((await front.send("POST", "/v1/keys/put", large.slice(0, -1))).status).toBe(200);

  const slow = await front.begin("keys/put", "{", 99);
  await vi.waitUntil(() => front.timers(REQUEST_WITHIN_MS).length > 0, PATIENCE);
  for (const fire of front.timers(REQUEST_WITHIN_MS)) fire();
  expect(await statusOn(slow)).toBe(408);
  await once(slow, "close");
});

test("a large request gets 429 while 64 MiB of bodies are in progress, and a renewal succeeds (http rule 11)", async () => {
  const { front } = await start();
  const lease = await front.grant();
  const part = " ".repeat(8 * MIB - 1);
  const statusOfLarge = async (): Promise<number> =>
    (await front.send("POST", "/v1/keys/get", '{"key":"k"}'.padEnd(20_000))).status;

  const sockets = [];
  while (sockets.length < 8) sockets.push(await front.begin("keys/put", part, 8 * MIB));
  // A request of the test can take the last bytes from one of the connections, which then gets the 429.
  for (const socket of sockets)
    socket.once(
      "data",
      () => void front.begin("keys/put", part, 8 * MIB).then((next) => sockets.push(next)),
    );
  await vi.waitUntil(async () => (await statusOfLarge()) === 429, { ...PATIENCE, interval: 200 });

  await front.call("leases/renew", { lease });
  for (const socket of sockets) socket.destroy();
  await vi.waitFor(async () => expect(await statusOfLarge()).toBe(200), { timeout: 5000 });
});

test("the state of a watch above 8 MiB gets 413 with the advice to use a longer prefix (http rule 11)", async () => {
  const { front, client } = await start();
  for (let number = 1; number <= 9; number += 1) await client.put(`big/${number}`, "x".repeat(MIB));

  const { status, body } = await front.post("watch/next", { prefix: "big/" });

  expect([status, body["message"]]).toEqual([413, expect.stringContaining("a longer prefix")]);
  const states = Array.from({ length: 12 }, () => front.call("watch/next", { prefix: "big/1" }));
  for (const state of await Promise.all(states)) expect(state["changes"]).toHaveLength(1);
});

test("silent connections are limited, and do not displace a caller (http rule 11)", async () => {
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

test("a server keeps idle connections for 75 seconds (http rule 12)", async () => {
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
