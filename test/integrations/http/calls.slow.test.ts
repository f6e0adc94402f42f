/** Tests each call over HTTP against a `Client` of the same cluster. */

import { expect, onTestFinished, test, vi } from "vitest";
import type { NodeStatus } from "../../../src/raft/node/status.ts";
import { workflow } from "../../../src/index.ts";
import { RaftClient } from "../../../src/raft/client/client.ts";
import { encodeCommand, STORE_NAME } from "../../../src/store/protocol/commands.ts";
import { Members, LONG_TIMEOUT, seats, start } from "./support.ts";

const index = expect.any(Number) as number;

test("the calls for keys have the results of Client, and a missing key or a mismatch has the status 200", async () => {
  const { front } = await start();

  expect(await front.call("keys/get", { key: "a" })).toEqual({ index });
  const put = await front.call("keys/put", { key: "a", value: "x" });
  expect(put).toEqual({ index, status: "ok" });
  expect(await front.call("keys/append", { key: "a", value: "y", previous: true })).toEqual({
    index,
    status: "ok",
    previous: { value: "x", modifiedIndex: put.index },
  });
  expect(await front.post("keys/increment", { key: "a" })).toMatchObject({ status: 400 });
  expect(await front.call("keys/increment", { key: "n", by: -2 })).toMatchObject({ value: -2 });
  const swap = { key: "a", expected: { type: "value", value: "xy" }, value: null };
  expect(await front.call("keys/compare-and-set", swap)).toMatchObject({ status: "ok" });
  expect(await front.call("keys/compare-and-set", swap)).toEqual({
    index,
    status: "mismatch",
    previous: { value: null, modifiedIndex: index },
  });
  expect(await front.call("keys/range", { limit: 1, reverse: true })).toEqual({
    index,
    entries: [{ key: "n", value: -2, modifiedIndex: index }],
    next: "n",
    more: true,
  });
  await front.call("keys/delete", { key: "n" });
  expect(await front.call("keys/get", { key: "n", consistency: "lease" })).toEqual({ index });
});

test("keys with any characters and all kinds of values arrive unchanged in both directions", async () => {
  const { front, client } = await start();
  const keys = ["a//b/", "../..", "%2F%", "a\0b", "🦊/é", " ?#"];
  const bytes = new Uint8Array([0, 255, 254]);
  const pairs = [
    ["", { value: "" }],
    ["text \0 🦊", { value: "text \0 🦊" }],
    [2 ** 60, { value: 2 ** 60 }],
    [-0.12345678901234566, { value: -0.12345678901234566 }],
    [bytes, { bytes: "AP/+" }],
    [new Uint8Array(), { bytes: "" }],
    [false, { value: false }],
    [null, { value: null }],
    [new Date(-1), { value: { $date: "1969-12-31T23:59:59.999Z", $bytes: null } }],
    [{ $date: "1970-01-01T00:00:00.000Z" }, { value: { $date: "1970-01-01T00:00:00.000Z" } }],
    [
      { list: [bytes, "12345678901234567891"], $bytes: 1, bytes: "x" },
      { value: { list: [{ $bytes: "AP/+" }, "12345678901234567891"], $$bytes: 1, bytes: "x" } },
    ],
  ] as const;

  for (const key of keys) {
    for (const [value, json] of pairs) {
      await front.call("keys/put", { key, ...json });
      expect((await client.get(key)).value).toEqual(value);
      await client.put(`${key}!`, value);
      const read = await front.call("keys/get", { key: `${key}!` });
      expect(read).toEqual({ ...json, index, modifiedIndex: index });
    }
  }
});

