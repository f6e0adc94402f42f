/** Reads through the member in the client's process, in simulated time. */

import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, onTestFinished, test } from "vitest";
import { randomCommand } from "../../../sim/simulator/store/clients/random-command.ts";
import { Rng } from "../../../sim/simulator/util/random.ts";
import type { ClientOptions } from "../../../src/store/client/client.ts";
import { InProcessReads } from "../../../src/store/client/in-process-reads.ts";
import type { StoreOptions } from "../../../src/store/member/kv-store.ts";
import { serveOwnClient } from "../../../src/store/member/own-client.ts";
import { Board, BOARD_BYTES, MAX_OWN_LENGTH } from "../../../src/store/protocol/shared-memory.ts";
import type { Port } from "../../../src/store/protocol/shared-memory.ts";
import { keysWrittenBy } from "../../../src/store/protocol/commands.ts";
import { defineModule, table } from "../../../src/store/modules/protocol/define-module.ts";
import { newBilling, oldBilling } from "../support/billing.ts";
import { TestStore } from "../support/test-store.ts";
import { World } from "../support/world.ts";

/** The time of a message between two members. Those of clients take none. */
const DELAY_MS = 10;

const shop = defineModule("shop", {
  tables: { stock: table<{ count: number }>().count("perCount", "count") },
  commands: {
    move({ stock }, to: string, count: number) {
      stock.set("a", { count: 10 - count });
      stock.set(to, { count });
    },
    lend: ({ stock }, to: string) => stock.set(to, { count: 1 }, { ttlMs: 60_000 }),
  },
  queries: {
    both: ({ stock }) => [stock.get("a")?.count ?? 0, stock.get("b")?.count ?? 0],
    forgiving({ stock }, key: string) {
      try {
        return stock.get(key)?.count ?? "none";
      } catch {
        return "failed";
      }
    },
    having({ stock }, count: number) {
      try {
        return stock.perCount.get(count);
      } catch {
        return "failed";
      }
    },
    all: ({ stock }) => stock.range(),
    later: ({ stock }) => Promise.resolve().then(() => stock.get("a")?.count),
    async sum({ stock }) {
      const countOf = async (key: string) => stock.get(key)?.count ?? (await Promise.resolve(0));
      const [a, b] = [countOf("a"), countOf("b")];
      return (await a) + (await b);
    },
    many: ({ stock }, count: number) =>
      Array.from({ length: count }, (_, n) => stock.has(`${n}`)).length,
    fail(_, text: string) {
      throw Object.assign(new RangeError(text), { code: "NO" });
    },
  },
});

/** Starts a cluster, and a client in the process of a follower. */
async function setUp(
  options: Partial<ClientOptions> = { consistency: "lease" },
  store: (id: string) => StoreOptions = () => ({ modules: [shop] }),
) {
  const world = await World.start({ policy: () => [DELAY_MS] }, store);
  const { cluster } = world;
  const { clock } = cluster;
  onTestFinished(async () => {
    await world.stop();
    await clock.advance(DELAY_MS);
    expect(clock.timers).toBe(0);
  });
  const leader = await cluster.leader();
  const { id } = cluster.followersOf(leader)[0] ?? leader;
  const [db, writer] = [world.client(leader.id, options), world.client(leader.id)];
  const reads = new InProcessReads(db);
  const sent = { messages: 0, largest: 0, isHeld: false };
  const listeners: ((message: never) => void)[] = [];
  const portOf = <Sent, Received>(end: number): Port<Sent, Received> => ({
    postMessage(message) {
      sent.messages += 1;
      if (Array.isArray(message)) sent.largest = Math.max(sent.largest, message.length);
      if (!sent.isHeld) clock.defer(() => listeners[1 - end]?.(structuredClone(message) as never));
    },
    on: (_, listener) => (listeners[end] = listener),
  });
  const memory = new ArrayBuffer(BOARD_BYTES);
  const board = new Board(memory, 1);
  onTestFinished(reads.attach(board, portOf(0)));
  serveOwnClient(cluster.node(id), clock, new Board(memory, 1), portOf(1));
  await clock.settle(writer.put("k", "old"));
  await clock.advance(100);

  /** Returns the result of a call, its duration, and whether the member was asked. */
  const observe = async <Value>(call: () => Promise<Value>) => {
    const [startedAt, before] = [clock.now(), sent.messages];
    const result = await clock.settle(call());
    return { result, ms: clock.now() - startedAt, asks: sent.messages > before };
  };
  /** Repeats a call until the member has a read lease. */
  const warmUp = async (call: () => Promise<unknown>): Promise<void> => {
    for (let round = 0; round < 8; round += 1) {
      await clock.settle(call());
      await clock.advance(50);
    }
  };
  const lastTime = (): number => cluster.node(id).state.log.tail.at(-1)?.time ?? 0;
  return { world, cluster, clock, leader, id, db, writer, sent, board, lastTime, observe, warmUp };
}

