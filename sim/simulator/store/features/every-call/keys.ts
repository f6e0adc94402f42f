/** Tours of values, lifetimes, ranges, leases, elections, channels, and callbacks that fail. */

import { promisify } from "node:util";
import { pause } from "../../../../../src/raft/util/scope.ts";
import { rateLimitStore } from "../../../../../src/integrations/adapters/rate-limit.ts";
import {
  sessionStore,
  type SessionStore,
} from "../../../../../src/integrations/adapters/sessions.ts";
import type { ScanOptions } from "../../../../../src/store/keys/protocol/ranges.ts";
import type { Process } from "../../clients/process.ts";
import { shop } from "./module.ts";
import {
  AMOUNT,
  dateAt,
  expect,
  expectMonth,
  fail,
  failureOf,
  itemsOf,
  MONTH_MS,
} from "./session.ts";
import type { Tour } from "./session.ts";

export const values: Tour = async ({ store, clock }, name, signal) => {
  const rows = store.table(name);
  const value = { at: dateAt(clock.wallTime()), bytes: Uint8Array.of(1, 2), list: [null, "ü"] };
  const { index } = await rows.put("a", value, { ttlMs: MONTH_MS });
  const read = await rows.get("a");
  expect("a value", [read.value, read.modifiedIndex], [value, index]);
  expectMonth("a new key", read.expiresInMs);
  const swapped = await rows.compareAndSet("a", { type: "value", value }, 1, { keepTtl: true });
  expect("a compare-and-set", swapped.status, "ok");
  expectMonth("a key after keepTtl", (await rows.get("a")).expiresInMs);
  await rows.put("a", 2);
  expect("the lifetime after a put", (await rows.get("a")).expiresInMs, undefined);
  expect("the result of expire", (await rows.expire("a", MONTH_MS)).status, "ok");
  expectMonth("a key after expire", (await rows.range()).entries[0]?.expiresInMs);
  expect("expire of a missing key", (await rows.expire("z", MONTH_MS)).status, "not-found");

  await store.increment(`${name}/n`, 2, { ttlMs: MONTH_MS });
  const counted = await store.increment(`${name}/n`, 3, { ttlMs: 2 * MONTH_MS });
  expect("a counter", counted.value, 5);
  expectMonth("a counter", counted.expiresInMs);
  for (const byte of [1, 2]) await store.append(`${name}/b`, Uint8Array.of(byte));
  const { previous } = await rows.delete("b", { previous: true });
  expect("appended bytes", previous?.value, Uint8Array.of(1, 2));

  const amounts = store.table(name, AMOUNT);
  await failureOf("a value against its schema", amounts.put("c", -1), "RAFT_INVALID_COMMAND");
  const cache = await amounts.cache();
  signal.addEventListener("abort", () => cache.close());
  await store.transaction(async (tx) => {
    const own = tx.table(amounts);
    own.put("c", ((await own.get("a")) ?? 0) + 0.4, { ttlMs: MONTH_MS });
    own.delete("a");
  });
  const written = await amounts.get("c");
  expectMonth("a key of a transaction", written.expiresInMs);
  await cache.reached(written.index);
  expect("the cache of a table", [cache.has("a"), cache.get("c"), cache.size], [false, 2, 2]);
  const [state] = await itemsOf(amounts.watch({ key: "c", signal }), 1);
  expect("the state of a watch", state?.changes[0]?.value, 2);
  expect("a read that has waited for another transaction", await readInLine(store, `${name}/t`), 2);
};

/** After its conflict, the first transaction keeps the second one waiting. It has read 1, but the key was 2 when the second one started. */
async function readInLine(store: Process["store"], key: string): Promise<unknown> {
  let runs = 0;
  let second: Promise<unknown> | undefined;
  await store.transaction(async (tx) => {
    await tx.get(key);
    if ((runs += 1) > 2) return;
    await store.put(key, runs);
    if (runs === 1) return tx.put(key, 0);
    second = store.transaction((other) => other.get(key));
    second.catch(() => undefined);
  });
  return await second;
}

/** Writes of one moment share a log entry, but each keeps its own options. */
export const lifetimes: Tour = async ({ store, rng }, name) => {
  const rows = store.table<number>(name);
  const months = rng.shuffled([0, 0, 1, 2, 3, 1000]);
  await rows.put("z", 0, { ttlMs: MONTH_MS });
  await Promise.all([
    ...months.map((each, at) => rows.put(`${at}`, 0, { ttlMs: each * MONTH_MS || undefined })),
    rows.put("z", 1, { keepTtl: true }),
  ]);
  const found = (await itemsOf(rows.scan())).map(({ expiresInMs = 0 }) => expiresInMs / MONTH_MS);
  expect("the lifetimes in months", found.map(Math.round), [...months, 1]);
};

