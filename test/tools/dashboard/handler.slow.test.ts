/** Tests of `dashboardHandler` without a browser: how it is mounted, whom it refuses, and what it answers. */

import { once } from "node:events";
import { createServer, request } from "node:http";
import type { IncomingMessage, OutgoingHttpHeaders, RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import express from "express";
import { fastify } from "fastify";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { connect, defineModule, table, workflow, type Client } from "../../../src/index.ts";
import { TcpClientLink } from "../../../src/raft/client/index.ts";
import { RaftError, rejection } from "../../../src/raft/errors.ts";
import { memoryStorage, RaftNode, TcpTransport } from "../../../src/raft/index.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { partsOf } from "../../../src/store/client/client.ts";
import { kvStore } from "../../../src/store/member/index.ts";
import { dashboardHandler, type DashboardOptions } from "../../../src/tools/admin/index.ts";
import type { Answers, Change, Outcome } from "../../../src/tools/dashboard/api.ts";
import { fillPage } from "../../../src/tools/dashboard/reading.ts";
import { freePorts } from "../cli/support.ts";

const desk = defineModule("desk", {
  tables: {
    tickets: table<{ tenant: string; at: Date | number }>()
      .index("byTenant", "tenant", "at")
      .count("total"),
  },
});

let node: Pick<RaftNode, "waitForLeader" | typeof Symbol.asyncDispose>;
let address: string;
let db: Client;

beforeAll(async () => {
  address = `127.0.0.1:${await freePorts()}`;
  const member = { id: "n1", members: [{ id: "n1", address }], storage: memoryStorage() };
  const transport = new TcpTransport();
  node = await RaftNode.start({
    ...member,
    transport,
    logger: silentLogger,
    ...kvStore({ modules: [desk] }),
  });
  await node.waitForLeader();
  db = connect({ endpoints: [address], logger: silentLogger });
});

afterAll(async () => {
  await db.close();
  await node[Symbol.asyncDispose]();
});

async function listen(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Unlike `fetch`, this can set all headers. With a body, it sends a POST like the page. */
async function send(url: string, body?: string, headers: OutgoingHttpHeaders = {}) {
  const post = { method: "POST", headers: { "content-type": "text/plain", ...headers } };
  const sent = request(url, body === undefined ? { headers } : post).end(body);
  const [answer] = (await once(sent, "response")) as [IncomingMessage];
  return { status: answer.statusCode, text: await text(answer) };
}

type Fields = Readonly<Record<string, string | undefined>>;

async function mounted(options: DashboardOptions = { allowChanges: true }, client = db) {
  const url = await listen(dashboardHandler(client, options));
  const ask = async <Name extends keyof Answers>(name: Name, fields: Fields = {}) => {
    const query = new URLSearchParams(JSON.parse(JSON.stringify({ ask: name, ...fields })));
    return JSON.parse((await send(`${url}/?${query.toString()}`)).text) as Answers[Name];
  };
  const change = async (name: Change, fields: Fields) => {
    const answer = await send(`${url}/?do=${name}`, JSON.stringify(fields));
    return `${answer.status} ${(JSON.parse(answer.text) as Outcome).text}`;
  };
  /** Returns the id, the key or the name of each item on each page. */
  const pages = async (name: "jobs" | "rows" | "queues" | "schedules", fields: Fields) => {
    const all: string[][] = [];
    let after: string | undefined;
    do {
      const { items, next } = await ask(name, { ...fields, after });
      all.push(
        items.map((item) => ("id" in item ? item.id : "key" in item ? item.key : item.name)),
      );
      after = next;
    } while (after !== undefined);
    return all;
  };
  return { url, ask, change, pages };
}

const numbered = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, at) => `${prefix}${String(at).padStart(4, "0")}`);

const putAll = (keys: readonly string[]) =>
  db.transaction({ then: keys.map((key) => ({ type: "put", key, value: 1 })) });

