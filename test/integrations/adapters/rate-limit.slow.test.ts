/** Tests the store for express-rate-limit. */

import { expect, onTestFinished, test, vi } from "vitest";
import type { Client } from "../../../src/index.ts";
import {
  rateLimitStore,
  type RateLimitStoreOptions,
} from "../../../src/integrations/adapters/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { Gate, HOUR_MS, limitedApp, ODD_KEYS } from "./support.ts";

const windowMs = 60_000;

function storeOn(db: Client, options?: RateLimitStoreOptions) {
  const store = rateLimitStore(db, "login", options);
  store.init({ windowMs });
  return store;
}

test("a window starts again, and Retry-After is right with a wrong clock", async () => {
  await using db = await testCluster();
  const app = await limitedApp(rateLimitStore(db, "login"), { windowMs, limit: 1 });
  const ask = async () => {
    const { status, headers } = await fetch(app);
    return [status, headers.get("retry-after")];
  };
  const now = Date.now.bind(Date);
  onTestFinished(() => void vi.restoreAllMocks());

  expect(await ask()).toEqual([200, null]);
  await db.advance(20_500);
  vi.spyOn(Date, "now").mockImplementation(() => now() + HOUR_MS);
  expect(await ask()).toEqual([429, "40"]);
  await db.advance(40_000);
  expect([await ask(), await ask()]).toEqual([
    [200, null],
    [429, "60"],
  ]);
});

/** Lets `around` delay, change or replace each write of the stores on this client. */
function intercept(db: Client, around: (write: () => Promise<unknown>) => Promise<unknown>): void {
  const transaction = db.transaction.bind(db) as (...all: unknown[]) => Promise<unknown>;
  db.transaction = ((...all: unknown[]) => around(() => transaction(...all))) as never;
}

test("resetTime is not after the end of the window, although the answer is late", async () => {
  await using db = await testCluster();
  intercept(db, (write) => write().then((answer) => db.advance(windowMs).then(() => answer)));

  const { resetTime } = await storeOn(db).increment("a");

  expect(resetTime.getTime()).toBeLessThanOrEqual(Date.now());
});

test("a delayed decrement does not lower the count of a later window", async () => {
  await using db = await testCluster();
  const [slow, gate] = [db.connect(), new Gate()];
  const [store, other] = [storeOn(slow), storeOn(db)];
  await store.increment("a");
  intercept(slow, (write) => gate.opened.then(write));

  const decrement = store.decrement("a");
  await db.advance(windowMs + 10);
  await other.increment("a");
  gate.open();
  await decrement;

  expect(await other.get("a")).toMatchObject({ totalHits: 1 });
});

test("each instance can take back its request, whichever has begun the window", async () => {
  await using db = await testCluster();
  const stores = [storeOn(db), storeOn(db.connect())];

  await Promise.all(stores.map((store) => store.increment("a")));
  await Promise.all(stores.map((store) => store.decrement("a")));

  expect(await storeOn(db).get("a")).toMatchObject({ totalHits: 0 });
});

test("each key of a stranger is counted apart, and expires", async () => {
  await using db = await testCluster();
  const store = storeOn(db);
  const body = JSON.parse('{ "toString": 1 }') as never;
  const keys = [...ODD_KEYS, undefined as never, body, "x".repeat(2 ** 23)];

  for (const hits of [1, 2])
    for (const key of keys) expect((await store.increment(key)).totalHits).toBe(hits);
  await db.advance(windowMs + 10);

  expect((await db.range()).entries).toEqual([]);
});

test("decrement keeps the window, and leaves no counter that is negative or permanent", async () => {
  await using db = await testCluster();
  const store = storeOn(db);
  await Promise.all([store.increment("a"), store.increment("a")]);

  await store.decrement("a");
  expect(await store.get("a")).toMatchObject({ totalHits: 1 });
  await Promise.all([store.decrement("a"), store.decrement("a")]);
  expect(await store.get("a")).toMatchObject({ totalHits: 0 });
  await db.advance(windowMs + 10);
  await store.decrement("a");

  expect([await store.get("a"), (await db.range()).entries]).toEqual([undefined, []]);
});

test("with the option limit, a flood writes nothing and lowers no count, until the window ends", async () => {
  await using db = await testCluster();
  const store = storeOn(db, { limit: 2 });
  for (let n = 0; n < 3; n += 1) await store.increment("a");
  const { index } = await db.get("none");

  // As with skipFailedRequests, for which each blocked request has failed.
  for (let n = 0; n < 100; n += 1) {
    expect((await store.increment("a")).totalHits).toBe(4);
    await store.decrement("a");
  }

  expect((await db.get("none")).index).toBe(index);
  await db.advance(windowMs + 10);
  expect((await store.increment("a")).totalHits).toBe(1);
});

test("a reset and a decrement of a counted request end a block that a store remembers", async () => {
  await using db = await testCluster();
  const store = storeOn(db, { limit: 1 });
  const hit = async () => (await store.increment("a")).totalHits;

  for (const undo of [
    () => store.resetKey("a"),
    () => store.resetAll(),
    () => Promise.all([store.decrement("a"), store.decrement("a")]),
  ]) {
    expect([await hit(), await hit()]).toEqual([1, 2]);
    await undo();
  }
  expect(await hit()).toBe(1);
});

test("with the option limit, the requests of a flood that time out are blocked, too", async () => {
  await using db = await testCluster();
  let writes = 0;
  intercept(db, async (write) => {
    const result = await write();
    if ((writes += 1) === 4) throw new Error("too late");
    return result;
  });
  const store = storeOn(db, { limit: 2 });

  const flood = await Promise.all([1, 2, 3, 4].map(() => store.increment("a")));

  expect(flood.map(({ totalHits }) => totalHits)).toEqual([1, 2, 3, 4]);
});

test.each([4, () => 4])(
  "a limit of the store that is lower than that of the limiter leaves no request uncounted: %#",
  async (limit) => {
    await using db = await testCluster();
    const open = () => limitedApp(rateLimitStore(db, "login", { limit: 1 }), { limit });
    const [a, b] = [await open(), await open()];

    const statuses = [];
    for (const app of [a, a, a, a, b]) statuses.push((await fetch(app)).status);

    expect(statuses).toEqual([200, 200, 200, 200, 429]);
  },
);

test("a store forgets the oldest of more than 10,000 blocked keys", async () => {
  await using db = await testCluster();
  const store = storeOn(db, { limit: 0 });
  const results = [{ status: "ok", expiresInMs: windowMs }, { status: "ok" }];
  let writes = 0;
  intercept(db, async () => ({ index: (writes += 1), status: "committed", results }));
  for (let n = 0; n <= 10_000; n += 1) await store.increment(`${n}`);

  await store.increment("1");
  expect(writes).toBe(10_001);
  await store.increment("0");
  expect(writes).toBe(10_002);
});