test.each(
  [
    ["keys/put", '{"key":"a","value":1,"ttlMS":5}', "ttlMS is not a field: there are key, value,"],
    ["keys/put", '{"key":"a","value":1,"ttlMs":null}', "ttlMs must be a whole number"],
    ["keys/put", '{"key":"a"}', "value is missing"],
    ["keys/put", '{"key":"a","value":1,"bytes":""}', "value excludes bytes"],
    ["keys/put", '{"key":"a","bytes":"not base64!"}', "bytes must be base64"],
    ["keys/put", '{"key":"a","value":[{"$bytes":"AA==","more":1}]}', "must have no other field"],
    ["keys/put", '{"key":"a","value":{"id":-12345678901234567891}}', "would be rounded"],
    ["keys/put", '{"key":"a","value":1,"lease":7}', "lease must be a lease of leases/grant"],
    ["keys/put", `{"key":"a","value":${"[".repeat(9999)}${"]".repeat(9999)}}`, "too many nested"],
    ["keys/delete", '{"key":"a","bytes":""}', "bytes is not a field"],
    ["transaction", '{"then":[{"type":"put","key":"a","value":1,"ttl":5}]}', "then[0].ttl is not"],
    ["jobs/enqueue", '{"queue":"q","data":1,"backoff":{"base":1}}', "backoff.base is not a field"],
    ["jobs/enqueue", '{"queue":"q","data":1,"at":"2030-01-01T12:00:00"}', "at must be a date"],
    ["jobs/enqueue", '{"queue":"q","data":1,"at":"2030-02-30T12:00:00Z"}', "at must be a date"],
    ["watch/next", "{}", "either a key or a prefix"],
  ].map(([name = "", body, problem = ""]) => ({ name, body, problem })),
)("$name refuses a request with 400 and says: $problem", async ({ name, body, problem }) => {
  const members = await Members.start();
  const front = await members.front();

  const answer = await front.send("POST", `/v1/${name}`, body);

  expect(answer.status).toBe(400);
  expect(answer.body).toEqual({
    code: "RAFT_INVALID_COMMAND",
    outcome: "rejected",
    message: expect.stringContaining(problem) as string,
  });
});

test("a transaction writes keys and adds jobs together, and reports a conflict or an abort", async () => {
  const { front, client } = await start();
  await client.topic("orders").subscribe("audit");
  const transaction = {
    when: [{ key: "a", expected: { type: "absent" } }],
    then: [
      { type: "put", key: "a", bytes: "AQ==" },
      { type: "increment", key: "n" },
      { type: "enqueue", queue: "mail", data: { order: 7 }, id: "j" },
      { type: "publish", topic: "orders", data: 7 },
    ],
    else: [{ type: "get", key: "n" }],
  };

  expect(await front.call("transaction", transaction)).toMatchObject({ status: "committed" });
  expect(await front.call("transaction", transaction)).toEqual({
    index,
    status: "conflict",
    failedAt: 0,
    current: { bytes: "AQ==", modifiedIndex: index },
    results: [{ status: "ok", previous: { value: 1, modifiedIndex: index } }],
  });
  const aborted = await front.call("transaction", { then: [{ type: "increment", key: "a" }] });
  expect(aborted).toMatchObject({ status: "aborted", cause: { status: "wrong-type" } });
  await front.call("topics/publish", { topic: "orders", data: 8 });
  expect(await front.call("queues/status", { queue: "audit" })).toMatchObject({ waiting: 2 });
  expect((await client.queue("mail").get("j"))?.data).toEqual({ order: 7 });
});

test("a watch continues at another server with the position of its last event", async () => {
  const { members, front, client } = await start();
  await client.put("c/a", 1);
  const state = await front.call("watch/next", { prefix: "c/" });
  expect(state).toMatchObject({ type: "state", changes: [{ type: "put", key: "c/a", value: 1 }] });

  const next = (await members.front()).call("watch/next", { prefix: "c/", after: state["after"] });
  const deletion = await client.delete("c/a");

  expect((await next)["type"]).toBe("changes");
  expect((await next)["changes"]).toEqual([{ type: "delete", key: "c/a", index: deletion.index }]);
});

test("a watch misses no change at a server whose member is behind its position", async () => {
  const { members, front, client } = await start();
  const { id, leader = "" } = members.nodes
    .map((node) => node.status())
    .find(({ role }) => role === "follower") as NodeStatus;
  const behind = await members.front({}, { endpoints: [`${id}:1`] });
  await behind.call("watch/next", { prefix: "c/" });
  members.network.cut(leader, id);
  await client.put("c/a", 1);
  const { after } = await front.call("watch/next", { prefix: "c/" });
  await client.delete("c/a");

  const next = behind.call("watch/next", { prefix: "c/", after });
  await behind.untilPolls(1);
  const asked = members.clock.now();
  await vi.waitUntil(() => members.clock.now() > asked + 50, LONG_TIMEOUT);
  members.network.healAll();

  expect(await next).toMatchObject({ type: "changes", changes: [{ type: "delete", key: "c/a" }] });
});

