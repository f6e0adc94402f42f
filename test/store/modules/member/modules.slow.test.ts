/** Commands and queries of modules, on three real members with a simulated network and clock. */

import { afterEach, describe, expect, test } from "vitest";
import { partsOf, type Client } from "../../../../src/store/client/client.ts";
import { defineModule, defineQueue, table } from "../../../../src/index.ts";
import type { Module, QueryTable } from "../../../../src/index.ts";
import type { StoreOptions } from "../../../../src/store/member/index.ts";
import { encodeCommand } from "../../../../src/store/protocol/commands.ts";
import type { CommandJobs } from "../../../../src/store/modules/protocol/define-module.ts";
import { World } from "../../support/world.ts";

let runs = 0;
let gate = Promise.resolve();
let kept: Pick<QueryTable<number>, "get"> | undefined;

const mail = defineQueue<{ seat: string }>("mail");
const shop = defineModule("shop", {
  tables: { counts: table<number>(), holds: table<{ user: string; notes?: string[] }>() },
  commands: {
    add({ counts }, key: string, by: number = 1) {
      runs += 1;
      const value = (counts.get(key) ?? 0) + by;
      counts.set(key, value);
      return value;
    },
    reserve({ holds, enqueue }, seat: string, user: string) {
      enqueue(mail, { seat });
      if (holds.has(seat))
        throw Object.assign(new RangeError("taken"), { statusCode: 409, when: new Map() });
      holds.set(seat, { user });
    },
    note({ holds }, seat: string, text: string) {
      runs += 1;
      const hold = holds.get(seat) ?? { user: "" };
      holds.set(seat, { ...hold, notes: [...(hold.notes ?? []), text] });
    },
    spoil({ holds }, seat: string) {
      Object.assign(holds.get(seat) ?? {}, { user: "nobody" });
      throw new Error("too late");
    },
    move({ counts }, from: string, to: string) {
      counts.set(to, counts.get(from) ?? 0);
      counts.delete(from);
    },
    code({ counts }) {
      counts.set("code", 1, { ttlMs: 1000 });
      kept = counts;
    },
    fill({ counts }, keys: number) {
      for (let key = 0; key < keys; key += 1) counts.set(`${key}`, key);
    },
    loop({ counts }) {
      counts.set("loop", 1);
      for (;;);
    },
    echo: (_, value?: unknown, other?: unknown) => other ?? value,
  },
  queries: {
    count: ({ counts }, key: string) => counts.get(key),
    list: ({ counts }, options: { prefix?: string; reverse?: boolean; limit?: number }) =>
      counts.range(options),
    async later({ counts }) {
      await gate;
      return { a: counts.get("a"), all: await counts.range({ limit: 2 }) };
    },
    spin() {
      for (;;);
    },
    never: () => new Promise<void>(() => undefined),
  },
});

let world: World;
afterEach(async () => {
  await world.stop();
});

async function start(
  store: (id: string) => StoreOptions = () => ({ modules: [shop] }),
): Promise<Client> {
  runs = 0;
  // A busy host would exceed the default limit, and an interrupted command runs again.
  world = await World.start({}, (id) => ({ commandTimeoutMs: 60_000, ...store(id) }));
  const client = world.client("n1");
  await done(client.put("session", "open"));
  return client;
}

function done<Value>(promise: Promise<Value>): Promise<Value> {
  return world.cluster.clock.settle(promise).then(() => promise);
}

function failure(promise: Promise<unknown>): Promise<unknown> {
  return done(promise.then(() => "no error").catch((error: unknown) => error));
}

/** A module whose commands the compiler would refuse. */
function untyped(commands: Module["commands"]): Module {
  return defineModule("odd", { commands: commands as never });
}

function call(client: Client, module: Module, name: string): Promise<unknown> {
  return (client.use(module)[name] as () => Promise<unknown>)();
}

