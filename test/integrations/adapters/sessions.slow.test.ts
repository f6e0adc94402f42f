/** Tests the session store with express-session and @fastify/session. */

import { inspect, promisify } from "node:util";
import session from "express-session";
import { describe, expect, test } from "vitest";
import type { Client } from "../../../src/index.ts";
import {
  sessionStore,
  type SessionStoreOptions,
} from "../../../src/integrations/adapters/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { Gate, HOUR_MS, logIn, ODD_KEYS, SESSION_APPS } from "./support.ts";

const lastIndex = async (db: Client): Promise<number> => (await db.get("none")).index;

describe.each(Object.entries(SESSION_APPS))("%s", (_, startApp) => {
  test("a login and a change hold at another instance, until the logout", async () => {
    await using db = await testCluster();
    const [a, b] = await Promise.all([startApp(db), startApp(db.connect())]);
    const ask = await logIn(a);

    expect([await ask(`${b}/visit`), await ask(`${a}/visit`)]).toEqual(["ann 1", "ann 2"]);
    expect(await ask(`${b}/dump`)).toMatch(/^\["cookie",("__fastify\w+",)?"user","visits"\]$/);
    await ask(`${b}/logout`);
    expect([await ask(a), (await db.range()).entries]).toEqual(["guest 0", []]);
  });

  test.each(["/slow", "/slow-visit"])("a logout during %s stays a logout", async (path) => {
    await using db = await testCluster();
    const gate = new Gate();
    const [a, b] = await Promise.all([startApp(db, gate), startApp(db.connect())]);
    const ask = await logIn(a);
    await db.advance(HOUR_MS / 2);

    const slow = ask(a + path);
    await gate.arrived;
    await ask(`${b}/logout`);
    gate.open();

    expect(await slow).toMatch(/^ann/);
    expect([await ask(a), (await db.range()).entries]).toEqual(["guest 0", []]);
  });

  test("a slow request does not bring back a session that was regenerated", async () => {
    await using db = await testCluster();
    const gate = new Gate();
    const app = await startApp(db, gate);
    const ask = await logIn(app);

    const slow = ask(`${app}/slow-visit`);
    await gate.arrived;
    await ask(`${app}/regenerate`);
    gate.open();

    expect([await slow, await ask(app)]).toEqual(["ann 1", "guest 0"]);
  });

  test("a slow request that only reads does not undo the change of another one", async () => {
    await using db = await testCluster();
    const gate = new Gate();
    const app = await startApp(db, gate);
    const ask = await logIn(app);

    const slow = ask(`${app}/slow`);
    await gate.arrived;
    await ask(`${app}/visit`);
    gate.open();

    expect([await slow, await ask(app)]).toEqual(["ann 0", "ann 1"]);
  });

  test("many requests make one write, which keeps the session until it is idle", async () => {
    await using db = await testCluster();
    const app = await startApp(db);
    const ask = await logIn(app);

    for (let round = 0; round < 2; round += 1) {
      await db.advance(0.9 * HOUR_MS);
      const before = await lastIndex(db);
      const answers = await Promise.all(Array.from({ length: 20 }, () => ask(app)));
      expect(new Set([...answers, await ask(app)])).toEqual(new Set(["ann 0"]));
      expect(await lastIndex(db)).toBe(before + 1);
    }

    await db.advance(HOUR_MS + 1000);
    expect(await ask(app)).toBe("guest 0");
  });
});

function promisesOf(db: Client, options?: SessionStoreOptions) {
  const store = sessionStore(db, session, options) as ReturnType<typeof sessionStore>;
  return {
    get: promisify<string, Record<string, unknown> | null | undefined>((id, end) =>
      store.get(id, end),
    ),
    set: promisify<string, object, void>((id, data, end) => store.set(id, data, end)),
    compareAndSet: promisify<string, string, object, void>((id, generation, data, end) =>
      store.compareAndSet(id, generation, data, end),
    ),
    destroy: promisify<string, void>((id, end) => store.destroy(id, end)),
    all: promisify<unknown>((end) => store.all(end)),
    length: promisify<unknown>((end) => store.length(end)),
    clear: promisify((end: (error: unknown) => void) => store.clear(end)),
  };
}

test("a session of any id is kept apart, and ends after a day without a cookie that ends", async () => {
  await using db = await testCluster();
  const [store, other] = [promisesOf(db), promisesOf(db, { name: "other", ttlMs: 1000 })];
  await other.set("", { cookie: {} });
  for (const [n, id] of ODD_KEYS.entries()) await store.set(id, { cookie: { expires: null }, n });

  for (const [n, id] of ODD_KEYS.entries())
    expect(await store.get(id)).toMatchObject({ cookie: { expires: null }, n });
  expect(await other.all()).toMatchObject([{ id: "", cookie: { expires: null } }]);
  await other.clear();
  await db.advance(23 * HOUR_MS);
  expect([await store.length(), await other.length()]).toEqual([ODD_KEYS.length, 0]);
  await db.advance(HOUR_MS + 1000);
  expect((await db.range()).entries).toEqual([]);
});

test("a session is written if a request changes it back, or copies it to another id", async () => {
  await using db = await testCluster();
  const store = promisesOf(db);
  await store.set("a", { cookie: {}, n: 1 });
  const loaded = await store.get("a");

  for (const n of [2, 1]) await store.set("a", { ...loaded, n });
  await store.set("b", { ...loaded });

  expect(await store.all()).toMatchObject([
    { id: "a", n: 1 },
    { id: "b", n: 1 },
  ]);
});

