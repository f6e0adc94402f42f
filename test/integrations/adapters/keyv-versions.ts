/** The tests that run with each version of Keyv. */

import type { Keyv } from "keyv";
import type { Keyv as Keyv5 } from "keyv-5";
import { expect, test } from "vitest";
import type { Client } from "../../../src/index.ts";
import { keyvStore } from "../../../src/integrations/adapters/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { HOUR_MS } from "./support.ts";

export function testVersion(version: 5 | 6, Class: typeof Keyv): void {
  const open = (db: Client, namespace?: string): Keyv =>
    new Class(keyvStore(db), namespace === undefined ? {} : { namespace });

  test("iterator and clear see only their own keys, with or without a namespace", async () => {
    await using db = await testCluster();
    const all = [undefined, "a", "a/b", "ab"].map((namespace) => open(db, namespace));
    for (const [n, keyv] of all.entries()) await keyv.set("k", n);

    for (const [n, keyv] of all.entries()) {
      expect(await entriesOf(keyv)).toEqual([["k", n]]);
      await keyv.clear();
      expect(await keyv.has("k")).toBe(false);
    }
  });

  test("the calls for many keys keep lifetimes, and have the results of this version", async () => {
    await using db = await testCluster();
    const keyv = open(db);
    const entries = [
      { key: "a", value: 1, ttl: HOUR_MS },
      { key: "b", value: 2 },
    ];

    expect(await keyv.setMany(entries)).toEqual([true, true]);
    expect(await keyv.getMany(["a", "b", "c"])).toEqual([1, 2, undefined]);
    await db.advance(2 * HOUR_MS);
    expect(await keyv.hasMany(["a", "b"])).toEqual([false, true]);
    expect(await keyv.deleteMany(["a", "b"])).toEqual(version === 5 ? false : [false, true]);
  });

  test("a get does not overtake a delete that is not awaited", async () => {
    await using db = await testCluster();
    const keyv = open(db);
    await keyv.set("k", 1);

    expect(await Promise.all([keyv.delete("k"), keyv.get("k")])).toEqual([true, undefined]);
  });
}

export function entriesOf(keyv: Keyv | Keyv5): Promise<unknown[]> {
  return Array.fromAsync((keyv as Keyv).iterator());
}