describe("a read with the default consistency goes to the own member", () => {
  test("gets that come together take one round trip of the member, and keep no value", async () => {
    const { db, observe, warmUp, cluster, id } = await setUp({});
    const both = () => Promise.race([db.get("k"), db.get("k")]);
    await warmUp(both);

    expect(await observe(both)).toMatchObject({ result: { value: "old" }, ms: 2 * DELAY_MS });
    expect(cluster.node(id).state.readLease.until).toBe(-Infinity);
  });

  test("a single get needs no message between members, also after the leader has changed", async () => {
    const { db, writer, clock, cluster, leader, observe, warmUp } = await setUp({});
    await warmUp(() => db.get("k"));
    expect(await observe(() => db.get("k"))).toMatchObject({
      result: { value: "old" },
      ms: 0,
      asks: false,
    });

    await clock.settle(leader.transferLeadership(cluster.followersOf(leader)[1]?.id));
    await clock.settle(writer.put("k", "new", { ttlMs: 60_000 }));
    await warmUp(() => db.get("k"));
    expect(await observe(() => db.get("k"))).toMatchObject({
      result: { value: "new" },
      ms: 0,
      asks: false,
    });
  });

  test("a get asks the member after a long value, and while a write is in flight", async () => {
    const { db, clock, observe, warmUp } = await setUp({});
    await clock.settle(db.put("long", "x".repeat(5000)));
    await warmUp(() => db.get("long"));
    expect(await observe(() => db.get("long"))).toMatchObject({ asks: true });

    await warmUp(() => db.get("k"));
    expect(await observe(() => Promise.all([db.put("j", 1), db.get("k")]))).toMatchObject({
      asks: true,
    });
  });

  test("single gets return to the member if the client cannot reach the leader", async () => {
    const { db, world, observe, warmUp } = await setUp({});
    await warmUp(() => db.get("k"));

    world.kill(db);

    for (const ms of [250 + 2 * DELAY_MS, 2 * DELAY_MS, 2 * DELAY_MS])
      expect(await observe(() => db.get("k"))).toMatchObject({ result: { value: "old" }, ms });
  });

  test("the member is a confirmation for a message without the log, but not at a deposed leader", async () => {
    const { db, clock, cluster, leader, board, observe, warmUp } = await setUp({});
    const publish = () => db.channel("c", { durable: false }).publish(1);
    await warmUp(publish);
    expect(await observe(publish)).toMatchObject({ ms: 0 });

    cluster.cutOff(leader.id);
    while (board.term === leader.state.currentTerm) await clock.advance(10);

    await expect(clock.settle(publish())).rejects.toMatchObject({
      code: "RAFT_OWNERSHIP_LOST",
      outcome: "unknown",
    });
  });

  test("a member that has stopped is no confirmation", async () => {
    const { board, clock, cluster, id, leader } = await setUp({});
    expect(board.term).toBe(leader.state.currentTerm);
    await clock.settle(cluster.node(id).stop());
    expect(board.term).toBeUndefined();
  });

  test("the client asks other members if its own one is cut off or does not answer", async () => {
    const { db, writer, clock, cluster, id, sent, observe } = await setUp({});
    cluster.cutOff(id);
    await clock.settle(writer.put("k", "new"));
    expect((await clock.settle(db.get("k"))).value).toBe("new");
    await clock.advance(2000);

    sent.isHeld = true;
    expect(await observe(() => db.get("k"))).toMatchObject({ result: { value: "new" } });
    expect(await observe(() => db.get("k"))).toMatchObject({ asks: false, ms: 2 * DELAY_MS });
  });

  test("a read keeps its time limit and its signal, and has the usual errors", async () => {
    const { db, clock, world, sent, observe } = await setUp();
    world.kill(db);
    sent.isHeld = true;
    const failureOf = (call: () => Promise<unknown>) =>
      observe(() => call().catch((error: unknown) => error));
    const aborting = new AbortController();
    clock.setTimer(5, () => aborting.abort());

    expect([
      await failureOf(() => db.get("k", { signal: aborting.signal })),
      await failureOf(() => db.get("k", { timeoutMs: 30 })),
      await failureOf(() => db.get("k", { timeoutMs: 700 })),
      await failureOf(() => db.get("")),
      await failureOf(() => db.get("k", { timeout: 1 } as never)),
      await failureOf(() => db.get("k", null as never)),
    ]).toMatchObject([
      { result: { code: "RAFT_ABORTED" }, ms: 5 },
      { result: { code: "RAFT_TIMEOUT" }, ms: 30 },
      { result: { code: "RAFT_TIMEOUT" }, ms: 700 },
      { result: { code: "RAFT_INVALID_COMMAND" } },
      { result: { code: "RAFT_INVALID_OPTION" } },
      { result: { code: "RAFT_INVALID_OPTION" } },
    ]);
  });

  test("large values and very many reads at once take the other way", async () => {
    const { db, writer, clock, sent, warmUp, observe } = await setUp();
    await clock.settle(writer.put("large", "x".repeat(MAX_OWN_LENGTH + 1)));
    await warmUp(() => db.get("large"));

    const large = await observe(() => db.get("large"));
    const many = await observe(() =>
      Promise.all(Array.from({ length: 3000 }, (_, n) => db.get(`${n}`))),
    );

    expect(large.result.value).toHaveLength(MAX_OWN_LENGTH + 1);
    expect(large.asks).toBe(true);
    expect(sent.largest).toBe(1024);
    expect(many.result).toHaveLength(3000);
  });
});

