/** Tests of the types of values, tables and queues. `npm run check:types` fails if a line below `@ts-expect-error` compiles. */

import { assertType, expect, expectTypeOf, test } from "vitest";
import { defineModule, defineQueue, workflow, table as tableOf } from "../../../src/index.ts";
import { MemoryNetwork, memoryStorage, RaftNode } from "../../../src/raft/index.ts";
import { Client } from "../../../src/store/client/client.ts";
import { kvStore } from "../../../src/store/member/index.ts";
import type { PlainValue, Plain } from "../../../src/index.ts";
import { outcome, setUp } from "../support/client.ts";

interface Mail {
  readonly to: string;
  readonly copies?: readonly Mail[] | undefined;
  readonly attachment?: Uint8Array;
}

const mail = defineQueue<Mail>("mail");
const cron = "0 7 * * *";

const plain = <Data extends Plain<Data>>(data?: Data): Data | undefined => data;

/** Calls that are only compiled. */
type Calls = (client: Client) => unknown;

type Json = string | number | Json[] | { [field: string]: Json };
type Tree = { readonly at: Date; readonly children: readonly Tree[] };
declare const BRAND: unique symbol;

class Account {
  readonly #secret = 1;
  readonly id = this.#secret;
}

// oxlint-disable-next-line vitest/expect-expect -- The compiler checks this test.
test("a type compiles only if it comes back as it is", () => {
  plain<Mail[] | null>();
  plain<PlainValue>();
  plain<Json>();
  plain<Tree>();
  plain<Record<string, Date | undefined>>();
  plain<{
    a: unknown;
    b: ReturnType<typeof JSON.parse>;
    c: unknown[];
    name: string;
    message: string;
  }>();
  plain<{ id: string & { __brand: "id" }; readonly [BRAND]: () => void }>();
  // oxlint-disable-next-line no-unnecessary-type-assertion -- The test needs the type `boolean`.
  plain({ tuple: [1, "a"] as const, bytes: Uint8Array.of(1), flag: true as boolean });
  // @ts-expect-error A Buffer comes back as a Uint8Array.
  plain<Buffer | null>();
  // @ts-expect-error A Buffer, deep inside.
  plain<{ a: { b?: Buffer[] } }>();
  // @ts-expect-error A subclass of Date.
  plain<Date & { zone: string }>();
  // @ts-expect-error An array with further fields.
  plain<RegExpExecArray>();
  // @ts-expect-error Undefined in an array.
  plain<{ all: (string | undefined)[] }>();
  // @ts-expect-error Undefined in a tuple.
  plain<[string, undefined]>();
  // @ts-expect-error No value.
  plain<string | undefined>();
  // @ts-expect-error A Map.
  plain(new Map<string, string>());
  // @ts-expect-error A Set.
  plain<{ tags: ReadonlySet<string> }>();
  // @ts-expect-error An error.
  plain<{ error: Error }>();
  // @ts-expect-error A class with a private field.
  plain(new Account());
  // @ts-expect-error A class with methods.
  plain(new URL("https://example.com"));
  // @ts-expect-error Other numbers than bytes.
  plain(new Int16Array());
  // @ts-expect-error A function.
  plain(() => 1);
  // @ts-expect-error A bigint.
  plain({ a: 1n });
  // @ts-expect-error A promise that was not awaited.
  plain(Promise.resolve(1));
});

test("each place that declares a type checks it, and a write without a type accepts a Buffer", () => {
  const tables = { rows: tableOf<Mail>() };
  defineQueue<Tree, { at: Date } | undefined>("q");
  defineQueue<Tree, void>("q");
  defineModule("m", {
    tables,
    queries: { all: ({ rows }, ids: string[]) => ids.map((id) => rows.get(id) ?? null) },
  });
  defineModule("m", {
    tables,
    // @ts-expect-error A missing row would be undefined.
    queries: { all: ({ rows }, ids: string[]) => ids.map((id) => rows.get(id)) },
  });
  defineModule("m", {
    // @ts-expect-error The command would get a Uint8Array.
    commands: { hex: (_, id: string, bytes: Buffer) => id + bytes.toString("hex") },
  });
  // @ts-expect-error A Buffer.
  tableOf<Buffer>();
  // @ts-expect-error A Map in the data of jobs.
  defineQueue<{ due?: Map<string, Date> }>("late");
  // @ts-expect-error A Map in their results.
  defineQueue<Mail, Map<string, Date>>("late");
  assertType<Calls>((client) => [
    client.put("k", { at: new Date(), bytes: Buffer.of(1) }),
    client.table<Mail>("t").put("k", { to: "ann", attachment: Buffer.of(1) }),
    <Value extends Plain<Value>>(value: Value) => [
      client.put("k", value),
      client.table<Value>("t"),
    ],
    // @ts-expect-error A Map.
    client.put("k", { at: new Map() }),
    // @ts-expect-error No value.
    client.put("k", undefined),
    // @ts-expect-error A Buffer.
    client.table<{ at: Buffer }>("t"),
    // @ts-expect-error A Buffer.
    client.queue<{ at: Buffer }>("q"),
    // @ts-expect-error A Buffer as the result.
    client.queue<Mail, Buffer>("q"),
    // @ts-expect-error A Buffer.
    client.topic<{ at: Buffer }>("t"),
    // @ts-expect-error A Map.
    client.transaction((tx) => tx.enqueue("q", { at: new Map() })),
    // @ts-expect-error A Map.
    client.schedule("s", { cron, queue: "q", data: { at: new Map() } }),
  ]);
});