/** No kind of read shows a key after its lifetime, although the leader removes it a little later. */
export const expiry: Tour = async ({ store, kv, clock }, name) => {
  const stock = store.table(shop, "stock");
  // This asks for a read lease.
  await stock.get(name).then(() => pause(clock, 300));
  await store.use(shop).stock(name, 1, 200);
  await stock.get(name);
  await pause(clock, 105);
  const { expiresInMs = 0 } = await stock.get(name);
  expect("the rest of a lifetime", Math.max(expiresInMs, 100), 100);
  await pause(clock, 100);
  const shown = await Promise.all([
    ...[stock, kv.table(shop, "stock")].map(async (each) => (await each.get(name)).value === 1),
    stock.range({ start: name }).then(({ entries }) => entries[0]?.key === name),
    store.use(shop).has(name),
  ]);
  expect("the read that prolongs a lifetime", shown.indexOf(true), -1);
};

/** A blocked client passes again in the next window, from which no earlier request is taken back. */
export const windows: Tour = async ({ store, kv, clock }, name) => {
  const [first, second] = [rateLimitStore(store, name, { limit: 1 }), rateLimitStore(kv, name)];
  const counts: number[] = [];
  for (const limiter of [second, first, first, first, first]) {
    limiter.init({ windowMs: 1000, limit: 1 });
    if (counts.length === 4) await second.decrement("a");
    counts.push((await limiter.increment("a")).totalHits);
    await pause(clock, 380);
  }
  expect("the counts in two windows", counts, [1, 2, 3, 1, 2]);
  await first.increment("a").then(() => first.decrement("a"));
  expect("the count after a blocked request was taken back", (await second.get("a"))?.totalHits, 2);
};

/** Sessions and rate limits can be listed and cleared, and each name has its own. */
export const clearing: Tour = async ({ store }, name) => {
  const [own, other] = [sessionStore(store, { name }), sessionStore(store, { name: `${name}2` })];
  for (const each of [own, other])
    for (const id of "ab")
      await promisify<string, object, void>(each.set.bind(each))(id, { cookie: {} });
  expect(
    "the sessions",
    [await ids(own), await promisify(own.length.bind(own))()],
    [["a", "b"], 2],
  );
  await promisify(own.clear.bind(own))();
  expect("the sessions after clear", [await ids(own), await ids(other)], [[], ["a", "b"]]);

  const limiter = rateLimitStore(store, name, { limit: 1 });
  limiter.init({ windowMs: MONTH_MS, limit: 1 });
  const hit = async (key: string) => (await limiter.increment(key)).totalHits;
  for (const key of "aabb") await hit(key);
  await limiter.resetKey("a");
  expect("the counts after resetKey", [await hit("a"), await hit("b")], [1, 3]);
  await limiter.resetAll();
  expect("the counts after resetAll", [await hit("a"), await hit("b")], [1, 1]);
};

async function ids(sessions: SessionStore): Promise<string[]> {
  const all = await promisify(sessions.all.bind(sessions))();
  return (all as { id: string }[]).map(({ id }) => id);
}

/** A row that its schema refuses can be read and replaced, but fails a transaction. A refused transaction writes nothing. */
export const schemas: Tour = async ({ store }, name) => {
  const amounts = store.table(name, AMOUNT);
  await store.table(name).put("a", -1);
  expect("an invalid row", (await amounts.get("a")).value, -1);
  const reading = store.transaction((tx) => tx.table(amounts).get("a"));
  await failureOf("a transaction with that row", reading, "RAFT_VERSION_MISMATCH");
  const { status } = await amounts.compareAndSet("a", { type: "value", value: -1 }, 2);
  expect("a compare-and-set of that row", status, "ok");
  const refused = store.transaction((tx) => {
    tx.put(`${name}/b`, 3);
    tx.append(`${name}/a`, "text");
  });
  await failureOf("a text that is appended to a number", refused, "RAFT_INVALID_COMMAND");
  const [cache, seen] = [await amounts.cache(), [] as unknown[]];
  cache.forEach((value, key) => seen.push(key, value));
  expect("the rows of a cache", [seen, [...cache.values()]], [["a", 2], [2]]);
  cache.close();
};

/** Without faults, all messages arrive unchanged, without a gap, and only in their own channel. */
export const messages: Tour = async ({ store, kv }, name, signal) => {
  const sent = ["a\nb", dateAt(1), Uint8Array.of(1)];
  const expected = [...sent, ...sent].map((data) => ({ type: "message", data }));
  for (const durable of [true, false]) {
    const channel = store.channel(name, { durable });
    const events = await kv.channel(name, { durable }).subscribe({ signal });
    const others = [
      kv.channel(`${name}/b`, { durable }),
      store.channel(name, { durable: !durable }),
    ];
    const noise = others.map((other) => other.publish(0));
    await Promise.all([...noise, ...sent.map((data) => channel.publish(data))]);
    for (const data of sent) await channel.publish(data);
    expect("the events of a channel", await itemsOf(events, expected.length), expected);
  }
};