async function addDeadLetters(name: string, ids: readonly string[]): Promise<void> {
  const [queue, stop] = [db.queue(name), new AbortController()];
  await queue.configure({ maxAttempts: 1 });
  await queue.enqueueMany(ids.map((id) => ({ id, data: {} })));
  const options = { signal: stop.signal, concurrency: 100 };
  const working = queue.work(() => Promise.reject(new RangeError("no such mailbox")), options);
  await expect.poll(() => queue.status()).toMatchObject({ dead: ids.length });
  stop.abort();
  await working;
}

const PATH = "/admin/quorate";
const writable = () => dashboardHandler(db, { allowChanges: true });

test.each<[string, () => Promise<string>]>([
  ["node:http", () => listen(writable())],
  ["Express", () => listen(express().use(express.json()).use(PATH, writable()))],
  ...(["json", "text", "raw"] as const).map((type): [string, () => Promise<string>] => [
    `Express after a ${type} parser for all types`,
    () => listen(express().use(express[type]({ type: "*/*" }), express().use(PATH, writable()))),
  ]),
  [
    "Fastify",
    async () => {
      const [app, page] = [fastify(), writable()];
      await app.register(
        async (admin) => {
          admin.all("/", ({ raw, body }, reply) => page(raw, reply.hijack().raw, body));
        },
        { prefix: PATH },
      );
      onTestFinished(() => app.close());
      return await app.listen({ port: 0, host: "127.0.0.1" });
    },
  ],
])("the page works in %s, with and without a slash after its path", async (name, start) => {
  const origin = await start();

  for (const url of [origin + PATH, `${origin + PATH}/`]) {
    const [, style = ""] = /rel="stylesheet" href="(.*?)"/.exec((await send(url)).text) ?? [];
    expect((await send(new URL(style, url).href)).text).toContain(":root");
    const key = `mounted ${name} ${url.length}`;
    await send(`${url}?do=save-key`, JSON.stringify({ key, json: '"ü"' }));
    expect((await db.get(key)).value).toBe("ü");
  }
});

test("a change says what to do if the service has read the body and has not passed it on", async () => {
  const page = writable();
  const url = await listen((given, response) => void text(given).then(() => page(given, response)));

  expect((await send(`${url}/?do=pause`, "{}")).text).toMatch("pass it to the handler");
});

test("the page is read-only by default, and refuses the requests of views that it does not have", async () => {
  const [readOnly, jobsOnly] = [
    await mounted({}),
    await mounted({ allowChanges: true, views: ["queues"] }),
  ];
  const key = { key: "refused", json: "1" };

  expect(await readOnly.change("save-key", key)).toBe("403 This page is read-only.");
  expect(await jobsOnly.change("save-key", key)).toMatch(/^404/);
  expect((await db.get("refused")).value).toBeUndefined();
  for (const name of ["rows", "key&key=a", "tables", "state", "schedules", "constructor"])
    expect((await send(`${jobsOnly.url}/?ask=${name}`)).status).toBe(404);
  expect((await send(`${jobsOnly.url}/?ask=queues`)).status).toBe(200);
});

test.each([{ allowChanges: "false" }, { views: [] }, { views: ["keys"] }, { origin: "http://a/" }])(
  "the options %j are refused",
  (options) => {
    expect(() => dashboardHandler(db, options as DashboardOptions)).toThrow(
      expect.objectContaining({ code: "RAFT_INVALID_OPTION" }),
    );
  },
);

