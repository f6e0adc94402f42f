/** Checks the OpenAPI document, and real requests and answers against it, with an independent validator. */

import { registerSchema, validate } from "@hyperjump/json-schema/openapi-3-1";
import type { SchemaObject, Validator } from "@hyperjump/json-schema/openapi-3-1";
import { expect, onTestFinished, test } from "vitest";
import { openApiDocument, serveHttp } from "../../../src/integrations/http/index.ts";
import { ROUTES } from "../../../src/integrations/http/routes.ts";
import { defineModule, table } from "../../../src/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { quorate } from "../../tools/cli/support.ts";

type Json = Parameters<Validator>[0];
type Body = Readonly<Record<string, unknown>>;

const TOKEN = "a-token-for-the-test-of-the-document";

const seats = defineModule("seats", {
  tables: { holds: table<string>() },
  commands: {
    reserve({ holds }, seat: string) {
      if (holds.has(seat)) throw Object.assign(new Error("taken"), { seat });
      holds.set(seat, "ann");
      return { seat };
    },
  },
});

const SPECIFICATION = "https://spec.openapis.org/oas/3.1/schema-base";
const DOCUMENT = "urn:quorate:openapi";
registerSchema(openApiDocument() as SchemaObject, DOCUMENT, SPECIFICATION);

const validators = new Map<string, Validator>();

/** Returns the problems of a body, according to a part of the document. */
async function problemsOf(path: readonly string[], body: unknown): Promise<readonly unknown[]> {
  const parts = [...path, "content", "application/json", "schema"];
  const uri = `${DOCUMENT}#/${parts.map((part) => part.replaceAll("/", "~1")).join("/")}`;
  const validator = validators.get(uri) ?? (await validate(uri));
  validators.set(uri, validator);
  const output = validator(body as Json, "BASIC");
  return output.valid ? [] : (output.errors ?? ["invalid"]);
}

const requestOf = (name: string): string[] => ["paths", `/v1/${name}`, "post", "requestBody"];

const answerOf = (name: string, status: number): string[] =>
  status === 200
    ? ["paths", `/v1/${name}`, "post", "responses", "200"]
    : ["components", "responses", String(status)];

/** Starts a server. Its `call` checks the status, the request and the answer. */
async function start(): Promise<{
  readonly url: string;
  readonly called: ReadonlySet<string>;
  readonly call: (name: string, body: Body, status?: number, headers?: Body) => Promise<Body>;
}> {
  const client = await testCluster({ modules: [seats], commandTimeoutMs: 60_000 });
  onTestFinished(() => client.close());
  const server = await serveHttp(client, { listen: "127.0.0.1:0", token: TOKEN });
  onTestFinished(() => server.close());
  const called = new Set<string>();
  const call = async (name: string, body: Body, status = 200, headers = {}): Promise<Body> => {
    const response = await fetch(`${server.url}/v1/${name}`, {
      method: "POST",
      headers: { "content-type": "application/json", authorization: `Bearer ${TOKEN}`, ...headers },
      body: JSON.stringify(body),
    });
    const answer = (await response.json()) as Body;
    const story = JSON.stringify([name, body, answer]).slice(0, 1000);
    expect(response.status, story).toBe(status);
    expect(await problemsOf(answerOf(name, status), answer), story).toEqual([]);
    expect((await problemsOf(requestOf(name), body)).length > 0, story).toBe(status === 400);
    called.add(name);
    return answer;
  };
  return { url: server.url, called, call };
}

test("quorate http --openapi prints a valid OpenAPI 3.1 document", async () => {
  const { code, stdout } = await quorate("http", "--openapi");

  const document = JSON.parse(stdout) as Json;

  expect(code).toBe(0);
  expect(document).toEqual(openApiDocument());
  expect(await validate(SPECIFICATION, document, "BASIC")).toEqual({ valid: true });
});