test("a lock is requested, awaited and released through different servers, in turn with a Client", async () => {
  const { members, front, client } = await start();
  const other = await members.front();
  const { lease } = await front.call("leases/grant", { holder: "backup.sh" });
  const held = await client.lock("l").acquire();
  const { token } = held;
  const request = { name: "l", lease, request: 2 };

  const attempt = { name: "l", lease, request: 1, wait: false };
  expect(await other.call("locks/acquire", attempt)).toEqual({ status: "taken" });
  const waiting = other.call("locks/acquire", request);
  await vi.waitFor(async () => expect(await client.listLocks()).toHaveLength(2), LONG_TIMEOUT);
  await held.release();

  expect((await waiting).token).toBeGreaterThan(token);
  expect(await client.listLocks()).toMatchObject([{ host: "backup.sh", process: 0 }]);
  await front.call("locks/release", request);
  expect(await client.listLocks()).toEqual([]);
  for (const used of [attempt, request]) {
    const { status, body } = await front.post("locks/acquire", used);
    expect([status, body["message"]]).toEqual([410, expect.stringContaining("the next number")]);
  }
});

test("a semaphore has as many holders as permits", async () => {
  const { front } = await start();
  const semaphore = { name: "s", lease: await front.grant(), permits: 2, wait: false };

  const statuses = [];
  for (const request of [1, 2, 3])
    statuses.push((await front.call("locks/acquire", { ...semaphore, request }))["status"]);

  expect(statuses).toEqual(["granted", "granted", "taken"]);
});

test("a worker gets the jobs of a Client with JSON data, and ends each one in its own way", async () => {
  const { front, client } = await start();
  const queue = client.queue("q");
  await queue.configure({ attemptTimeoutMs: 60_000 });
  const ids = ["done", "failed", "dead", "returned"];
  for (const id of ids) await queue.enqueue({ id, raw: new Uint8Array([1]) }, { id });
  const worker = { lease: await front.grant(), request: 1 };

  await front.call("workers/start", { ...worker, queue: "q", concurrency: 4 });
  const { jobs, after } = await front.call("workers/jobs", worker);
  expect(after).toBe(4);
  expect(jobs).toEqual(
    ids.map((id, at) => ({
      claim: at + 1,
      id,
      data: { id, raw: { $bytes: "AQ==" } },
      attempt: 1,
      maxAttempts: 5,
      attemptTimeoutMs: 60_000,
      idempotencyKey: expect.stringMatching(/^[\da-f-]{36}$/) as string,
    })),
  );
  const result = front.call("jobs/result", { queue: "q", id: "done" });
  await front.call("workers/start", { ...worker, queue: "q", concurrency: 0 });
  const ends = [
    { type: "done", claim: 1, operations: [{ type: "increment", key: "n" }], result: [7] },
    { type: "failed", claim: 2, reason: "long ".repeat(1000) },
    { type: "dead", claim: 3, reason: "hopeless" },
    { type: "returned", claim: 4 },
  ];
  const finished = await front.call("workers/finish", { ...worker, ends });
  await front.call("workers/leave", worker);

  expect(finished["ends"]).toEqual(ids.map(() => ({ status: "ok" })));
  expect(await result).toEqual({ status: "done", result: [7] });
  expect((await client.get("n")).value).toBe(1);
  expect(await queue.get("failed")).toMatchObject({ attempts: 1, error: "long ".repeat(200) });
  expect(await queue.get("returned")).toMatchObject({ attempts: 0, state: "waiting" });
  expect(await front.call("jobs/result", { queue: "q", id: "dead" })).toEqual({
    status: "failed",
    message: expect.stringContaining("hopeless") as string,
  });
  expect((await front.call("jobs/result", { queue: "q", id: "x" }))["status"]).toBe("not-found");
  expect((await front.post("workers/jobs", worker)).status).toBe(410);
});

test("a server whose client is at a follower delivers jobs, although it gets no write", async () => {
  const { members, front, client } = await start();
  const follower = members.nodes.find((node) => node.status().role === "follower");
  const other = await members.front({}, { endpoints: [`${follower?.id}:1`] });
  const worker = { lease: await front.grant(), request: 1 };
  await front.call("workers/start", { ...worker, queue: "q" });

  await client.queue("q").enqueue(1, { id: "j" });

  expect((await other.call("workers/jobs", worker))["jobs"]).toMatchObject([{ id: "j" }]);
});

