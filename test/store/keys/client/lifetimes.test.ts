/** Tests how reads tell the lifetime of a key, and how writes change or keep it. */

import { expect, test } from "vitest";
import { defineModule, table, type Client } from "../../../../src/index.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";

const MINUTE = 60_000;

type Step = "plain" | "ttl" | "keep" | "delete";

const codes = defineModule("codes", {
  tables: { all: table<number>() },
  commands: {
    write({ all }, key: string, steps: Step[]) {
      for (const step of steps)
        if (step === "delete") all.delete(key);
        else if (step === "keep") all.set(key, 2, { keepTtl: true, ttlMs: 3 * MINUTE });
        else all.set(key, 1, step === "ttl" ? { ttlMs: 2 * MINUTE } : undefined);
    },
  },
});

/** A call can take a few milliseconds of the cluster's time. */
async function minutesLeft(db: Client, key: string): Promise<number | undefined> {
  const { expiresInMs } = await db.get(key);
  return expiresInMs && Math.round(expiresInMs / MINUTE);
}

test("get, range and increment tell the rest of a lifetime, also in an idle cluster and after an election", async () => {
  await using db = await testCluster();
  await db.put("permanent", 1);
  await db.put("leased", 1, { lease: await db.grantLease() });
  expect(await db.increment("window", 1, { ttlMs: MINUTE })).toMatchObject({ expiresInMs: MINUTE });

  await db.advance(20_000);
  const [read, { entries }] = await Promise.all([db.get("window"), db.range()]);
  await db.killLeader();
  const later = await db.increment("window", 1, { ttlMs: MINUTE });

  expect(read.expiresInMs).toBeCloseTo(40_000, -1);
  expect(entries.map((each) => each.expiresInMs)).toEqual([undefined, undefined, read.expiresInMs]);
  expect(later.expiresInMs).toBeCloseTo(39_950, -2);
  expect(await db.increment("permanent")).not.toHaveProperty("expiresInMs");
  await db.advance((later.expiresInMs ?? 0) + 5);
  expect(await db.get("window")).toEqual({ index: expect.any(Number) as unknown });
});

test("expire changes only the lifetime, of a permanent key and of one with a lease, too", async () => {
  await using db = await testCluster();
  const lease = await db.grantLease();
  const written = await db.put("t/short", "a", { ttlMs: MINUTE });
  await db.put("t/permanent", "b");
  await db.put("t/leased", "c", { lease });
  const keys = ["short", "permanent", "leased"];

  for (const key of keys)
    expect(await db.table("t").expire(key, 5 * MINUTE)).toMatchObject({ status: "ok" });
  await lease.release();
  await db.advance(2 * MINUTE);

  expect(await db.get("t/short")).toMatchObject({ value: "a", modifiedIndex: written.index });
  for (const key of keys) expect(await minutesLeft(db, `t/${key}`)).toBe(3);
  await db.advance(3 * MINUTE + 5);
  expect((await db.range()).entries).toEqual([]);
});

test("expire revives no key, and leaves no lifetime for a later one", async () => {
  await using db = await testCluster();
  await db.put("expired", 1, { ttlMs: 10 });
  await db.advance(20);

  expect(await db.expire("expired", MINUTE)).toMatchObject({ status: "not-found" });
  await db.append("expired", "new");
  await db.advance(2 * MINUTE);

  expect(await db.get("expired")).toMatchObject({ value: "new" });
});

test("with keepTtl, each kind of write keeps the expiry of a key that exists, and gives ttlMs to a new one", async () => {
  await using db = await testCluster();
  const keep = { keepTtl: true, ttlMs: 9 * MINUTE };
  const writes: ((key: string) => Promise<unknown>)[] = [
    (key) => db.put(key, 2, keep),
    (key) => db.transaction((tx) => tx.put(key, 2, keep)),
    (key) => db.transaction({ then: [{ type: "put", key, value: 2, ...keep }] }),
    async (key) => {
      const { value } = await db.get(key);
      await db.compareAndSet(key, value ? { type: "value", value } : { type: "absent" }, 2, keep);
    },
  ];

  for (const [n, write] of writes.entries()) {
    const keys = [`short${n}`, `permanent${n}`, `new${n}`] as const;
    await db.put(keys[0], 1, { ttlMs: MINUTE });
    await db.put(keys[1], 1);
    for (const key of keys) await write(key);

    expect(await Promise.all(keys.map((key) => minutesLeft(db, key)))).toEqual([1, undefined, 9]);
    for (const key of keys) expect((await db.get(key)).value).toBe(2);
  }
});

test("a compare-and-set with keepTtl that deletes its key leaves no lifetime behind", async () => {
  await using db = await testCluster();
  await db.put("key", 1, { ttlMs: MINUTE });

  await db.compareAndSet("key", { type: "value", value: 1 }, undefined, { keepTtl: true });
  await db.append("key", "new");

  expect(await minutesLeft(db, "key")).toBeUndefined();
});

test.each<[Step[], number | undefined]>([
  [["keep"], 1],
  [["keep", "keep"], 1],
  [["ttl", "keep"], 2],
  [["plain", "keep"], undefined],
  [["delete", "keep"], 3],
  [["keep", "plain"], undefined],
])("a command with the writes %j leaves a lifetime of %s", async (steps, left) => {
  await using db = await testCluster({ modules: [codes] });
  await db.put("codes/all/key", 0, { ttlMs: MINUTE });

  await db.use(codes).write("key", steps);

  expect(await minutesLeft(db, "codes/all/key")).toBe(left);
  expect((await db.get("codes/all/key")).value).toBe(steps.at(-1) === "keep" ? 2 : 1);
});

test("invalid lifetimes are rejected", async () => {
  await using db = await testCluster();
  const lease = await db.grantLease();
  const invalid = { code: "RAFT_INVALID_COMMAND", outcome: "rejected" };

  for (const ttlMs of [0, 1.5, Infinity, undefined])
    await expect(db.expire("key", ttlMs as number)).rejects.toMatchObject(invalid);
  await expect(db.put("key", 1, { keepTtl: true, lease })).rejects.toMatchObject(invalid);
  await expect(db.put("key", 1, { keepTtl: 1 as never })).rejects.toMatchObject(invalid);
});
