/** Tests what callers over HTTP can rely on if answers are lost, members are down, or requests are invalid. */

import { once } from "node:events";
import { connect, createServer, type AddressInfo } from "node:net";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { ROUTES } from "../../../src/integrations/http/routes.ts";
import type { Schema } from "../../../src/integrations/http/shapes.ts";
import { Caller, start, type Answer, type Front } from "./support.ts";

/** Starts a proxy that closes the connection instead of passing on an answer. */
async function droppingProxy(front: Front): Promise<Caller> {
  const proxy = createServer((socket) => {
    const upstream = connect(Number(new URL(front.url).port), "127.0.0.1");
    socket.pipe(upstream).once("data", () => [socket, upstream].map((each) => each.destroy()));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void proxy.close());
  return new Caller(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}`);
}

test("all safe calls and a transaction with a guard key take effect once if each answer is dropped once", async () => {
  const { members, front, client } = await start();
  const proxy = await droppingProxy(await members.front());
  const repeated = new Set<string>();
  const twice = async (name: string, body: unknown): Promise<Answer["body"]> => {
    repeated.add(name);
    await expect(proxy.post(name, body)).rejects.toThrow("socket hang up");
    return front.call(name, body);
  };

  const { lease } = await twice("leases/grant", { ttlMs: 60_000 });
  await twice("leases/renew", { lease });
  const lock = { name: "l", lease, request: 1 };
  const { token } = await twice("locks/acquire", lock);
  const attempt = await twice("locks/acquire", { ...lock, request: 2, wait: false });
  expect(attempt).toEqual({ status: "taken" });
  expect(await client.listLocks()).toMatchObject([{ token }]);
  await twice("locks/release", lock);
  expect(await client.listLocks()).toEqual([]);

  const guarded = await twice("transaction", {
    when: [{ key: "guard", expected: { type: "absent" } }],
    then: [
      { type: "put", key: "guard", value: true, ttlMs: 60_000 },
      { type: "enqueue", queue: "q", data: 1 },
    ],
  });
  expect(guarded["status"]).toBe("conflict");
  expect(await twice("keys/expire", { key: "guard", ttlMs: 5000 })).toMatchObject({ status: "ok" });
  const worker = { lease, request: 3 };
  await twice("workers/start", { ...worker, queue: "q", concurrency: 5 });
  expect((await twice("workers/jobs", worker))["jobs"]).toMatchObject([{ claim: 1, attempt: 1 }]);
  const ends = [{ type: "done", claim: 1, operations: [{ type: "increment", key: "n" }] }];
  expect((await twice("workers/finish", { ...worker, ends }))["ends"]).toEqual([
    { status: "lost" },
  ]);
  await twice("workers/leave", worker);
  await twice("leases/release", { lease });

  expect((await client.get("n")).value).toBe(1);
  expect(await client.queue("q").status()).toMatchObject({ finished: 1, waiting: 0, running: 0 });
  expect(await client.listLeases()).toMatchObject([{ keys: 0, locks: 0, workers: 0 }]);
  const safe = Object.keys(ROUTES).filter((name) => ROUTES[name]?.repeat === "safe");
  expect(safe.filter((name) => !repeated.has(name))).toEqual([]);
});

test("while no majority is connected, a write that may take effect gets 504, and none that gets 503 takes effect later", async () => {
  const { members, client } = await start();
  const front = await members.front({}, { timeoutMs: 300 });
  while ((await front.post("keys/put", { key: "first", value: 0 })).status !== 200);
  for (const from of members.nodes)
    for (const to of members.nodes) members.network.cut(from.id, to.id);

  const keys: Record<number, string[]> = { 503: [], 504: [] };
  for (let number = 0; (keys[503]?.length ?? 0) < 10; number += 5) {
    const writes = [0, 1, 2, 3, 4].map(async (offset) => {
      const key = `k${number + offset}`;
      const { status, body } = await front.post("keys/put", { key, value: 1 });
      expect([status, body["outcome"]]).toBeOneOf([
        [503, "rejected"],
        [504, "unknown"],
      ]);
      keys[status]?.push(key);
    });
    await Promise.all(writes);
  }
  expect((await front.send("GET", "/readyz")).status).toBe(503);
  members.network.healAll();
  while ((await front.post("keys/put", { key: "last", value: 0 })).status !== 200);

  const written = (await client.range({ start: "k", end: "l" })).entries.map(({ key }) => key);
  expect(keys[504]).toContain("k0");
  expect(written.filter((key) => keys[503]?.includes(key))).toEqual([]);
  expect(await front.send("GET", "/readyz")).toMatchObject({ body: { status: "ready" } });
});

test("a lease ends although its caller waits in polls, and its renewal then gets 410", async () => {
  const { front, client } = await start();
  const lease = await front.grant(2000);
  await front.call("keys/put", { key: "k", value: 1, lease });
  await front.call("locks/acquire", { name: "l", lease, request: 1 });

  const waiting = front.post("locks/acquire", { name: "l", lease, request: 2 });
  await client.lock("l").acquire();

  expect((await client.get("k")).value).toBeUndefined();
  const lost = { status: 410, body: { code: "RAFT_OWNERSHIP_LOST", outcome: "rejected" } };
  expect(await waiting).toMatchObject(lost);
  expect(await front.post("leases/renew", { lease })).toMatchObject(lost);
  expect(await front.post("keys/put", { key: "k", value: 1, lease })).toMatchObject(lost);
});

const texts = fc.oneof(fc.constantFrom("a", "seats", "reserve", "", "\ud800", "\0"), fc.string());
const odd = fc.oneof(
  fc.jsonValue({ maxDepth: 2 }),
  fc.constantFrom(
    { $bytes: "AQ==" },
    { $bytes: 1 },
    { json: "{" },
    "x".repeat(20_000),
    -1,
    2 ** 53,
  ),
);

/** Returns JSON that mostly follows a schema, so that it gets beyond the first check. */
function near(schema: Schema): fc.Arbitrary<unknown> {
  return fc.oneof({ weight: 15, arbitrary: following(schema) }, { weight: 1, arbitrary: odd });
}

function following(schema: Schema): fc.Arbitrary<unknown> {
  if ("const" in schema) return fc.constant(schema["const"]);
  if ("enum" in schema) return fc.constantFrom(...(schema["enum"] as unknown[]));
  if (String(schema["description"]).includes("leases/grant")) return fc.constant("LEASE");
  switch (schema["type"]) {
    case "string":
      return texts;
    case "integer":
      return fc.oneof(fc.nat(3), fc.nat(), fc.constant(schema["maximum"]));
    case "boolean":
      return fc.boolean();
    case "array":
      return fc.array(near(schema["items"] as Schema), { maxLength: 2 });
    case "object": {
      const fields = Object.entries(schema["properties"] as Record<string, Schema>);
      const model = Object.fromEntries(fields.map(([name, each]) => [name, near(each)]));
      return fc.record(model, { requiredKeys: schema["required"] as string[] });
    }
    default:
      return "oneOf" in schema ? fc.oneof(...(schema["oneOf"] as Schema[]).map(following)) : odd;
  }
}

/** Sends a body in which `lease` replaces the text LEASE. */
function send(to: Front, lease: string, name: string, body: string | Uint8Array): Promise<Answer> {
  const own = typeof body === "string" ? body.replaceAll("LEASE", lease) : body;
  return to.send("POST", `/v1/${name}`, own);
}

test.for([1, 2, 3])(
  "arbitrary JSON and bytes get no 500 at any route, and a request that gets 400 leaves no entry in the log: part %i of 3",
  async (part) => {
    const { front } = await start();
    const firing = setInterval(() => front.timers().forEach((fire) => fire()), 10);
    onTestFinished(() => clearInterval(firing));
    const invalid: [name: string, body: string | Uint8Array][] = [];

    for (const [name, { request }] of Object.entries(ROUTES).filter(
      (_, at) => at % 3 === part - 1,
    )) {
      const lease = await front.grant();
      const json = near(request.schema).map((body) => JSON.stringify(body));
      const bodies = fc.oneof(
        { weight: 8, arbitrary: json },
        { weight: 1, arbitrary: fc.uint8Array() },
      );
      const property = fc.property(bodies, async (body) => {
        const answer = await send(front, lease, name, body);
        expect(answer.status, JSON.stringify([name, answer.body])).not.toBeOneOf([500, 504]);
        if (answer.status === 400) invalid.push([name, body]);
      });
      await fc.assert(property, { numRuns: 60 });
    }

    // Keys expire in the first cluster, so its log grows by itself.
    const idle = await start();
    const lease = await idle.front.grant(3_600_000);
    const entries = await idle.members.entriesOf(async () => {
      for (const [name, body] of invalid)
        expect((await send(idle.front, lease, name, body)).status, `${name} ${String(body)}`).toBe(
          400,
        );
    });
    expect(invalid.length).toBeGreaterThan(30);
    expect(entries).toBe(0);
  },
);