test("the request that has created a session cannot undo its logout", async () => {
  await using db = await testCluster();
  const store = promisesOf(db);
  const created = { cookie: {}, n: 1 };
  await store.set("a", created);
  await store.set("a", Object.assign(created, { n: 2 }));
  expect(await store.get("a")).toMatchObject({ n: 2 });
  await new Promise((resolve) => sessionStore(db.connect()).destroy("a", resolve));

  await store.set("a", Object.assign(created, { n: 3 }));

  expect(await store.get("a")).toBeNull();
});

test("a session from all can be changed, but does not come back after its logout", async () => {
  await using db = await testCluster();
  const store = promisesOf(db);
  for (const id of ["a", "b"]) await store.set(id, { cookie: {}, n: 1 });
  const all = (await store.all()) as { id: string }[];
  await new Promise((resolve) => sessionStore(db.connect()).destroy("a", resolve));

  for (const each of all) await store.set(each.id, each);
  for (const each of all) await store.set(each.id, { ...each, n: 2 });

  expect(await store.all()).toMatchObject([{ id: "b", n: 2 }]);
});

test("a get does not overtake a set or a destroy that is not awaited", async () => {
  await using db = await testCluster();
  const store = promisesOf(db);

  const [, loaded] = await Promise.all([store.set("a", { cookie: {} }), store.get("a")]);
  const [, changed] = await Promise.all([store.set("a", { ...loaded, n: 1 }), store.get("a")]);
  const [, ended] = await Promise.all([store.destroy("a"), store.get("a")]);

  expect([loaded, changed, ended]).toMatchObject([{ cookie: {} }, { n: 1 }, null]);
});

test("a get does not overtake a compareAndSet, and a clear no set, that is not awaited", async () => {
  await using db = await testCluster();
  const store = promisesOf(db);
  await store.set("a", { cookie: {} });

  const [, saved] = await Promise.all([
    store.compareAndSet("a", "a", { cookie: {}, n: 1 }),
    store.get("a"),
  ]);
  await Promise.all([...[1, 2, 3].map((n) => store.set("b", { cookie: {}, n })), store.clear()]);

  expect([saved, await store.length()]).toMatchObject([{ n: 1 }, 0]);
});

test("a new session does not come back after its logout, also if no call is awaited", async () => {
  await using db = await testCluster();
  const [store, created] = [promisesOf(db), { cookie: {}, user: "ann" }];

  await Promise.all([store.set("a", created), store.destroy("a"), store.set("a", created)]);

  expect(await store.get("a")).toBeNull();
});

test("a millisecond that express-session loses of originalMaxAge is no change", async () => {
  await using db = await testCluster();
  const store = promisesOf(db);
  await store.set("a", { cookie: { originalMaxAge: HOUR_MS } });
  const [loaded, before] = [await store.get("a"), await lastIndex(db)];

  await store.set("a", { ...loaded, cookie: { originalMaxAge: HOUR_MS - 1 } });

  expect(await lastIndex(db)).toBe(before);
});

const of = (generation: string) => ({ cookie: {}, __fastifySessionMetadata: { generation } });

test("compareAndSet replaces only the expected generation, and writes no unchanged session", async () => {
  await using db = await testCluster();
  const store = promisesOf(db);
  const refused = { status: "rejected", reason: { code: "ENOENT" } };
  await expect(store.compareAndSet("a", "a", of("a"))).rejects.toMatchObject(refused.reason);
  await store.set("a", { cookie: {} });
  const [loaded, before] = [await store.get("a"), await lastIndex(db)];

  await store.compareAndSet("a", "a", { ...loaded });
  expect(await lastIndex(db)).toBe(before);
  const logins = ["b", "c"].map((generation) => store.compareAndSet("a", "a", of(generation)));

  expect(await Promise.allSettled(logins)).toMatchObject([{ status: "fulfilled" }, refused]);
  await expect(store.compareAndSet("a", "a", { ...loaded })).rejects.toMatchObject(refused.reason);
  await Promise.all([1, 2, 3].map((n) => store.compareAndSet("a", "b", { ...of("b"), n })));
  expect(await store.get("a")).toMatchObject({ ...of("b"), n: expect.any(Number) as number });
  await db.advance(25 * HOUR_MS);
  expect(await store.length()).toBe(0);
});

test("a cookie with expires: false keeps its session, as express-session documents", async () => {
  await using db = await testCluster();
  const store = promisesOf(db);

  await store.set("a", { cookie: { expires: false, originalMaxAge: false } });

  expect(await store.length()).toBe(1);
});

test("a loaded session does not show its id in a log, and a copy of it does not store the id", async () => {
  await using db = await testCluster();
  const store = promisesOf(db);
  await store.set("secret", { cookie: {} });
  const loaded = await store.get("secret");

  await store.set("copy", structuredClone(loaded) as object);

  expect(inspect(loaded)).not.toContain("secret");
  expect((await db.get("_sessions/default/copy")).value).not.toContain("quorate");
});

test("a cookie that has ended deletes its session, and one that ends in 1,000 years is stored", async () => {
  await using db = await testCluster();
  const store = promisesOf(db);

  await store.set("a", { cookie: { expires: new Date("3000-01-01") } });
  expect(await store.length()).toBe(1);
  await store.set("a", { cookie: { expires: new Date(0) } });
  expect(await store.length()).toBe(0);
});

test("a session store passes errors to the callback, and refuses wrong arguments", async () => {
  await using db = await testCluster();

  await expect(promisesOf(db).set("a", { cookie: {}, n: 1n })).rejects.toThrow("BigInt");
  await expect(promisesOf(db).set("a", { text: "x".repeat(2 ** 20) })).rejects.toThrow("1048576");
  expect(() => sessionStore(db, { name: "a/b" })).toThrow("name must be");
  expect(() => sessionStore(session as never)).toThrow("a result of connect or embed");
});