test.each([
  [200, { "sec-fetch-site": "same-origin", origin: "https://shop.example", host: "10.0.0.1" }],
  [200, { origin: "http://shop.example:81", host: "shop.example:81" }],
  [200, { origin: "http://admin.internal", host: "10.0.0.1" }],
  [403, { "sec-fetch-site": "cross-site" }],
  [403, { "sec-fetch-site": "same-site", origin: "https://blog.shop.example" }],
  [403, { origin: "http://shop.example:82", host: "shop.example:81" }],
  [403, { origin: "http://other.example", "x-forwarded-host": "other.example" }],
  [403, { origin: "null" }],
])("questions and changes get the status %i with the headers %j", async (status, headers) => {
  const { url } = await mounted({ allowChanges: true, origin: "http://admin.internal" });
  await db.queue("guarded").configure({});
  await db.queue("guarded").resume();

  expect((await send(`${url}/?ask=queues`, undefined, headers)).status).toBe(status);
  expect((await send(`${url}/?do=pause`, '{"queue":"guarded"}', headers)).status).toBe(status);
  expect((await db.queue("guarded").status()).isPaused).toBe(status === 200);
  const { fetch } = dashboardHandler(db, { allowChanges: true, origin: "http://admin.internal" });
  const post = { method: "POST", body: '{"queue":"guarded"}', headers };
  expect((await fetch(new Request(`${url}/any/path?do=pause`, post))).status).toBe(status);
  // A link from another site opens the page.
  expect((await send(url, undefined, headers)).status).toBe(200);
});

test("invalid requests get the status 400 and a reason", async () => {
  const { url, change } = await mounted();

  expect(await change("pause", {})).toMatch(/^400 .*the field queue must be a text/);
  expect(await change("add-job", { queue: "q", data: "{" })).toMatch(/^400 This is not valid JSON/);
  for (const query of ["jobs&queue=q&state=odd", "jobs&queue=", `rows&prefix=${"k".repeat(2000)}`])
    expect((await send(`${url}/?ask=${query}`)).status).toBe(400);
  for (const body of ["null", "[", '{"queue":7}'])
    expect((await send(`${url}/?do=pause`, body)).status).toBe(400);
});

test("the handler refuses a request while 32 others are in progress, and recovers when their callers have gone", async () => {
  const page = writable();
  let arrived = 0;
  const url = await listen((given, response) => {
    page(given, response);
    arrived += 1;
  });
  const slow = Array.from({ length: 32 }, () => request(`${url}/?do=pause`, { method: "POST" }));
  for (const each of slow) each.on("error", () => undefined).write("{");
  await expect.poll(() => arrived).toBe(32);
  const status = async () => (await send(`${url}/?ask=queues`)).status;

  expect(await status()).toBe(429);
  for (const each of slow) each.destroy();

  await expect.poll(status).toBe(200);
});

test("the handler asks the members only when a page wants their state, and ends with its client", async () => {
  const link = new TcpClientLink();
  const connecting = vi.spyOn(link, "connect");
  const client = connect({ endpoints: [address], link });
  const { ask } = await mounted({}, client);
  expect(connecting).not.toHaveBeenCalled();

  expect((await ask("state")).members).toMatchObject([{ id: "n1", state: "leader" }]);
  await client.close();

  expect(await ask("state")).toEqual({ text: "RAFT_STOPPED: the client is closed" });
});

test("the pages of a queue have each job once, in all states, in one state and in a search", async () => {
  const { pages } = await mounted();
  const [dead, waiting] = [numbered("dead-", 120), numbered("waiting-", 1100)];
  await addDeadLetters("paged", dead);
  const queue = db.queue("paged");
  await queue.enqueueMany(waiting.map((id, at) => ({ id, data: { to: at % 7 ? "ann" : "Bob" } })));
  await queue.enqueue({}, { id: "z", delayMs: 3_600_000 });

  const all = await pages("jobs", { queue: "paged" });
  expect(all.flat().toSorted()).toEqual([...dead, ...waiting, "z"]);
  expect(all.map(({ length }) => length)).toEqual([...Array(24).fill(50), 21]);
  expect(await pages("jobs", { queue: "paged", state: "delayed" })).toEqual([["z"]]);
  const found = await pages("jobs", { queue: "paged", search: "bOB" });
  expect(found.flat()).toEqual(waiting.filter((_, at) => at % 7 === 0));
  expect(Math.max(...found.map(({ length }) => length))).toBe(50);
  expect((await pages("jobs", { queue: "paged", search: "mailbox" })).flat().toSorted()).toEqual(
    dead,
  );
  for (const state of [undefined, "running"])
    expect((await pages("jobs", { queue: "paged", state, search: "dead-0119" })).flat()).toEqual([
      "dead-0119",
    ]);
  // The exact job is on the first page of its list, or on the last one.
  await queue.enqueue({}, { id: "Bob" });
  await queue.enqueue({}, { id: "mailbox" });
  await queue.cancel("mailbox");
  for (const [search, others] of Object.entries({ Bob: found.flat(), mailbox: dead })) {
    const [exact, ...rest] = (await pages("jobs", { queue: "paged", search })).flat();
    expect([exact, ...rest.toSorted()]).toEqual([search, ...others]);
  }
});