test("a handler returns the result that its queue declares, or chooses another end", () => {
  assertType<Calls>((client) => [
    client
      .queue<number, string>("q")
      .work(async (job) => (job.data > 0 ? "ok" : job.retryAfter(1))),
    client.queue<number, string>("q").work((job) => job.deadLetter("no")),
    client.queue<number, void>("q").work(async () => {}),
    // @ts-expect-error `result` would resolve with undefined.
    client.queue<number, string>("q").work(async () => {}),
    // @ts-expect-error `result` could resolve with undefined.
    client.queue<number, string>("q").work((job) => (job.data > 0 ? "ok" : undefined)),
  ]);
});

test("wrong data for a defined queue does not compile", () => {
  assertType<Calls>((client) => [
    // @ts-expect-error The wrong type.
    client.queue(mail).enqueue({ to: 7 }),
    // @ts-expect-error A misspelled field.
    client.queue(mail).work(({ data }) => data.too),
    // @ts-expect-error A misspelled field.
    client.queue(mail).work(workflow((data) => data.too)),
    // @ts-expect-error A missing field.
    client.transaction((tx) => tx.enqueue(mail, {})),
    // @ts-expect-error A misspelled optional field.
    client.transaction((tx) => tx.enqueue(mail, { to: "ann", copy: [] })),
    // @ts-expect-error The wrong type.
    client.queue("other").work((_, tx) => tx.enqueue(mail, { to: 7 })),
    // @ts-expect-error The wrong type.
    client.schedule("s", { cron, queue: mail, data: { to: 7 } }),
    // @ts-expect-error No data.
    client.schedule("s", { cron, queue: mail }),
    // @ts-expect-error The queue cannot process these messages.
    client.topic<{ order: number }>("orders").subscribe(mail),
    // @ts-expect-error The wrong type.
    client.transaction((tx) => tx.publish(client.topic<Mail>("news"), { to: 7 })),
    client.queue(mail).work(workflow((data) => data.to.length)),
  ]);
});

test("a table has its type in each call", () => {
  assertType<Calls>(async (client) => {
    const table = client.table<Mail>("drafts");
    expectTypeOf((await table.get("k")).value).toEqualTypeOf<Mail | undefined>();
    expectTypeOf((await table.cache()).get("k")).toEqualTypeOf<Mail | undefined>();
    for await (const { changes } of table.watch())
      expectTypeOf(changes[0]?.value).toEqualTypeOf<Mail | undefined>();
    const found = await client.transaction((tx) => tx.table(table).get("k"));
    expectTypeOf(found).toEqualTypeOf<Mail | undefined>();
    // @ts-expect-error The wrong type.
    await table.put("k", { to: 7 });
    // @ts-expect-error The wrong type.
    await client.transaction((tx) => tx.table(table).put("k", "ann"));
  });
});

test("the table of a module has the type and the keys of its definition", async () => {
  const post = defineModule("post", { tables: { drafts: tableOf<Mail>() }, commands: {} });
  const { clock, client } = setUp();
  await outcome(clock, client.put("post/drafts/1", { to: "ann" }));

  const { value } = await outcome(clock, client.table(post, "drafts").get("1"));

  expectTypeOf(value).toEqualTypeOf<Mail | undefined>();
  expect(value).toEqual({ to: "ann" });
  // @ts-expect-error A misspelled table.
  expect(() => client.table(post, "draft")).toThrow("drafts");
  await client.close();
});

test("a defined queue works wherever its name does, and its jobs can contain bytes", async () => {
  const network = new MemoryNetwork();
  await using node = await RaftNode.start({
    id: "n1",
    members: [{ id: "n1", address: "n1:1" }],
    storage: memoryStorage(),
    transport: network.transport("n1:1"),
    ...kvStore(),
  });
  await using client = Client.connect({ endpoints: ["n1:1"], link: network.clientLink("c1") });
  await node.waitForLeader();
  const received: Mail[] = [];
  const news = client.topic<Mail>("news");
  await news.subscribe(mail);
  await client.schedule("daily", { cron, queue: mail, data: { to: "all" } });
  await client.queue(mail).enqueue({ to: "ann", attachment: Uint8Array.of(1) });
  await client.transaction((tx) => {
    tx.enqueue(mail, { to: "bob" });
    tx.publish(news, { to: "cat" });
  });
  expect((await client.queue(mail).list()).jobs).toHaveLength(3);
  expect(await client.listSchedules()).toMatchObject([{ queue: "mail" }]);
  const stop = new AbortController();
  const options = { signal: stop.signal, concurrency: 1 };
  await client.queue(mail).work(({ data }) => received.push(data) === 3 && stop.abort(), options);
  expect(received).toEqual([
    { to: "ann", attachment: Uint8Array.of(1) },
    { to: "bob" },
    { to: "cat" },
  ]);
});