test("the job of a worker whose lease has ended names the holder of the lease", async () => {
  const { front, client } = await start();
  const { lease } = await front.call("leases/grant", { holder: "mailer-7" });
  await client.queue("q").enqueue(1, { id: "j", maxAttempts: 1 });
  await front.call("workers/start", { lease, request: 1, queue: "q" });

  await front.call("leases/release", { lease });

  const job = await client.queue("q").get("j");
  expect(job?.error).toMatch(/^the process mailer-7 that ran the job has died/);
});

test("a job whose data is not JSON fails with a reason, and the worker gets the others", async () => {
  const { members, front, client } = await start();
  const link = members.network.clientLink("odd");
  const options = { endpoints: ["n1:1"], link, clock: members.clock, stateMachine: STORE_NAME };
  const odd = RaftClient.connect(options);
  onTestFinished(() => odd.close());
  await odd.propose(encodeCommand({ type: "enqueue", queue: "q", id: "odd", data: "{oops" }));
  await client.queue("q").enqueue(1, { id: "good" });
  const worker = { lease: await front.grant(), request: 1 };
  await front.call("workers/start", { ...worker, queue: "q", concurrency: 2 });

  const answer = await front.call("workers/jobs", worker);

  expect(answer).toMatchObject({ jobs: [{ id: "good" }], after: 2 });
  expect((await client.queue("q").get("odd"))?.error).toMatch(/^the data of the job is not plain/);
});

test("a job has the options of its request, and its dates are texts", async () => {
  const { front } = await start();
  const job = {
    queue: "q",
    id: "j",
    data: null,
    priority: "high",
    at: "2100-01-01T01:00:00+01:00",
  };

  expect(await front.call("jobs/enqueue", job)).toEqual({ id: "j", index, status: "added" });

  expect((await front.call("jobs/get", { queue: "q", id: "j" }))["job"]).toMatchObject({
    state: "delayed",
    data: null,
    priority: "high",
    dueAt: "2100-01-01T00:00:00.000Z",
  });
  expect(await front.call("jobs/get", { queue: "q", id: "none" })).toEqual({});
});

test("a workflow shows its steps, and gets a repeated signal once", async () => {
  const { front, client } = await start();
  const [queue, job] = [client.queue("q"), { queue: "q", id: "j" }];
  const signal = { ...job, name: "paid", data: { $bytes: "AQ==" }, signalId: "event-1" };
  void queue.work(
    workflow(async (_, flow) => [await flow.receive("paid"), await flow.receive("paid")]),
  );
  await queue.enqueue(null, { id: "j" });

  expect(await front.call("jobs/send", signal)).toEqual({ status: "ok" });
  expect(await front.call("jobs/send", signal)).toEqual({ status: "ok" });

  await expect
    .poll(() => front.call("jobs/get", job), LONG_TIMEOUT)
    .toMatchObject({
      job: {
        waitingFor: [{ kind: "receive", name: "paid" }],
        steps: [
          { kind: "receive", name: "paid", state: "done", failures: 0, result: signal.data },
          { kind: "receive", name: "paid#2", state: "waiting", failures: 0 },
        ],
      },
    });
  expect((await front.post("jobs/send", { ...signal, name: "paid#2" })).status).toBe(400);
  expect((await front.post("jobs/send", { ...signal, data: "x".repeat(16_384) })).status).toBe(413);
  await front.call("jobs/send", { ...job, name: "paid", data: null });
  expect(await queue.result("j")).toEqual([Uint8Array.of(1), null]);
  const { steps = [] } = (await queue.get("j")) ?? {};
  const ends = steps.map(({ endedAt }) => ({ state: "done", endedAt: endedAt?.toJSON() }));
  expect(await front.call("jobs/get", job)).toMatchObject({
    job: { state: "done", steps: [ends[0], ends[1]] },
  });
  expect(await front.call("jobs/send", signal)).toEqual({ status: "not-found" });
});

test("a module runs commands and queries, a query writes nothing, and an error has the status 422", async () => {
  const { members, front, client } = await start();
  const reserve = { module: "seats", name: "reserve", arguments: ["A1", "ann"] };

  expect(await front.call("modules/call", reserve)).toEqual({ index, value: "ann" });

  expect(await client.use(seats).owner("A1")).toBe("ann");
  const query = { module: "seats", name: "owner", arguments: ["A1"] };
  const entries = await members.entriesOf(async () =>
    expect(await front.call("modules/call", query)).toEqual({ index, value: "ann" }),
  );
  expect(entries).toBe(0);
  expect(await front.post("modules/call", reserve)).toMatchObject({
    status: 422,
    body: {
      code: "TAKEN",
      outcome: "rejected",
      message: "taken",
      fields: { owner: "ann", cause: { $error: true, name: "RangeError", message: "full" } },
    },
  });
  expect(await front.post("modules/call", { module: "none", name: "x" })).toMatchObject({
    status: 422,
    body: { message: expect.stringContaining("no instance has the command none.x") as string },
  });
});