describe("commands", () => {
  test("200 concurrent commands on one key run once each, and count exactly", async () => {
    const { add } = (await start()).use(shop);

    const results = await done(Promise.all(Array.from({ length: 200 }, () => add("n"))));

    expect(results.toSorted((a, b) => a - b)).toEqual(results.map((_, at) => at + 1));
    expect(runs).toBe(200);
  });

  test("commands end next to a steady plain writer of their key", async () => {
    const client = await start();
    let writes = 0;
    const stop = new AbortController();
    const write = async (writer: Client): Promise<void> => {
      for (; !stop.signal.aborted; writes += 1) await writer.increment("shop/counts/n");
    };
    const writers = ["n1", "n2", "n3"].map((id) => write(world.client(id)));
    await world.cluster.clock.until(() => writes > 30);

    for (let calls = 0; calls < 10; calls += 1) await done(client.use(shop).add("n", 1000));
    stop.abort();
    await done(Promise.all(writers));

    expect(await done(client.use(shop).count("n"))).toBe(10_000 + writes);
    expect(runs).toBeGreaterThan(10);
    expect(runs).toBeLessThanOrEqual(30);
  });

  test("commands take effect once if the leader crashes meanwhile", async () => {
    const { add, count } = (await start()).use(shop);
    const leader = await world.cluster.leader();
    const calls = Promise.all(Array.from({ length: 20 }, () => add("n")));
    const before = leader.status().lastIndex;
    const [follower] = world.cluster.followersOf(leader);
    await world.cluster.clock.until(() => (follower?.status().lastIndex ?? 0) > before);

    world.cluster.crash(leader.id);

    expect(new Set(await done(calls)).size).toBe(20);
    expect(await done(count("n"))).toBe(20);
    expect(runs).toBeGreaterThan(20);
  });

  test("a change of a long value is a conflict, too", async () => {
    const client = await start();
    const long = "x".repeat(1000);
    await done(client.put("shop/holds/A1", { user: "ann", notes: [long] }));

    await done(
      Promise.all([
        client.put("shop/holds/A1", { user: "bob", notes: [long] }),
        client.use(shop).note("A1", "new"),
      ]),
    );

    const { value } = await done(client.get("shop/holds/A1"));
    expect(value).toEqual({ user: "bob", notes: [long, "new"] });
  });

  test("concurrent commands on a long value run once each, also after two writes in one entry", async () => {
    const client = await start();
    const [key, user] = ["shop/holds/A1", "x".repeat(100)];
    const then = [1, { user }].map((value) => ({ type: "put", key, value }) as const);
    await done(client.transaction({ when: [], then, else: [] }));
    const notes = Array.from({ length: 20 }, (_, at) => `${at}`);

    await done(Promise.all(notes.map((text) => client.use(shop).note("A1", text))));

    expect((await done(client.get(key))).value).toEqual({ user, notes });
    expect(runs).toBe(20);
  });

  test("the leader checks the writes that a worker sends with a command", async () => {
    const { calls } = partsOf(await start());
    const operations = [{ type: "put", key: "k", value: { json: "{oops" } }] as const;
    const job = { lease: 1, request: 1, end: { type: "done", claim: 1, operations } } as const;
    const target = { module: "shop", name: "add", arguments: ["n"], id: "i" };

    const error = await failure(
      calls.propose(encodeCommand({ type: "finish-call", ...job, ...target }), () => undefined, {}),
    );

    expect(String(error)).toContain("a value must be JSON");
    expect(runs).toBe(1);
  });

  test("a command that throws has no effect, and its error reaches the caller", async () => {
    const client = await start();
    const { reserve } = client.use(shop);
    await done(reserve("A1", "ann"));
    const theCaller = (): Promise<void> => reserve("A1", "bob");

    const error = await failure(theCaller());

    expect(error).toMatchObject({ name: "RangeError", message: "taken", statusCode: 409 });
    expect(error).toMatchObject({ outcome: "rejected", code: "RAFT_COMMAND_FAILED" });
    expect(error).not.toHaveProperty("when");
    expect((error as Error).stack).toMatch(/^RangeError: taken\n +at theCaller/);
    expect((await done(client.queue("mail").list())).jobs).toHaveLength(1);
  });

  test("an error counts only if the reads of its run are current", async () => {
    const client = await start();
    await done(client.use(shop).reserve("A1", "ann"));

    await done(
      Promise.all([client.delete("shop/holds/A1"), client.use(shop).reserve("A1", "bob")]),
    );

    expect((await done(client.get("shop/holds/A1"))).value).toEqual({ user: "bob" });
  });

  test("a command that changes an object and throws changes nothing", async () => {
    const client = await start();
    await done(client.use(shop).reserve("A1", "ann"));

    await failure(client.use(shop).spoil("A1"));

    expect((await done(client.get("shop/holds/A1"))).value).toEqual({ user: "ann" });
  });

  test("no exception stops a member", async () => {
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    const all = [null, undefined, "\ud800", proxy, Symbol("s"), new Error("x".repeat(1e7))];
    const odd = untyped({
      fail() {
        throw all[runs];
      },
    });
    const client = await start(() => ({ modules: [odd] }));

    for (; runs < all.length; runs += 1)
      expect(await failure(call(client, odd, "fail"))).toMatchObject({ outcome: "rejected" });

    expect(world.cluster.ids.map((id) => world.cluster.node(id).failure)).not.toContainEqual(
      expect.anything(),
    );
  });

  test("enqueue in a command returns the id of the job, and accepts its limits", async () => {
    const odd = untyped({
      add: ({ enqueue }: CommandJobs) => [
        enqueue("mail", 1, { maxAttempts: 1 }),
        enqueue("mail", 2, { id: "z" }),
      ],
    });
    const client = await start(() => ({ modules: [odd] }));

    const ids: unknown = await done(call(client, odd, "add"));

    expect((await done(client.queue("mail").list())).jobs.map(({ id }) => id)).toEqual(ids);
  });

  test("a command that returns a promise is rejected", async () => {
    const odd = untyped({
      async wait({ enqueue }: { enqueue: (queue: string, data: number) => void }) {
        enqueue("mail", 1);
        await Promise.resolve();
        enqueue("mail", 2);
      },
    });
    const client = await start(() => ({ modules: [odd] }));

    const error = await failure(call(client, odd, "wait"));

    expect(String(error)).toContain("odd.wait has returned a promise");
    expect((await done(client.queue("mail").list())).jobs).toEqual([]);
  });

  test("the tables of a module are keys that can be watched and can expire", async () => {
    const client = await start();
    const cache = await done(client.cache({ prefix: "shop/counts/" }));

    await done(client.use(shop).code());
    await world.cluster.clock.until(() => cache.has("shop/counts/code"));
    await world.cluster.clock.until(() => cache.size === 0);

    expect(() => kept?.get("code")).toThrow("shop.code has already returned");
  });

  test("arguments and results must be plain data", async () => {
    const odd = untyped({ date: () => ({ at: new Date(NaN) }) });
    const client = await start(() => ({ modules: [shop, odd] }));
    const { echo } = client.use(shop);
    const value = { bytes: Uint8Array.of(1), list: [null, true] };

    expect(await done(echo(undefined, value))).toEqual(value);
    expect(await done(echo())).toBeUndefined();
    expect(await done(echo(null))).toBeNull();
    expect(String(await failure(echo(new Map())))).toContain("argument 1 of shop.echo");
    expect(String(await failure(echo("x".repeat(20e6))))).toContain("at most 1048576");
    expect(String(await failure(call(client, odd, "date")))).toContain("value.at must be plain");
  });

  test("a command refuses the keys that the client of its table refuses", async () => {
    const client = await start();

    for (const key of ["", undefined as never]) {
      const ofCommand = await failure(client.use(shop).add(key));
      const ofTable = await failure(client.table(shop, "counts").get(key));
      for (const error of [ofCommand, ofTable])
        expect(String(error)).toContain("shop/counts/: a key must be a non-empty string");
    }
  });

  test("the signal of use applies to each call", async () => {
    const { add, count } = (await start()).use(shop, { signal: AbortSignal.abort() });

    for (const each of [add, count])
      expect(await failure(each("n"))).toMatchObject({ code: "RAFT_ABORTED" });
  });

  test("a command has the limits of a transaction", async () => {
    const { fill, count } = (await start()).use(shop);

    expect(await failure(fill(1025))).toMatchObject({ code: "RAFT_TOO_LARGE" });
    expect(await done(count("0"))).toBeUndefined();
    await done(fill(1024));
  });

  test("an endless loop is interrupted, and the calls next to it succeed", async () => {
    const client = await start(() => ({ modules: [shop], commandTimeoutMs: 50 }));
    const { add, loop, spin, count } = client.use(shop);

    const results = await done(
      Promise.allSettled([add("n"), loop(), add("n"), spin(), count("x")]),
    );

    const interrupted = { reason: { message: expect.stringContaining("interrupted after 50 ms") } };
    expect(results).toMatchObject([
      { value: 1 },
      interrupted,
      { value: 2 },
      interrupted,
      { value: undefined },
    ]);
    expect(await done(count("loop"))).toBeUndefined();
  });
});