/** The caller gets the error of its callback, and nothing stays locked. */
export const callbacks: Tour = async ({ store }, name, signal) => {
  const calls = {
    lock: () => store.lock(name).run(fail, { signal }),
    election: () => store.election(name, { value: 0 }).run(fail, { signal }),
    load: () => store.register(name, { address: "host:1", load: fail }),
    query: () => store.use(shop).fail(),
    "async query": () => store.use(shop).failLater(),
  };
  for (const [subject, call] of [calls, calls].flatMap((each) => Object.entries(each)))
    await failureOf(`a failing ${subject}`, call(), "E_OWN");
};

export const ranges: Tour = async ({ store, rng }, name) => {
  const rows = store.table<number>(name);
  const all = ["a", "a/1", "a/2", "ab", "b", "b/1", "c"];
  await Promise.all(all.map((key, at) => rows.put(key, at)));
  for (let turns = 3; turns > 0; turns -= 1) {
    const some = (): string | undefined => (rng.chance(400_000) ? rng.pick(all) : undefined);
    const range: ScanOptions = { prefix: some(), start: some(), reverse: rng.chance(500_000) };
    const end = some();
    const { prefix = "", start = "", reverse } = range;
    const keys = all.filter((key) => key.startsWith(prefix) && key >= start && key < (end ?? "z"));
    const expected = reverse === true ? keys.toReversed() : keys;
    const subject = `the range ${JSON.stringify({ ...range, end })}`;
    const scanned = await itemsOf(rows.scan({ ...range, end }));
    expect(
      subject,
      scanned.map(({ key }) => key),
      expected,
    );
    let page = await rows.range({ ...range, end, limit: 2 });
    const paged = [...page.entries];
    while (page.more) {
      page = await rows.range({ ...range, end, after: page.next });
      paged.push(...page.entries);
    }
    expect(
      `${subject} in pages`,
      paged.map(({ key }) => key),
      expected,
    );
  }
  expect("the number of deleted keys", await rows.deletePrefix("a"), 4);
  const left = await itemsOf(store.scan({ prefix: `${name}/` }));
  expect(
    "the keys after deletePrefix",
    left.map(({ value }) => value),
    [4, 5, 6],
  );
  expect("the number of deleted keys", await store.deletePrefix(`${name}/`), 3);
};

export const leases: Tour = async ({ store, rng }, name, signal) => {
  const lease = await store.grantLease({ ttlMs: 60_000 });
  signal.addEventListener("abort", () => void lease.release());
  await store.put(`${name}/a`, 1, { lease });
  const listed = (await store.listLeases()).find(({ id }) => id === lease.id);
  expect("a listed lease", [listed?.ttlMs, listed?.keys, listed?.locks], [60_000, 1, 0]);
  await store.lock(name).run(async (lock) => {
    const holders = (await store.listLocks()).filter((each) => each.name === name);
    expect(
      "the holders of a lock",
      holders.map(({ token }) => token),
      [lock.token],
    );
  });
  if (rng.chance(500_000)) await lease.release();
  else await store.revokeLease(lease.id);
  const { value } = await store.get(`${name}/a`);
  if (!lease.signal.aborted) expect("the key of a lease that has ended", value, undefined);
  await failureOf(
    "a put with that lease",
    store.put(`${name}/b`, 1, { lease }),
    "RAFT_OWNERSHIP_LOST",
  );
  expect("the role of the leader", (await store.waitForLeader()).role, "leader");
};

export const elections: Tour = async ({ store }, name, signal) => {
  const election = store.election(name, { value: { name } });
  const leaders = election.watch({ signal })[Symbol.asyncIterator]();
  const expectNext = async (subject: string, leader: unknown): Promise<void> =>
    expect(subject, await leaders.next(), { value: leader, done: false });
  await expectNext("the leader of a new election", undefined);
  const watch = store.watch({ key: `${name}.key`, state: false, signal });
  await store.put(`${name}.key`, 1);
  expect("the state of a watch without keys", (await itemsOf(watch, 1))[0]?.changes, []);
  let hasLost = false;
  await election.run(
    async (leader) => {
      const { value } = await leaders.next();
      hasLost ||= leader.signal.aborted;
      if (!hasLost) expect("the leader", value, { name });
    },
    { signal },
  );
  if (hasLost) return;
  // The watch repeats the leader if it has written its key again.
  for (let { value } = await leaders.next(); value !== undefined; { value } = await leaders.next())
    expect("the leader after the election", value, { name });
};