test("a search for an id that was used again also finds its earlier job", async () => {
  const { ask } = await mounted();
  const queue = db.queue("reused");
  await queue.enqueue({}, { id: "a" });
  await queue.cancel("a");
  await queue.enqueue({}, { id: "a" });
  const states = async () =>
    (await ask("jobs", { queue: "reused", search: "a" })).items.map(({ state }) => state);

  expect(await states()).toEqual(["waiting", "cancelled"]);
  await queue.cancel("a");
  expect(await states()).toEqual(["cancelled", "cancelled"]);
});

test("a search through an endless list stops, and the next page continues it", async () => {
  let reads = 0;
  const read = (after = "0") => Promise.resolve({ items: [(reads += 1)], next: `${+after + 1}` });

  expect(await fillPage(undefined, read, () => false)).toEqual({ items: [], next: String(reads) });
  expect(reads).toBeLessThanOrEqual(201);
});

test("a job shows its stack and its attempts, and dead letters can be retried and deleted", async () => {
  const { ask, change } = await mounted();
  await addDeadLetters("failing", ["a", "b", "c"]);
  await addDeadLetters("hopeless", ["a", "b"]);
  const queue = "failing";

  expect((await ask("job", { queue, id: "a" })).job).toMatchObject({
    attempts: 1,
    stack: expect.stringContaining("handler.slow.test.ts"),
    failures: [{ error: expect.stringContaining("no such mailbox") }],
  });
  expect(await change("retry-job", { queue, id: "a", state: "dead" })).toMatch(/^200/);
  // Another user still sees the dead letter.
  expect(await change("delete-job", { queue, id: "a", state: "dead" })).toMatch(/^409 Nothing/);
  expect(await change("retry-dead", { queue })).toBe("200 2 dead letters will run again.");
  expect(await change("delete-dead", { queue: "hopeless" })).toBe("200 Deleted 2 dead letters.");
  expect(await db.queue(queue).status()).toMatchObject({ waiting: 3, dead: 0 });
  expect(await db.queue("hopeless").status()).toMatchObject({ waiting: 0, dead: 0 });
});

test("a change of all dead letters whose later part is rejected does not say that nothing has happened", async () => {
  await using client = connect(address);
  const { change } = await mounted({ allowChanges: true }, client);
  const first = {
    index: 1,
    result: { status: "redriven", count: 1000, replaced: [], after: 1000, until: 2000 },
  };
  vi.spyOn(partsOf(client).leases.calls, "call")
    .mockResolvedValueOnce(first)
    .mockRejectedValueOnce(rejection("RAFT_OVERLOADED", "too many calls"));

  expect(await change("retry-dead", { queue: "q" })).toMatch(
    /^503 The change may have been applied/,
  );
});

test.each([
  ["rejected", "503 Nothing was changed. The cluster does not answer."],
  [
    "unknown",
    "503 The change may have been applied, or a part of it. The cluster does not answer.",
  ],
] as const)("a change with the outcome %s says what has happened", async (outcome, expected) => {
  await using client = connect(address);
  const { change } = await mounted({ allowChanges: true }, client);
  const error = new RaftError("RAFT_TIMEOUT", "late", { outcome });
  vi.spyOn(partsOf(client).leases.calls, "call").mockRejectedValue(error);

  expect(await change("add-job", { queue: "q", data: "1" })).toBe(
    `${expected} It may have lost its majority, or be overloaded: "quorate status" shows each member.`,
  );
});

