/** Commands of modules that share a log entry, on three real members with a simulated network and clock. */

import { afterEach, expect, test } from "vitest";
import { defineModule, table } from "../../../../src/index.ts";
import type { Client } from "../../../../src/store/client/client.ts";
import { Disks, FULL } from "../../../support/disks.ts";
import { World } from "../../support/world.ts";

let runs: string[] = [];

const shop = defineModule("shop", {
  tables: {
    counts: table<number>(),
    texts: table<string>(),
    users: table<{ email: string }>().unique("byEmail", "email").count("all"),
  },
  commands: {
    add({ counts }, key: string, padding: number = 0) {
      runs.push(key);
      const value = (counts.get(key) ?? 0) + 1;
      counts.set(key, value);
      return `${key}=${value}${".".repeat(padding)}`;
    },
    set: ({ counts }, key: string, value: number) => counts.set(key, value),
    read: ({ counts }, key: string) => counts.get(key),
    decline({ counts }, key: string) {
      counts.set(key, 1);
      throw new RangeError("declined");
    },
    signUp({ users, counts }, id: string, email: string) {
      counts.set(id, 1);
      users.set(id, { email });
    },
    admit({ users }, id: string, max: number) {
      if (users.all.get() >= max) throw new Error("no room");
      users.set(id, { email: id });
    },
    mail({ counts, enqueue }, key: string) {
      counts.set(key, 1);
      enqueue("mail", key);
    },
    clear({ texts }, count: number) {
      for (let at = 0; at < count; at += 1) texts.delete(`${at}`);
    },
  },
});

let world: World;
afterEach(async () => {
  await world.stop();
});

async function start(options: Parameters<typeof World.start>[0] = {}): Promise<Client> {
  // A busy host would exceed the default limit, and an interrupted command runs again.
  world = await World.start(options, () => ({ modules: [shop], commandTimeoutMs: 60_000 }));
  const client = world.client("n1");
  await done(client.waitForRelease());
  await done(client.put("session", "open"));
  runs = [];
  return client;
}

function done<Value>(promise: Promise<Value>): Promise<Value> {
  return world.cluster.clock.settle(promise).then(() => promise);
}

/** Resolves with the result of each call, or with the code of its error. */
function outcomesOf(calls: readonly Promise<unknown>[]): Promise<unknown[]> {
  return done(Promise.all(calls.map((call) => call.catch(({ code }: { code: string }) => code))));
}

/** Returns the log index of the last write of each count, relative to the first one. */
async function indexesOf(client: Client, ...keys: string[]): Promise<(number | undefined)[]> {
  const found = await done(Promise.all(keys.map((key) => client.get(`shop/counts/${key}`))));
  const first = found[0]?.modifiedIndex ?? 0;
  return found.map(({ modifiedIndex }) => modifiedIndex && modifiedIndex - first);
}

test("commands on different rows share an entry, and each caller gets its own result", async () => {
  const client = await start();
  const keys = Array.from({ length: 100 }, (_, at) => `k${at}`);

  const results = await outcomesOf(keys.map((key) => client.use(shop).add(key)));

  expect(results).toEqual(keys.map((key) => `${key}=1`));
  expect(new Set(await indexesOf(client, ...keys))).toEqual(new Set([0]));
});

test("an entry ends before a command that reads or writes one of its keys, and the commands stay in order", async () => {
  const client = await start();
  const { add, set, read } = client.use(shop);

  const calls = [add("a"), add("b"), set("b", 7), add("c"), read("c"), add("d"), add("b")];

  expect(await outcomesOf(calls)).toEqual(["a=1", "b=1", undefined, "c=1", 1, "d=1", "b=8"]);
  expect(await indexesOf(client, "a", "c", "d", "b")).toEqual([0, 1, 2, 2]);
});

test("a command that throws, breaks a unique index or finds a queue full fails alone", async () => {
  const client = await start();
  const { add, decline, signUp, mail } = client.use(shop);
  await done(client.queue("mail").configure({ maxWaiting: 1 }));
  const { index: after } = await done(client.get("session"));

  const results = await outcomesOf([
    add("a"),
    decline("b"),
    signUp("c", "same"),
    signUp("d", "same"),
    mail("e"),
    mail("f"),
    add("g"),
  ]);

  expect(results).toEqual([
    "a=1",
    "RAFT_COMMAND_FAILED",
    undefined,
    "RAFT_INVALID_COMMAND",
    undefined,
    "RAFT_LIMIT_REACHED",
    "g=1",
  ]);
  const indexes = await indexesOf(client, "a", "b", "c", "d", "e", "f", "g");
  expect(indexes).toEqual([0, undefined, 0, undefined, 0, undefined, 0]);
  const watch = client.watch({ prefix: "shop/counts/", after })[Symbol.asyncIterator]();
  const changes = ["a", "c", "e", "g"].map((key) => ({ key: `shop/counts/${key}` }));
  expect((await done(watch.next())).value).toMatchObject({ changes });
  await done(Promise.resolve(watch.return?.()));
});