describe("versions", () => {
  test("a leader that does not know a call rejects it with its name", async () => {
    const old = defineModule("shop", {});
    const client = await start(() => ({ modules: [old] }));

    const { add, count } = client.use(shop, { timeoutMs: 500 });

    expect(String(await failure(add("n")))).toContain("no instance has the command shop.add");
    expect(String(await failure(count("n")))).toContain("lacks the query shop.count");
  });

  test("members without the code have the same state, and redirect queries", async () => {
    const client = await start((id) => ({ modules: id === "n2" ? [shop] : [] }));
    await done(client.transferLeadership("n2"));

    await done(client.use(shop).add("n", 7));

    const reader = world.client("n3");
    expect((await done(reader.get("shop/counts/n"))).value).toBe(7);
    expect(await done(reader.use(shop).count("n"))).toBe(7);
  });
});

describe("queries", () => {
  test("a range has only keys of its table", async () => {
    const client = await start();
    const { add, list, reserve } = client.use(shop);
    await done(Promise.all([add("a1"), add("a2"), add("b"), reserve("A1", "ann")]));
    const keys = async (options: Parameters<typeof list>[0]): Promise<string[]> =>
      (await done(list(options))).entries.map(({ key }) => key);

    expect(await keys({})).toEqual(["a1", "a2", "b"]);
    expect(await keys({ prefix: "a", reverse: true })).toEqual(["a2", "a1"]);
    expect(String(await failure(list({ limit: 1001 })))).toContain("limit");
  });

  test("an async query sees one log index while commands are applied", async () => {
    const { add, move, later } = (await start()).use(shop);
    await done(Promise.all([add("a"), add("c", 2), add("d", 3)]));
    let open: (() => void) | undefined;
    gate = new Promise((resolve) => (open = resolve));
    const answer = later();
    await world.cluster.clock.advance(100);

    await done(Promise.all([move("a", "b"), add("c")]));
    open?.();

    const all = [
      { key: "a", value: 1 },
      { key: "c", value: 2 },
    ];
    expect(await done(answer)).toEqual({ a: 1, all: { entries: all, next: "c", more: true } });
  });

  test("a query that never ends is rejected", async () => {
    await start();
    const client = world.client("n1", { attemptTimeoutMs: 9000 });

    expect(String(await failure(client.use(shop).never()))).toContain("more than 5000 ms");
  });
});