test("a schedule shows its next run, and runs now with its data", async () => {
  const { ask, change, pages } = await mounted();
  const [names, data] = [numbered("report-", 60), { since: new Date(0) }];
  await Promise.all(
    names.map((name) =>
      db.schedule(name, { cron: "0 7 29 2 *", queue: "reports", data: { ...data, name } }),
    ),
  );
  const nextOf = async () => (await ask("schedules", { search: "0059" })).items[0]?.next;
  await expect.poll(nextOf).toBeGreaterThan(Date.now());
  const next = await nextOf();

  expect(await change("run-schedule", { name: "report-0059" })).toMatch(/^200 Added/);

  expect((await db.queue("reports").list()).jobs).toMatchObject([
    { data: { ...data, name: "report-0059" } },
  ]);
  expect(await nextOf()).toBe(next);
  expect(await change("run-schedule", { name: "report" })).toMatch(/^409 .*does not exist/);
  expect(await pages("schedules", {})).toEqual([names.slice(0, 50), names.slice(50)]);
});

test("the list of tables has modules and plain tables, also behind many other keys", async () => {
  const { ask } = await mounted();
  await putAll(numbered("sess:", 1000));
  await putAll([...numbered("shop/carts/", 500), "shop/orders/1/a", "shop/stock/1", "site/title"]);
  await putAll(numbered("users/", 100).map((user) => `${user}/address`));

  const { groups, isPartial } = await ask("tables");

  expect(groups.filter(({ name }) => name >= "s")).toEqual([
    { name: "shop", tables: ["carts", "orders", "stock"] },
    { name: "site", tables: [] },
    { name: "users", tables: [] },
  ]);
  expect(isPartial).toBe(true);
});

test("the list of tables skips a family of keys whose values fill a read early", async () => {
  const { ask } = await mounted();
  const [keys, value] = [numbered("cache:", 1000), "x".repeat(3000)];
  for (let at = 0; at < keys.length; at += 250)
    await db.transaction({
      then: keys.slice(at, at + 250).map((key) => ({ type: "put", key, value })),
    });
  const reading = vi.spyOn(db, "range");
  onTestFinished(() => reading.mockRestore());

  await ask("tables");

  expect(reading.mock.calls.filter(([range]) => range?.start?.startsWith("cache:0"))).toHaveLength(
    2,
  );
});

test("rows have a column for each field, and only the beginnings of large values", async () => {
  const { ask, pages } = await mounted();
  await db.put("odd/a", { at: new Date(0), file: new Uint8Array(500_000), tags: ["x", { y: 1 }] });
  await db.put("odd/b", JSON.parse('{"__proto__":1,"tags":null}'));
  await db.put("odd/c", "x".repeat(2 ** 20));
  const keys = ["paged/", ...numbered("paged/", 59)];
  await putAll(keys);

  const { columns, items } = await ask("rows", { prefix: "odd/" });

  expect(columns).toEqual(["tags", "at", "file", "__proto__"]);
  expect(items.map(({ cells, value }) => value?.text ?? cells.map((cell) => cell?.text))).toEqual([
    ['["x", {y: 1}]', "1970-01-01T00:00:00.000Z", "500,000 bytes", undefined],
    ["null", undefined, undefined, "1"],
    `${"x".repeat(160)}…`,
  ]);
  expect(await pages("rows", { prefix: "paged/" })).toEqual([keys.slice(0, 50), keys.slice(50)]);
  expect((await pages("rows", { prefix: "paged/", order: "descending" })).flat()).toEqual(
    keys.toReversed(),
  );
});

