/** Tests the store for Keyv, also with cache-manager. `test/package/installed-keyv.separate.test.ts` runs the official suite. */

import { createCache } from "cache-manager";
import { Keyv as Keyv6 } from "keyv";
import { Keyv } from "keyv-5";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { keyvStore } from "../../../src/integrations/adapters/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { entriesOf, testVersion } from "./keyv-versions.ts";
import { Gate, HOUR_MS, ODD_KEYS } from "./support.ts";

describe.each([
  [5, Keyv as unknown as typeof Keyv6],
  [6, Keyv6],
] as const)("Keyv %i", (version, Class) => {
  testVersion(version, Class);
});

test("the calls of a store take effect in their order, also after one has failed", async () => {
  await using db = await testCluster();
  const store = keyvStore(db);
  const get = db.get.bind(db);
  // Without the order, each write would overtake the reads before it.
  db.get = (key) => db.put("pause", 1).then(() => get(key));

  const results = await Promise.all([
    store.set("k", 1),
    store.get("k"),
    store.set("k", new Map()).catch(() => "failed"),
    store.set("k", 2),
    store.get("k"),
    store.clear(),
    store.get("k"),
    store.set("k", 3),
    store.iterator().next(),
  ]);

  expect(results.filter(Boolean)).toEqual([1, "failed", 2, { done: false, value: ["k", 3] }]);
});

test("a batch may have more keys than its client has room for calls, and leaves room for others", async () => {
  await using db = await testCluster();
  const store = keyvStore(db);
  const keys = Array.from({ length: 10_500 }, (_, n) => `k${n}`);

  const [, last] = await Promise.all([
    store.setMany(keys.map((key) => ({ key, value: key }))),
    store.get("k10499"),
    db.get("other"),
  ]);

  expect([last, await store.getMany(keys)]).toEqual(["k10499", keys]);
  expect(await store.deleteMany(keys)).toBe(true);
  expect(await store.hasMany(keys)).not.toContain(true);
});

test("a batch that makes no progress ends at the time limit, and sends no more", async () => {
  await using db = await testCluster();
  const gate = new Gate();
  const get = vi.spyOn(db, "get").mockReturnValue(gate.opened.then(() => ({})));
  const batch = keyvStore(db)
    .getMany(Array.from({ length: 1500 }, (_, n) => `k${n}`))
    .catch((error) => error);

  await db.advance(HOUR_MS);
  gate.open();

  expect(await batch).toMatchObject({ code: "RAFT_TIMEOUT" });
  expect(get).toHaveBeenCalledTimes(1000);
});

test("the wait for earlier calls counts toward the time limit of a call", async () => {
  await using db = await testCluster();
  const [store, gate, limits] = [keyvStore(db), new Gate(), [] as unknown[]];
  db.put = (_key, _value, options) =>
    gate.opened.then(() => limits.push(options?.timeoutMs) as never);

  const writes = Promise.all([store.set("k", 1), store.set("k", 2)]);
  await db.advance(HOUR_MS);
  gate.open();
  await writes;

  expect(limits).toEqual([undefined, 1]);
});

test("a reader whose clock is ahead does not delete the value that another process stores", async () => {
  await using db = await testCluster();
  const [reader, writer] = [db, db.connect()].map((each) => new Keyv({ store: keyvStore(each) }));
  await writer?.set("k", "old", 10_000);
  const clock = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 10_001);
  onTestFinished(() => clock.mockRestore());

  const reads = Promise.all([reader?.get("k"), reader?.has("k"), entriesOf(reader as Keyv)]);
  await writer?.set("k", "new");
  await reads;

  expect(await writer?.get("k")).toBe("new");
});

test("each entry has its own lifetime, which is a day by default", async () => {
  await using db = await testCluster();
  const keyv = new Keyv({ store: keyvStore(db) });
  await Promise.all([keyv.set("none", 1), keyv.set("zero", 1, 0), keyv.set("past", 1, -5)]);
  await keyv.set("fraction", 1, HOUR_MS + 0.5);

  await db.advance(2 * HOUR_MS);
  await keyv.set("later", 1, 48 * HOUR_MS);
  expect(await entriesOf(keyv)).toEqual(["later", "none", "zero"].map((key) => [key, 1]));
  await db.advance(23 * HOUR_MS);
  expect(await entriesOf(keyv)).toEqual([["later", 1]]);
});

test("an entry of any key is kept apart, is listed with that key, and is cleared with its namespace", async () => {
  await using db = await testCluster();
  const open = (namespace: string) => new Keyv({ store: keyvStore(db), namespace });
  const [keyv, other] = [open("a"), open("ab")];
  await other.set("k", "other");
  for (const [n, key] of ODD_KEYS.entries()) await keyv.set(key, n);

  expect(await keyv.getMany([...ODD_KEYS])).toEqual([...ODD_KEYS.keys()]);
  expect(new Set(await entriesOf(keyv))).toEqual(new Set(ODD_KEYS.map((key, n) => [key, n])));
  await keyv.clear();
  expect((await db.range()).entries).toMatchObject([{ key: "_keyv/default/ab/ab:k" }]);
});

test("namespaces are kept apart and are cleared, also if Keyv does not put them into the keys", async () => {
  await using db = await testCluster();
  const all = ["a", "a:b", "a/b", ...ODD_KEYS].map(
    (namespace) => new Keyv({ store: keyvStore(db), namespace, useKeyPrefix: false }),
  );
  for (const [n, keyv] of all.entries()) await keyv.set("k", n);

  for (const [n, keyv] of all.entries()) {
    expect(await entriesOf(keyv)).toEqual([["k", n]]);
    await keyv.clear();
    expect(await keyv.get("k")).toBeUndefined();
  }
});

test("cache-manager shares a result between two instances", async () => {
  await using db = await testCluster();
  const caches = [db, db.connect()].map((each) =>
    createCache({ stores: [new Keyv6({ store: keyvStore(each) })], ttl: HOUR_MS }),
  );

  const results = [];
  for (const [n, cache] of caches.entries()) results.push(await cache.wrap("k", () => ({ n })));

  expect(results).toEqual([{ n: 0 }, { n: 0 }]);
});
