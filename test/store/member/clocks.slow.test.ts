/** Tests of real members whose wall clocks can be wrong, and of the lifetime of keys. */

import { expect, onTestFinished, test } from "vitest";
import type { Clock } from "../../../src/raft/interfaces/clock.ts";
import { Client } from "../../../src/store/client/client.ts";
import { STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import { defineModule, table } from "../../../src/store/modules/protocol/define-module.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { Cluster, type JournalOptions } from "../../support/cluster.ts";
import { WallTime } from "../../../src/store/state/wall-time.ts";
import { memoryTables } from "../../../src/tables/memory.ts";

const HOUR = 3_600_000;

const codes = defineModule("codes", {
  tables: { all: table<string>().count("total") },
  commands: {
    add({ all }, key: string) {
      all.set(key, "1234", { ttlMs: 10_000 });
    },
    use: ({ all }, key: string) => all.has(key),
  },
  queries: { has: ({ all }, key: string) => all.has(key) },
});

async function start(size: number) {
  /** The milliseconds by which the wall clock of each member is ahead. */
  const errors = new Map<string, number>();
  const cluster: Cluster = Cluster.prepare({
    size,
    node: (id) => {
      const own: Clock = {
        now: () => clock.now(),
        wallTime: () => clock.wallTime() + (errors.get(id) ?? 0),
        setTimer: (ms, callback) => clock.setTimer(ms, callback),
        defer: (callback) => clock.defer(callback),
        soon: (callback) => clock.soon(callback),
      };
      const store = kvStore({ clock: own, modules: [codes] });
      return { ...store, clock: own } as unknown as JournalOptions;
    },
  });
  const { clock } = cluster;
  const clients: Client[] = [];
  const connect = (...ids: string[]): Client => {
    const link = cluster.network.clientLink(`client ${clients.length}`);
    const endpoints = ids.map((id) => `${id}:1`);
    const client = Client.connect({ endpoints, link, clock, random: cluster.random });
    clients.push(client);
    return client;
  };
  const restart = async (downMs: number, ids = cluster.ids): Promise<void> => {
    for (const { id } of cluster.running) cluster.crash(id);
    await clock.advance(downMs);
    for (const id of ids) await cluster.boot(id);
  };
  await restart(0);
  const leader = (await cluster.leader()).id;
  const others = cluster.ids.filter((id) => id !== leader);
  onTestFinished(async () => {
    for (const client of clients) await clock.settle(client.close());
    await cluster.stop();
  });
  return { cluster, clock, errors, leader, others, connect, restart, db: connect(...cluster.ids) };
}

type World = Awaited<ReturnType<typeof start>>;

/** Declares a schedule for each minute. Returns a function that returns the time until its next occurrence. */
async function everyMinute({ cluster, clock, db }: World): Promise<() => Promise<number>> {
  await clock.settle(db.schedule("s", { cron: "* * * * *", queue: "q", overlap: "allow" }));
  await clock.advance(2_000);
  return async () => {
    const query = { type: "schedules", after: undefined, limit: 1 };
    const { answer } = await clock.settle((await cluster.leader()).read(query as never));
    const { schedules } = answer as unknown as { schedules: { next: number }[] };
    return (schedules[0]?.next ?? NaN) - clock.wallTime();
  };
}

test.each([8 * HOUR, -8 * HOUR, 90_000])(
  "schedules and keys follow the majority while the leader's clock is wrong by %d ms",
  async (offsetMs) => {
    const world = await start(3);
    const { cluster, clock, db, errors, leader } = world;
    const untilNext = await everyMinute(world);
    await clock.settle(db.put("code", "1", { ttlMs: 80_000 }));

    errors.set(leader, offsetMs);
    await clock.advance(3_000);

    expect(await untilNext()).toBeLessThanOrEqual(60_000);
    const { members } = cluster.node(leader).status();
    const wrong = members.filter(({ clockOffsetMs }) => clockOffsetMs !== undefined);
    expect(wrong.map(({ id }) => id)).toEqual([leader]);
    expect(wrong[0]?.clockOffsetMs).toBeCloseTo(offsetMs, -2);
    expect(cluster.log.join()).toContain(
      `the clock of ${leader} is ${Math.abs(offsetMs) / 1000}.0 s`,
    );
    await clock.advance(65_000);
    expect(await untilNext()).toBeGreaterThan(0);
    expect(await untilNext()).toBeLessThanOrEqual(60_000);
    expect((await clock.settle(db.get("code"))).value).toBe("1");
  },
);

test("if one member is down and the clock of another jumps, the steady clock counts", async () => {
  const world = await start(3);
  const { cluster, clock, errors, leader, others } = world;
  const untilNext = await everyMinute(world);
  cluster.crash(others[0] as string);
  await clock.advance(6_000);

  errors.set(leader, 8 * HOUR);
  await clock.advance(65_000);

  expect(await untilNext()).toBeGreaterThan(0);
  expect(await untilNext()).toBeLessThanOrEqual(60_000);
});

test("while no majority agrees on the time, writes go on and no key ends early", async () => {
  const { cluster, clock, db, errors, restart } = await start(3);
  await clock.settle(db.put("before", "1", { ttlMs: HOUR }));
  errors.set("n1", 8 * HOUR);

  await restart(20_000, ["n1", "n2"]);
  await clock.settle(db.put("after", "1", { ttlMs: 15_000 }));
  await clock.advance(2_000);
  await cluster.boot("n3");
  await clock.advance(3_000);

  expect(cluster.log.join()).toContain("no majority of the members agrees on the time");
  const { entries } = await clock.settle(db.range());
  expect(entries.map(({ key }) => key)).toEqual(["after", "before"]);
});

test.each([1, 3])("a cluster of %d recovers after all clocks were wrong", async (size) => {
  const world = await start(size);
  const { cluster, clock, errors } = world;
  const untilNext = await everyMinute(world);
  for (const id of cluster.ids) errors.set(id, 8 * HOUR);
  await clock.advance(3_000);
  expect(await untilNext()).toBeGreaterThan(7 * HOUR);

  errors.clear();
  await clock.advance(1_000);

  expect(await untilNext()).toBeLessThanOrEqual(60_000);
});

/** Each of them returns whether it sees the key. */
const OBSERVERS: Record<string, (db: Client) => Promise<boolean>> = {
  get: async (db) => (await db.get("codes/all/a")).value !== undefined,
  range: async (db) => (await db.range()).entries.length > 0,
  query: (db) => db.use(codes).has("a"),
  command: (db) => db.use(codes).use("a"),
  condition: async (db) =>
    (await db.compareAndSet("codes/all/a", { type: "absent" }, "x")).status !== "ok",
  increment: (db) =>
    db.increment("codes/all/a").then(
      () => false,
      () => true,
    ),
  watch: async (db) => {
    for await (const { changes } of db.watch({ prefix: "codes/" })) return changes.length > 0;
    throw new Error("the watch has ended");
  },
};

test.each(
  Object.entries(OBSERVERS).flatMap(([name, sees]) => [1, 3].map((size) => ({ name, sees, size }))),
)(
  "$name sees no key whose lifetime ended while all $size members were down",
  async ({ sees, size }) => {
    const { clock, db, restart } = await start(size);
    await clock.settle(db.use(codes).add("a"));

    await restart(15_000);

    expect(await clock.settle(sees(db))).toBe(false);
  },
);

test("a key lasts for its lifetime on each member, however often the cluster restarts", async () => {
  const { cluster, clock, db, connect, restart } = await start(3);
  await clock.settle(db.put("code", "1", { ttlMs: 30_000 }));
  const end = clock.now() + 30_000;
  for (let count = 0; count < 3; count += 1) {
    await restart(3_000);
    await cluster.leader();
  }
  const clients = cluster.ids.map((id) => connect(id));
  const read = () =>
    clock.settle(Promise.all(clients.map(async (each) => (await each.get("code")).value)));

  await clock.advance(end - 200 - clock.now());
  expect(await read()).toEqual(["1", "1", "1"]);
  await clock.advance(end + 2 - clock.now());
  expect(await read()).toEqual([undefined, undefined, undefined]);
});

test("only a read of an overdue key waits, and a local read never does", async () => {
  const { cluster, clock, db, errors, leader, others, connect } = await start(3);
  const [follower = ""] = others;
  const reader = connect(follower);
  await clock.settle(db.put("permanent", "1"));
  await clock.settle(db.put("code", "1", { ttlMs: 10_000 }));
  await clock.settle(reader.get("code"));
  // This error is too small to be noticed.
  errors.set(follower, 900);
  await clock.advance(9_500);
  const before = clock.now();

  expect((await clock.settle(reader.get("code", { consistency: "local" }))).value).toBe("1");
  expect((await clock.settle(reader.range({ start: "d" }))).entries).toHaveLength(1);
  expect((await clock.settle(reader.get("permanent"))).value).toBe("1");
  expect(clock.now() - before).toBeLessThan(100);
  const { lastIndex } = cluster.node(leader).status();
  expect(await clock.settle(reader.get("code"))).toMatchObject({
    value: undefined,
    index: lastIndex + 1,
  });
});

test("a read through an index waits for an overdue row", async () => {
  const { clock, db, errors, others, connect } = await start(3);
  const [follower = ""] = others;
  const { total } = connect(follower).table(codes, "all");
  await clock.settle(db.use(codes).add("code"));
  await clock.settle(total.get());
  errors.set(follower, 900);
  await clock.advance(9_500);

  expect(await clock.settle(total.get({ consistency: "local" }))).toBe(1);
  expect(await clock.settle(total.get())).toBe(0);
});

test("no read waits at the former end of an extended lifetime", async () => {
  const { clock, db, errors, others, connect } = await start(3);
  const [follower = ""] = others;
  const reader = connect(follower);
  await clock.settle(db.put("code", "1", { ttlMs: 10_000 }));
  await clock.settle(db.expire("code", 20_000));
  await clock.settle(reader.get("code"));
  errors.set(follower, 900);
  await clock.advance(9_500);
  const before = clock.now();

  expect((await clock.settle(reader.get("code"))).expiresInMs).toBeGreaterThan(9_000);
  expect((await clock.settle(reader.range())).entries).toHaveLength(1);
  expect(clock.now() - before).toBeLessThan(100);
});

test("increment with ttlMs counts within a window that begins with the key", async () => {
  const { clock, db } = await start(1);
  const count = async () => (await clock.settle(db.increment("n", 1, { ttlMs: 1_000 }))).value;
  await clock.settle(db.transaction((tx) => tx.increment("n", 1, { ttlMs: 1_000 })));

  await clock.advance(600);
  expect(await count()).toBe(2);
  await clock.advance(600);
  expect(await count()).toBe(1);
  await clock.advance(1_100);
  expect(await count()).toBe(1);
});

test("the dates of jobs stay the same after outages, also if the clock of a client is wrong", async () => {
  const { clock, db, restart, cluster } = await start(3);
  await clock.advance(2_000);
  const queue = db.queue("q");
  const addedAt = new Map<string, number>();
  const add = async (id: string): Promise<void> => {
    await clock.settle(queue.enqueue(null, { id }));
    addedAt.set(id, clock.wallTime());
  };
  await add("done");
  await add("cancelled");
  await clock.settle(queue.cancel("cancelled"));
  await restart(20_000);
  await add("waiting");
  await restart(HOUR);
  const stop = new AbortController();
  await clock.settle(queue.configure({ maxRunning: 1 }));
  const workedAt = clock.wallTime();
  await clock.settle(queue.work(() => stop.abort(), { signal: stop.signal, concurrency: 1 }));
  await restart(20_000);
  await clock.settle(db.put("key", 1));
  const wrong: Clock = {
    now: () => clock.now(),
    wallTime: () => clock.wallTime() + 5 * HOUR,
    setTimer: (ms: number, callback: () => void) => clock.setTimer(ms, callback),
    defer: (callback: () => void) => clock.defer(callback),
    soon: (callback: () => void) => clock.soon(callback),
  };
  const link = cluster.network.clientLink("reader");
  const reader = Client.connect({ endpoints: ["n1:1"], link, clock: wrong });

  for (const [id, time] of addedAt) {
    const job = await clock.settle(reader.queue("q").get(id));
    expect([id, job?.state]).toEqual([id, id]);
    expect(Math.abs(Number(job?.addedAt) - time)).toBeLessThan(1_000);
  }
  const { startedAt, endedAt } = (await clock.settle(reader.queue("q").get("done"))) ?? {};
  for (const date of [startedAt, endedAt])
    expect(Math.abs(Number(date) - workedAt)).toBeLessThan(1_000);
  await clock.settle(reader.close());
});

test("a long outage keeps its place among any number of short ones", () => {
  const wallTime = new WallTime(memoryTables(), STORE_BOUNDS.wallPeriods);
  wallTime.onStamp(1_000_000, 0);
  wallTime.onStamp(undefined, 100);
  wallTime.onStamp(2_000_000, 110);

  for (let election = 1; election <= 1_000; election += 1)
    wallTime.onStamp(2_000_000 + election, 1_000 * election);

  expect([99, 105].map((time) => wallTime.originOf(time))).toEqual([1_000_000, 2_000_000]);
  expect(wallTime.originOf(1_000_000)).toBe(2_001_000);
});