test("a date can have any offset, and an invalid one is refused", async () => {
  const { front, client } = await start();
  const put = ($date: unknown) =>
    front.post("keys/put", { key: "k", value: [{ $date, $bytes: null }] });

  await put("2030-01-31T13:00:00.000123+01:00");

  for (const invalid of ["2030-02-30T00:00:00Z", "2030-01-31T12:00:00", 5])
    expect(await put(invalid)).toMatchObject({ status: 400 });
  expect((await client.get("k")).value).toEqual([new Date("2030-01-31T12:00Z")]);
});

test("a caller cannot use the lease of another client, although the client of the server is an operator", async () => {
  const { front, client } = await start();
  await client.lock("l").acquire();
  const locks = await client.listLocks();
  const lease = (await front.grant()).replace(/\d+$/, String(locks[0]?.lease));
  const request = { lease, request: locks[0]?.request };
  const put = { key: "k", value: 1, lease };

  for (const [name, body] of Object.entries({
    "keys/put": put,
    "keys/compare-and-set": { ...put, expected: { type: "absent" } },
    transaction: { then: [], else: [{ type: "put", ...put }] },
    "leases/renew": { lease },
    "locks/acquire": { ...request, name: "other" },
    "locks/release": { ...request, name: "l" },
    "workers/start": { ...request, queue: "q" },
    "workers/finish": { ...request, ends: [{ type: "returned", claim: 1 }] },
    "workers/leave": request,
    "leases/release": { lease },
  })) {
    expect(await front.post(name, body), name).toMatchObject({
      status: 403,
      body: { code: "RAFT_FORBIDDEN", outcome: "rejected" },
    });
  }

  expect(await client.listLocks()).toMatchObject([{ name: "l", token: locks[0]?.token }]);
});

test("a duplicate in a unique index gets 409, whichever call writes it", async () => {
  const { front } = await start();
  const put = { key: "seats/users/bob", value: { email: "x" } };
  await front.call("keys/put", { ...put, key: "seats/users/ann" });

  const answers = [
    await front.post("keys/put", put),
    await front.post("transaction", { then: [{ type: "put", ...put }] }),
    await front.post("modules/call", {
      module: "seats",
      name: "signUp",
      arguments: ["bob", "x"],
    }),
  ];

  const body = { outcome: "rejected", message: expect.stringContaining("unique index byEmail") };
  expect(answers).toMatchObject(answers.map(() => ({ status: 409, body })));
});

test("a repeated job exists, other data gets 409, and replace returns the id of the job that it has changed", async () => {
  const { front } = await start();
  const job = { queue: "q", id: "j", data: { a: 1, b: 2 } };
  const change = { queue: "q", data: 1, key: "k", replace: true };
  await front.call("jobs/enqueue", job);
  const { id } = await front.call("jobs/enqueue", change);

  const repeated = await front.call("jobs/enqueue", { ...job, data: { b: 2, a: 1 } });
  const other = await front.send("POST", "/v1/jobs/enqueue", JSON.stringify({ ...job, data: 1 }));

  expect(repeated).toMatchObject({ status: "exists", state: "waiting" });
  expect(other).toMatchObject({ status: 409, body: { code: "RAFT_ID_IN_USE" } });
  expect(await front.call("jobs/enqueue", change)).toMatchObject({ id, status: "replaced" });
});

test("a worker does not get a job that has started as a workflow", async () => {
  const { front, client } = await start();
  const [queue, stopping] = [client.queue("q"), new AbortController()];
  const order = workflow(async (_, flow) => {
    await flow.step("charge", () => stopping.abort());
    return flow.receive("go");
  });
  await queue.enqueue(null, { id: "a" });
  await queue.work(order, { signal: stopping.signal });
  await queue.send("a", "go", 7);
  const worker = { lease: await front.grant(), request: 1 };

  await front.call("workers/start", { ...worker, queue: "q" });

  expect(await front.call("workers/jobs", worker)).toEqual({ jobs: [], after: 1 });
  expect(await queue.get("a")).toMatchObject({ state: "parked" });
  void queue.work(order);
  expect(await queue.result("a")).toBe(7);
});