test("the commands of one entry obey a count", async () => {
  const { admit } = (await start()).use(shop);

  const results = await outcomesOf(["a", "b", "c"].map((id) => admit(id, 2)));

  expect(results).toEqual([undefined, undefined, "RAFT_COMMAND_FAILED"]);
});

test("a conflict repeats only its own command", async () => {
  const client = await start();
  const { add } = client.use(shop);

  const calls = [client.put("shop/counts/b", 10), add("a"), add("b"), add("c")];

  expect((await outcomesOf(calls)).slice(1)).toEqual(["a=1", "b=11", "c=1"]);
  expect(runs).toEqual(["a", "b", "c", "b"]);
});

test("a full disk refuses only the commands that add data", async () => {
  const disks = new Disks();
  const { add, read, clear } = (await start({ storage: disks.storage })).use(shop);
  disks.set(FULL, "n2");
  await world.cluster.clock.advance(200);

  const results = await outcomesOf([clear(1), add("a"), read("b")]);

  expect(results).toEqual([undefined, "RAFT_NO_SPACE", undefined]);
});

test("a command that is aborted does not end the others of its entry", async () => {
  const client = await start();
  const abort = new AbortController();

  const calls = [client.use(shop, { signal: abort.signal }).add("a"), client.use(shop).add("b")];
  await world.cluster.clock.until(() => runs.length > 0);
  abort.abort();

  expect(await outcomesOf(calls)).toEqual(["RAFT_ABORTED", "b=1"]);
});

test("a command whose time is over does not end the others of its entry", async () => {
  const client = await start({ diskMs: () => 20 });

  const calls = [client.use(shop, { timeoutMs: 10 }).add("a"), client.use(shop).add("b")];

  expect(await outcomesOf(calls)).toEqual(["RAFT_TIMEOUT", "b=1"]);
  expect(await indexesOf(client, "a", "b")).toEqual([0, 0]);
});

test("a command that touches more than 16 MiB fails alone", async () => {
  const client = await start();
  const { add, clear } = client.use(shop);
  for (let at = 0; at < 17; at += 1)
    await done(client.put(`shop/texts/${at}`, "x".repeat(2 ** 20)));

  expect(await outcomesOf([add("a"), clear(17), add("b")])).toEqual([
    "a=1",
    "RAFT_TOO_LARGE",
    "b=1",
  ]);
  expect(await indexesOf(client, "a", "b")).toEqual([0, 0]);
});

test.each([0, 100])(
  "after a lost answer, each command of an entry gets its first result (padding %i)",
  async (padding) => {
    const client = await start();
    const { network, clock } = world.cluster;
    const { add } = client.use(shop);
    const keys = ["a", "b", "c"];
    const { id: leader } = await done(client.waitForLeader());
    const other = world.client("n1");

    const calls = keys.map((key) => add(key, padding));
    await clock.until(() => runs.length > 0);
    world.kill(client);
    await clock.advance(100);
    expect(await indexesOf(other, ...keys)).toEqual([0, 0, 0]);
    world.cluster.crash(leader);
    network.healAll();
    const results = await outcomesOf([...calls, add("d")]);

    expect(results).toEqual([...keys.map((key) => `${key}=1${".".repeat(padding)}`), "d=1"]);
    expect(await outcomesOf(keys.map((key) => add(key)))).toEqual(["a=2", "b=2", "c=2"]);
  },
);

test("a client that has lost the answers to all its commands in flight gets their results of 16 KB", async () => {
  const client = await start();
  const { network, clock } = world.cluster;
  const lengthOf = async (key: number) => (await client.use(shop).add(`${key}`, 16_000)).length;

  const calls = Array.from({ length: 1100 }, (_, at) => lengthOf(1000 + at));
  await clock.until(() => runs.length > 0);
  world.kill(client);
  await clock.advance(100);
  network.healAll();
  world.cluster.crash((await world.cluster.leader()).status().id);

  expect(new Set(await outcomesOf(calls))).toEqual(new Set([16_006]));
});

test("the stack of a command's error names the caller, and the functions that await it", async () => {
  const { decline } = (await start()).use(shop);
  const theCaller = () => decline("a");
  async function theRoute(): Promise<void> {
    await theCaller();
  }

  const error = await done(theRoute().catch((thrown: unknown) => thrown));

  expect((error as Error).stack).toMatch(/^RangeError: declined\n +at theCaller.*theRoute/s);
});

test.each(["command", "enqueue"])(
  "a job of an entry does not fill its queue if a worker is free for it (%s)",
  async (way) => {
    const client = await start();
    const [queue, ending] = [client.queue("mail"), new AbortController()];
    await done(queue.configure({ maxWaiting: 1 }));
    const working = queue.work(() => undefined, { concurrency: 3, signal: ending.signal });
    await world.cluster.clock.advance(100);
    const add = (key: string) =>
      way === "command" ? client.use(shop).mail(key) : queue.enqueue(key).then(() => undefined);

    const results = await outcomesOf(["a", "b", "c", "d", "e"].map(add));

    expect(results).toEqual([undefined, undefined, undefined, undefined, "RAFT_LIMIT_REACHED"]);
    ending.abort();
    await done(working);
  },
);