describe("a lease read uses a kept value until an entry changes its key", () => {
  test("a key that was read before needs no message, also after writes of other keys", async () => {
    const { db, writer, clock, observe, warmUp } = await setUp();
    await warmUp(() => Promise.all([db.get("k"), db.get("absent")]));
    await clock.settle(writer.put("other", 1));

    for (const [key, value] of [["k", "old"] as const, ["absent", undefined] as const])
      expect(await observe(() => db.get(key))).toMatchObject({ result: { value }, asks: false });
    expect(await observe(() => db.get("other"))).toMatchObject({ result: { value: 1 } });
    expect(await observe(() => db.get("unread"))).toMatchObject({ ms: 0, asks: true });
  });

  test("each caller gets a copy of the value", async () => {
    const { db, writer, clock, warmUp } = await setUp();
    await clock.settle(writer.put("k", { bytes: new Uint8Array([1]) }));
    await warmUp(() => db.get("k"));

    ((await clock.settle(db.get("k"))).value as { bytes: Uint8Array }).bytes.fill(9);

    expect((await clock.settle(db.get("k"))).value).toEqual({ bytes: new Uint8Array([1]) });
  });

  test("a read shows each acknowledged write, also if its member is cut off", async () => {
    const { db, writer, clock, cluster, id, warmUp, observe } = await setUp();
    await warmUp(() => db.get("k"));
    await clock.settle(writer.transaction({ then: [{ type: "put", key: "k", value: "new" }] }));
    expect((await clock.settle(db.get("k"))).value).toBe("new");

    cluster.cutOff(id);

    expect((await observe(() => writer.put("k", "newer"))).ms).toBeLessThan(300);
    expect((await clock.settle(db.get("k"))).value).toBe("newer");
  });

  test("a key with a lifetime or a lease is not read after its end", async () => {
    const { db, writer, clock, warmUp } = await setUp();
    const lease = await clock.settle(writer.grantLease());
    await clock.settle(writer.put("k", "brief", { ttlMs: 1000 }));
    await clock.settle(writer.put("leased", "brief", { lease }));
    const both = async () => [(await db.get("k")).value, (await db.get("leased")).value];
    await warmUp(both);

    await clock.settle(lease.release());
    await warmUp(both);

    expect(await clock.settle(both())).toEqual([undefined, undefined]);
  });

  test("a key with a lifetime is read from memory with its rest, until it changes or nears its end", async () => {
    const { db, writer, clock, warmUp, observe } = await setUp();
    await clock.settle(writer.put("k", "brief", { ttlMs: 60_000 }));
    await warmUp(() => db.get("k"));

    const { result, asks } = await observe(() => db.get("k"));
    const { expiresInMs = 0 } = await clock.settle(writer.get("k"));
    expect([result.value, asks]).toEqual(["brief", false]);
    expect(Math.abs((result.expiresInMs ?? 0) - expiresInMs)).toBeLessThan(5 * DELAY_MS);

    await clock.settle(writer.expire("k", 1000));
    const endsAt = clock.now() + 1000;
    while (clock.now() < endsAt) {
      expect((await clock.settle(db.get("k"))).expiresInMs ?? 0).toBeLessThanOrEqual(1000);
      await clock.advance(DELAY_MS);
    }
    expect((await clock.settle(db.get("k"))).value).toBeUndefined();
  });

  test("a key with a lifetime is not read from memory after an entry with a later time", async () => {
    const { db, writer, clock, warmUp, observe, board, lastTime } = await setUp();
    await clock.settle(writer.put("k", "brief", { ttlMs: 60_000 }));
    await warmUp(() => db.get("k"));
    await clock.settle(writer.put("other", 1));
    expect((await observe(() => db.get("k"))).asks).toBe(false);
    expect(board.spares(Infinity, lastTime())).toBe(false);

    board.markTime({ index: 0, time: lastTime() + 60_000 }, false);

    expect((await observe(() => db.get("k"))).asks).toBe(true);
  });

  test("a key with a lifetime is not read from memory after a jump of the wall clocks has ended it", async () => {
    const { db, writer, clock, warmUp } = await setUp();
    await clock.settle(writer.put("k", "brief", { ttlMs: 60_000 }));
    await warmUp(() => db.get("k"));

    clock.wallStart += 120_000;
    await warmUp(() => Promise.all([db.get("other"), writer.get("k")]));

    expect((await clock.settle(writer.get("k"))).value).toBeUndefined();
    expect((await clock.settle(db.get("k"))).value).toBeUndefined();
  });

  test("a lifetime that a jump of the wall clocks has shortened counts for a kept value", async () => {
    const { db, writer, clock, warmUp, observe, board, lastTime } = await setUp();
    await clock.settle(writer.put("k", "brief", { ttlMs: 60_000 }));
    clock.wallStart += 50_000;
    await warmUp(() => Promise.all([db.get("none"), writer.put("other", 1)]));
    await warmUp(() => db.get("none"));

    expect((await clock.settle(db.get("k"))).expiresInMs).toBeLessThan(10_000);
    expect((await observe(() => db.get("k"))).asks).toBe(false);
    board.markTime({ index: 0, time: lastTime() + 20_000 }, false);
    expect((await observe(() => db.get("k"))).asks).toBe(true);
  });

  test("a write in a time without reads is not missed afterwards", async () => {
    const { db, writer, clock, warmUp } = await setUp();
    await warmUp(() => db.get("k"));
    await clock.advance(2000);
    await clock.settle(writer.put("k", "new"));

    await warmUp(() => db.get("other"));

    expect((await clock.settle(db.get("k"))).value).toBe("new");
  });

  test("a stopped member and a closed client serve no kept value", async () => {
    const { db, clock, cluster, id, warmUp, observe } = await setUp();
    await warmUp(() => db.get("k"));

    await cluster.shutDown(id);
    expect((await observe(() => db.get("k"))).asks).toBe(true);
    await clock.settle(db.close());
    await expect(db.get("k")).rejects.toMatchObject({ code: "RAFT_STOPPED" });
  });

  test("the client forgets the values that it has not used for the longest time", async () => {
    const { db, writer, clock, warmUp, observe } = await setUp();
    const keys = Array.from({ length: 300 }, (_, n) => `${n}`);
    await clock.settle(Promise.all(keys.map((key) => writer.put(key, "x".repeat(60_000)))));
    await warmUp(() => db.get("k"));

    for (const key of keys) await clock.settle(Promise.all([db.get(key), db.get("k")]));

    for (const [key, asks] of Object.entries({ k: false, 299: false, 0: true }))
      expect(await observe(() => db.get(key))).toMatchObject({ asks });
  });

  test("the marks name every key that a random command changes", async () => {
    const [store, rng] = [new TestStore(), new Rng(1, "marks")];
    const range = { type: "range", limit: 1000, reverse: false } as const;
    const versions = async (): Promise<Map<string, number>> => {
      const answer = await store.machine.query(range);
      const entries = "type" in answer && answer.type === "range" ? answer.entries : [];
      return new Map(entries.map(({ key, modifiedIndex }) => [key, modifiedIndex]));
    };
    let changes = 0;
    for (let count = 0; count < 2000; count += 1) {
      const [before, command] = [await versions(), randomCommand(rng, [], [])];
      await store.apply(command);
      const after = await versions();
      const changed = [...before.keys(), ...after.keys()].filter(
        (key) => before.get(key) !== after.get(key),
      );
      changes += changed.length;
      expect(keysWrittenBy(command)).toEqual(expect.arrayContaining(changed));
    }
    expect(changes).toBeGreaterThan(100);
  });
});

