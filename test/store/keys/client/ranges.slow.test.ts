/** Tests the one form of a range, `scan`, `deletePrefix`, and a watch without its state. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { defineModule, table } from "../../../../src/index.ts";
import type { Client, RangeOptions, RangePage, ScanOptions } from "../../../../src/index.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";

const shop = defineModule("shop", {
  tables: { items: table<string>() },
  queries: {
    page: ({ items }, range: string) => items.range(JSON.parse(range) as RangeOptions),
    async all({ items }, range: string) {
      const keys: string[] = [];
      for await (const { key } of items.scan(JSON.parse(range) as ScanOptions)) keys.push(key);
      return keys;
    },
  },
});

const BASE = "shop/items/";
const inStore = (key: string | undefined) => (key === undefined ? key : BASE + key);

/** Characters at which the end of a prefix is hard to compute. */
const text = fc.string({
  unit: fc.constantFrom("\0", "a", "b", "\ud7ff", "😀", "\u{10ffff}", "\uffff"),
  maxLength: 3,
});

async function fill(db: Client, keys: readonly string[], value = ""): Promise<void> {
  await Promise.all(keys.map((key) => db.put(key, value)));
}

async function keysOf(entries: AsyncIterable<{ readonly key: string }>): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of entries) keys.push(key);
  return keys;
}

test("the pages of a client, a table and a query have exactly the selected keys", async () => {
  await using db = await testCluster({ modules: [shop] });
  const all = [...new Set(await fc.sample(text, { numRuns: 150, seed: 1 }))]
    .filter(Boolean)
    .toSorted();
  await fill(db, ["shop/items", "shop/items0", ...all.map((key) => BASE + key)]);
  const ways: ((range: RangeOptions) => Promise<RangePage<{ readonly key: string }>>)[] = [
    (range) => db.table(shop, "items").range(range),
    (range) => db.use(shop).page(JSON.stringify(range)),
    ({ prefix = "", start, end, ...rest }) =>
      db.range({ prefix: BASE + prefix, start: inStore(start), end: inStore(end), ...rest }),
  ];
  const parts = { prefix: text, start: text, end: text, reverse: fc.boolean() };
  const limits = fc.integer({ min: 1, max: 40 });

  await fc.assert(
    fc.property(fc.record(parts, { requiredKeys: [] }), limits, async (range, limit) => {
      const { prefix = "", start = "", end, reverse = false } = range;
      const selected = all.filter(
        (key) => key.startsWith(prefix) && key >= start && (end === undefined || key < end),
      );
      for (const read of ways) {
        const pages = [await read({ ...range, limit })];
        for (let after; (after = pages.at(-1)?.next) !== undefined;)
          pages.push(await read({ ...range, limit, after }));

        const keys = pages.flatMap(({ entries }) =>
          entries.map(({ key }) => key.replace(BASE, "")),
        );
        expect(keys).toEqual(reverse ? selected.toReversed() : selected);
        expect(pages).toHaveLength(Math.max(1, Math.ceil(selected.length / limit)));
      }
    }),
  );
});

test("scan goes through all pages, also if large values end them early", async () => {
  await using db = await testCluster({ modules: [shop] });
  const keys = Array.from({ length: 1200 }, (_, n) => String(n).padStart(4, "0"));
  const stored = keys.map((key) => BASE + key);
  await fill(db, stored);
  await fill(db, stored.slice(0, 3), "x".repeat(200_000));

  expect(await keysOf(db.scan())).toEqual(stored);
  expect(await keysOf(db.table(shop, "items").scan({ reverse: true }))).toEqual(keys.toReversed());
  expect(await db.use(shop).all('{ "after": "0009" }')).toEqual(keys.slice(10));
  await expect(keysOf(db.scan({ limit: 5 } as never))).rejects.toThrow("limit is not an option");
});

test("deletePrefix deletes all keys with the prefix in parts, and no others", async () => {
  await using db = await testCluster();
  const keys = Array.from({ length: 2100 }, (_, n) => `user/7/${n}`);
  await fill(db, [...keys, "user/7", "user/70/a", "other/a"]);
  await fill(db, keys.slice(0, 20), "x".repeat(2 ** 20));

  expect(await db.deletePrefix("user/7/")).toBe(2100);
  expect(await db.table("other").deletePrefix("")).toBe(1);

  for (const prefix of ["", undefined])
    await expect(db.deletePrefix(prefix as string)).rejects.toThrow("a text that is not empty");
  await expect(db.table("user").deletePrefix(undefined as never)).rejects.toThrow("undefined");
  expect(await keysOf(db.scan())).toEqual(["user/7", "user/70/a"]);
});

test("if deletePrefix fails after its first part, the error says so, and its outcome is unknown", async () => {
  await using db = await testCluster();
  const keys = Array.from({ length: 4000 }, (_, n) => `user/${n}`);
  await fill(db, keys);
  const [other, events] = [db.connect(), db.watch({ prefix: "user/", state: false })];
  await events.next();

  const deleting = other.deletePrefix("user/").catch((error: unknown) => error);
  for (let deleted = 0; deleted < 2000;) deleted += (await events.next()).value.changes.length;
  await other.close();

  const message: unknown = expect.stringMatching(/^[12]000 keys were deleted, but then: /);
  expect(await deleting).toMatchObject({ code: "RAFT_STOPPED", outcome: "unknown", message });
});

test("a watch without the state delivers an empty state, and then the changes", async () => {
  await using db = await testCluster();
  const { index } = await db.put("t/old", 1);
  const events = db.table("t").watch({ state: false });

  const first = await events.next();
  await db.put("t/new", 2);

  expect(first.value).toEqual({ type: "state", index, changes: [] });
  expect((await events.next()).value).toMatchObject({ changes: [{ key: "new", value: 2 }] });
});

test("the state of a watch has only the fields of a change, also for a key with a lifetime", async () => {
  await using db = await testCluster();
  const { index } = await db.put("a", 1, { ttlMs: 60_000 });

  const { value } = await db.watch({ key: "a" }).next();

  expect(value?.changes).toEqual([{ type: "put", key: "a", value: 1, index }]);
});