test("real requests and answers of all calls match the document", async () => {
  const { call, called, url } = await start();
  const { lease } = await call("leases/grant", { ttlMs: 60_000, holder: "test" });

  await call("keys/get", { key: "a" });
  await call("keys/put", { key: "a", value: { list: [null, 1, { $bytes: "AQ==" }] }, lease });
  const { after } = await call("watch/next", { prefix: "" });
  await call("keys/put", { key: "a", bytes: "AQI=", previous: true, ttlMs: 60_000 });
  await call("keys/append", { key: "a", bytes: "Aw==", previous: true });
  await call("keys/get", { key: "a", consistency: "local" });
  await call("keys/increment", { key: "n", by: 2 });
  await call("keys/expire", { key: "n", ttlMs: 60_000 });
  await call("keys/put", { key: "n", value: 2, keepTtl: true });
  expect(await call("keys/get", { key: "n" })).toHaveProperty("expiresInMs");
  await call("keys/range", { prefix: "", after: "", limit: 1 });
  await call("keys/delete-prefix", { prefix: "none" });
  await call("keys/range", { start: "a", limit: 5, reverse: true });
  await call("keys/compare-and-set", { key: "n", expected: { type: "absent" }, value: null });
  await call("keys/compare-and-set", { key: "n", expected: { type: "value", value: 2 } });
  await call("keys/delete", { key: "a", previous: true });
  await call("watch/next", { prefix: "", after });

  const when = [{ key: "guard", expected: { type: "absent" } }];
  const read = [{ type: "get", key: "guard" }];
  const then = [
    { type: "put", key: "guard", value: "text" },
    { type: "enqueue", queue: "other", data: 1 },
    ...read,
  ];
  expect(await call("transaction", { when, then })).toMatchObject({ status: "committed" });
  expect(await call("transaction", { when, then })).toMatchObject({ status: "conflict" });
  await call("transaction", { when, then, else: read });
  const wrong = [{ type: "increment", key: "guard" }];
  expect(await call("transaction", { then: wrong })).toMatchObject({ status: "aborted" });

  await call("locks/acquire", { name: "l", lease, request: 1 });
  await call("locks/acquire", { name: "l", lease, request: 2, mode: "read", wait: false });
  await call("locks/release", { name: "l", lease, request: 1 });

  const [queue, worker] = ["mail", { lease, request: 3 }];
  await call("topics/publish", { topic: "news", data: null });
  for (const id of ["done", "dead", "refused"])
    await call("jobs/enqueue", { queue, id, key: id, data: { id }, attemptTimeoutMs: 60_000 });
  await call("jobs/enqueue", { queue, id: "late", data: 1, at: "2999-01-01T00:00:00Z" });
  await call("workers/start", { ...worker, queue, concurrency: 3 });
  const { jobs } = await call("workers/jobs", worker);
  const [done, dead, refused] = (jobs as Body[]).map(({ claim }) => claim);
  await call("jobs/get", { queue, id: "done" });
  const ends = [
    { type: "done", claim: done, result: { sent: true } },
    { type: "dead", claim: dead, reason: "no address" },
    { type: "done", claim: refused, operations: wrong },
  ];
  await call("workers/finish", { ...worker, ends });
  await call("workers/finish", { ...worker, ends });
  await call("workers/leave", worker);
  for (const id of ["done", "late"]) await call("jobs/send", { queue, id, name: "paid", data: 1 });
  for (const id of ["done", "dead", "late", "missing"]) await call("jobs/get", { queue, id });
  for (const id of ["done", "dead", "missing"]) await call("jobs/result", { queue, id });
  await call("queues/status", { queue });

  await call("modules/call", { module: "seats", name: "reserve", arguments: ["A1"] });
  await call("leases/renew", { lease });
  await call("leases/release", { lease });

  expect(called).toEqual(new Set(Object.keys(ROUTES)));
  const ready: unknown = await (await fetch(`${url}/readyz`)).json();
  expect(await problemsOf(["paths", "/readyz", "get", "responses", "200"], ready)).toEqual([]);
  const foreign = await fetch(`${url}/readyz`, { headers: { origin: "https://other.example" } });
  expect(openApiDocument()).toHaveProperty([
    "paths",
    "/readyz",
    "get",
    "responses",
    `${foreign.status}`,
  ]);
});

test("real errors match the document, and it refuses the malformed requests that the server refuses", async () => {
  const { call } = await start();
  const reserve = { module: "seats", name: "reserve", arguments: ["A1"] };
  await call("modules/call", reserve);
  const { lease } = await call("leases/grant", {});
  await call("leases/release", { lease });

  await call("keys/put", { key: "a", value: 1, ttlMS: 5000 }, 400);
  await call("keys/put", { key: "a", value: 1, bytes: "AQ==" }, 400);
  await call("keys/put", { key: "a" }, 400);
  await call("keys/get", { key: 1 }, 400);
  await call("transaction", { then: [{ type: "drop", key: "a" }] }, 400);
  await call("keys/get", { key: "a" }, 401, { authorization: "Bearer wrong" });
  await call("keys/get", { key: "a" }, 403, { origin: "https://shop.example" });
  await call("leases/renew", { lease }, 410);
  await call("keys/get", { key: "a" }, 415, { "content-type": "text/plain" });
  expect(await call("modules/call", reserve, 422)).toMatchObject({ fields: { seat: "A1" } });
});

test("the document refuses wrong answers, but allows fields of later versions", async () => {
  const path = answerOf("keys/put", 200);

  expect(await problemsOf(path, { index: 1, status: "ok", later: true })).toEqual([]);
  expect(await problemsOf(path, { index: "1", status: "ok" })).not.toEqual([]);
  expect(await problemsOf(path, { index: 1, status: "fine" })).not.toEqual([]);
  expect(await problemsOf(answerOf("keys/put", 504), { code: "RAFT_TIMEOUT" })).not.toEqual([]);
});