describe("a synchronous query with a lease runs in the caller's thread", () => {
  test("it needs no message once it has its keys, and shows each acknowledged command", async () => {
    const { db, writer, clock, observe, warmUp } = await setUp();
    await clock.settle(writer.use(shop).move("b", 3));
    await warmUp(() => db.use(shop).both());

    expect(await observe(() => db.use(shop).both())).toEqual({
      result: [7, 3],
      ms: 0,
      asks: false,
    });
    await clock.settle(writer.use(shop).move("b", 4));
    expect(await clock.settle(db.use(shop).both())).toEqual([6, 4]);
  });

  test("it runs on a member if it reads an index, because the log names no entries", async () => {
    const { db, writer, clock, warmUp } = await setUp();
    await warmUp(() => db.use(shop).having(1));

    await clock.settle(writer.put("shop/stock/c", { count: 1 }));

    expect(await clock.settle(db.use(shop).having(1))).toBe(1);
  });

  test("it needs no message again when its key has lost its lifetime", async () => {
    const { db, writer, clock, warmUp } = await setUp();
    await clock.settle(writer.use(shop).lend("b"));
    await warmUp(() => db.use(shop).both());

    await clock.settle(writer.use(shop).move("b", 3));
    await warmUp(() => db.use(shop).both());

    // The simulated clock stands still, so no message can arrive.
    expect(await Promise.race([db.use(shop).both(), nextTurn()])).toEqual([7, 3]);
  });

  test("an async query is not interrupted there, which could leave a rejection unhandled", async () => {
    const { db, writer, clock, warmUp } = await setUp();
    await clock.settle(writer.use(shop).move("b", 3));
    await warmUp(() => db.get("k"));
    const unhandled: unknown[] = [];
    const note = (error: unknown): void => void unhandled.push(error);
    process.on("unhandledRejection", note);
    onTestFinished(() => void process.off("unhandledRejection", note));

    expect(await clock.settle(db.use(shop).sum())).toBe(10);

    await nextTurn();
    expect(unhandled).toEqual([]);
  });

  test("it has the same results and errors as on a member", async () => {
    const { db, writer, clock, warmUp } = await setUp();
    await clock.settle(writer.use(shop).move("b", 3));
    await warmUp(() => db.get("k"));
    const outcomesOf = async (client: typeof db) => {
      const { forgiving, all, later, many, fail } = client.use(shop);
      const calls: (() => Promise<unknown>)[] = [
        () => forgiving("b"),
        () => forgiving(""),
        () => forgiving("x".repeat(20_000)),
        all,
        later,
        later,
        () => many(100),
        () => fail("sold out"),
      ];
      const outcomes: unknown[] = [];
      for (const call of calls)
        outcomes.push(await clock.settle(call().catch((error: object) => Object.entries(error))));
      return outcomes;
    };

    expect(await outcomesOf(db)).toEqual(await outcomesOf(writer));
  });
});

test("a query runs in the caller's thread only while its version is active", async () => {
  const [old, next] = [oldBilling(1), newBilling(2)];
  let modules = [old];
  const { db, cluster, clock, id, observe, warmUp } = await setUp(undefined, () => ({ modules }));
  await warmUp(() => db.use(old).total());
  expect(await observe(() => db.use(old).total())).toMatchObject({ asks: false, ms: 0 });
  expect((await clock.settle(db.use(next).total())).code).toBe("old");
  await expect(db.get("")).rejects.toMatchObject({ code: "RAFT_INVALID_COMMAND" });

  modules = [next];
  for (const other of cluster.ids.filter((each) => each !== id)) {
    await cluster.shutDown(other);
    await cluster.boot(other);
    await warmUp(() => db.use(old).total());
  }
  await clock.advance(1000);
  await warmUp(() => db.use(next).total());

  expect(await observe(() => db.use(next).total())).toMatchObject({ asks: false, ms: 0 });
  expect((await clock.settle(db.use(old).total())).code).toBe("new");
});
