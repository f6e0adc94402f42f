/** Tests of the types of values, tables and queues. `npm run check:types` fails if a line below `@ts-expect-error` compiles. */

import { assertType, expect, expectTypeOf, test } from "vitest";
import { defineMachine, defineQueue, saga, table as tableOf } from "../../src/index.ts";
import { MemoryNetwork, memoryStorage, RaftNode } from "../../src/raft/index.ts";
import { KvClient } from "../../src/store/client/client.ts";
import { kvStore } from "../../src/store/member/index.ts";
import type { KvValue, Plain } from "../../src/index.ts";
import { outcome, setUp } from "./support/client.ts";

interface Mail {
  readonly to: string;
  readonly copies?: readonly Mail[] | undefined;
  readonly attachment?: Uint8Array;
}

const mail = defineQueue<Mail>("mail");
const cron = "0 7 * * *";

const plain = <Data extends Plain<Data>>(data?: Data): Data | undefined => data;

/** Calls that are only compiled. */
type Calls = (client: KvClient) => unknown;

test("only plain data is accepted as a value, and as the type of a table, a queue or a topic", () => {
  plain<Mail[] | null>();
  plain<KvValue>();
  plain({ tuple: [1, "a"] as const, bytes: Buffer.of(1) });
  // @ts-expect-error A Date, deep inside.
  plain({ a: { b: [new Date()] } });
  // @ts-expect-error A Map.
  plain(new Map<string, string>());
  // @ts-expect-error A function.
  plain(() => 1);
  // @ts-expect-error A bigint.
  plain({ a: 1n });
  // @ts-expect-error A promise that was not awaited.
  plain(Promise.resolve(1));
  // @ts-expect-error A Date in the data of jobs.
  defineQueue<{ due?: Date }>("late");
  assertType<Calls>((client) => [
    // @ts-expect-error A Date.
    client.put("k", { at: new Date() }),
    // @ts-expect-error No value.
    client.put("k", undefined),
    // @ts-expect-error A Date.
    client.table<{ at: Date }>("t"),
    // @ts-expect-error A Date.
    client.queue<{ at: Date }>("q"),
    // @ts-expect-error A Date.
    client.topic<{ at: Date }>("t"),
    // @ts-expect-error A Date.
    client.transaction((tx) => tx.enqueue("q", { at: new Date() })),
    // @ts-expect-error A Date.
    client.schedule("s", { cron, queue: "q", data: { at: new Date() } }),
  ]);
});

test("wrong data for a defined queue does not compile", () => {
  assertType<Calls>((client) => [
    // @ts-expect-error The wrong type.
    client.queue(mail).enqueue({ to: 7 }),
    // @ts-expect-error A misspelled field.
    client.queue(mail).work(({ data }) => data.too),
    // @ts-expect-error A misspelled field.
    client.queue(mail).work(saga([{ name: "send", run: (data) => data.too }])),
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
    client.queue(mail).work(saga([{ name: "send", run: (data) => data.to.length }])),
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

test("the table of a machine has the type and the keys of its definition", async () => {
  const post = defineMachine("post", { tables: { drafts: tableOf<Mail>() }, commands: {} });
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
  await using client = KvClient.connect({ endpoints: ["n1:1"], link: network.clientLink("c1") });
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