test("an index lists rows in its order, and a search names the values of its first fields", async () => {
  const { ask, pages } = await mounted();
  const tickets = db.table(desk, "tickets");
  const keys = numbered("", 60);
  await Promise.all(keys.map((key, at) => tickets.put(key, { tenant: "acme", at: -at })));
  await tickets.put("odd", { tenant: 'a, "b"', at: new Date(0) });
  await tickets.put("digits", { tenant: "7", at: 7 });
  const found = async (equal: string, order?: string) => {
    const all = await pages("rows", { prefix: "desk/tickets/", index: "byTenant", equal, order });
    return all.flat().map((key) => key.slice("desk/tickets/".length));
  };

  expect(await found("acme")).toEqual(keys.toReversed());
  expect(await found(" acme, ", "descending")).toEqual(keys);
  expect(await found("acme, -3")).toEqual(["0003"]);
  expect(await found('"a, \\"b\\"", 1970-01-01T00:00:00.000Z')).toEqual(["odd"]);
  expect([await found('"7", 7'), await found("7")]).toEqual([["digits"], []]);
  expect(await ask("rows", { prefix: "desk/tickets/", index: "total" })).toEqual({
    text: "RAFT_INVALID_COMMAND: the table has no index total that is ready",
  });
  expect((await ask("indexes")).indexes).toMatchObject([
    { table: "desk/tickets/", name: "byTenant", listsRows: true },
    { name: "total", listsRows: false },
  ]);
});

test("saving a key keeps its lifetime, and never overwrites a write that the user has not seen", async () => {
  const { ask, change } = await mounted();
  await db.put("edited", 1, { ttlMs: 3_600_000 });
  const seen = { key: "edited", index: String((await ask("key", { key: "edited" })).found?.index) };

  expect(await change("save-key", { ...seen, json: "2" })).toMatch(/^200/);
  expect(await change("save-key", { ...seen, json: "3" })).toMatch(/^409/);
  expect(await change("save-key", { key: "edited", json: "4" })).toMatch(/^409/);
  expect(await change("delete-key", seen)).toMatch(/^409/);

  expect(await db.get("edited")).toMatchObject({ value: 2, expiresInMs: expect.any(Number) });
});

test("a long workflow shows its latest steps and an early wait, and gets a signal", async () => {
  const { ask, change } = await mounted();
  const [queue, fields] = [db.queue("flows"), { queue: "flows", id: "a" }];
  const names = numbered("s", 103);
  void queue.work(
    workflow(async (_, flow) => {
      const paid = flow.receive("paid");
      await Promise.all(names.map((name) => flow.step(name, () => "x".repeat(200))));
      return paid;
    }),
  );
  await queue.enqueue(null, { id: "a" });
  await expect.poll(() => queue.status()).toMatchObject({ delayed: 1 });
  const signal = { ...fields, name: "paid", data: '{"cents":3}' };

  expect((await ask("job", fields)).job).toMatchObject({
    steps: [
      { kind: "receive", name: "paid", state: "waiting" },
      ...names.slice(3).map((name) => ({ name, result: `${"x".repeat(160)}…` })),
    ],
    earlierSteps: 4,
    stepCount: 104,
  });
  expect((await ask("job", { ...fields, until: "2" })).job?.steps).toHaveLength(2);
  const listed = async (waitingFor: string) =>
    (await ask("jobs", { queue: "flows", waitingFor })).items;
  expect(await listed("paid")).toMatchObject([{ id: "a", waits: [{ name: "paid" }] }]);
  expect(await listed("s")).toEqual([]);
  for (const wrong of [{ name: "" }, { data: "{" }])
    expect(await change("send-signal", { ...signal, ...wrong })).toMatch(/^400 /);
  expect(await change("send-signal", signal)).toBe("200 The signal is sent.");
  expect(await queue.result("a")).toEqual({ cents: 3 });
  expect(await change("send-signal", signal)).toMatch(/^409 .*the job has ended/);
});

test("during the pause of a restored cluster, Resume is refused and keeps the pause of the queue", async () => {
  const { change } = await mounted();
  const pauseAll = (isPaused: boolean) =>
    partsOf(db).leases.calls.call({ type: "pause-jobs", isPaused }, undefined);
  await db.queue("held").enqueue(1);
  await db.queue("held").pause();
  await pauseAll(true);

  const outcome = await change("resume", { queue: "held" });

  await pauseAll(false);
  expect(outcome).toContain("resume --restored");
  expect(await db.queue("held").status()).toMatchObject({ isPaused: true });
  expect(await change("resume", { queue: "held" })).toMatch(/^200/);
});
