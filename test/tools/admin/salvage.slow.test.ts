/** The rescue reads damaged files of LevelDB. LevelDB itself never opens them here. */

import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { assert, expect, test } from "vitest";
import { LevelTableStore } from "../../../src/tables/leveldb/level.ts";
import { contentOf, seal, type TableChange } from "../../../src/tables/records.ts";
import { covers, salvage } from "../../../src/tools/admin/salvage.ts";
import { temporaryFolder } from "../cli/support.ts";

const PREFIX = "data/0000000/";

/** Returns a database with two table files and a log. Each one overwrites and deletes records of the former. */
async function database(): Promise<string> {
  const folder = join(await temporaryFolder(), "state");
  for (const step of [1, 2, 3]) {
    const store = new LevelTableStore(folder);
    await store.open({ isNew: false });
    const changes = Array.from({ length: 600 / step }, (_, n): TableChange => {
      const path = `rows/${1000 + n * step}`;
      const value = Buffer.from(`step ${step} `.repeat(step === 3 ? 30 : 1));
      return [PREFIX + path, n % 7 === step ? undefined : seal(path, value)];
    });
    await store.batch(changes, { sync: true });
    await store.close();
  }
  return folder;
}

async function copyOf(folder: string): Promise<string> {
  const copy = join(await temporaryFolder(), "state");
  cpSync(folder, copy, { recursive: true });
  return copy;
}

async function rowsIn(folder: string): Promise<Map<string, string | undefined>> {
  const [store, rows] = [new LevelTableStore(folder), new Map<string, string | undefined>()];
  await store.open({ isNew: false });
  for await (const page of store.pages({ start: "", end: "~", reverse: false }))
    for (const [key, record] of page) {
      const value = contentOf(key.slice(PREFIX.length), record);
      rows.set(key, value && Buffer.from(value).toString());
    }
  await store.close();
  return rows;
}

function change(folder: string, name: RegExp, edit: (bytes: Buffer) => Uint8Array): void {
  const path = join(folder, readdirSync(folder).findLast((each) => name.test(each)) ?? "");
  writeFileSync(path, edit(readFileSync(path)));
}

test("an intact database is not changed", async () => {
  expect(await salvage(await database())).toBeUndefined();
});

test.each([/\.ldb$/, /\.log$/, /^MANIFEST/])(
  "one flipped bit in %s costs no record",
  async (name) => {
    const folder = await database();
    const expected = await rowsIn(await copyOf(folder));
    for (let n = 1; n <= 20; n += 1) {
      const copy = await copyOf(folder);
      change(copy, name, (bytes) => {
        const at = name.test("MANIFEST") ? n : Math.floor((n * (bytes.length - 1)) / 20);
        return bytes.with(at, (bytes[at] ?? 0) ^ (1 << (n % 8)));
      });

      expect(await salvage(copy, true)).toEqual([]);

      expect(await rowsIn(copy)).toEqual(expected);
    }
  },
);

test("all records that differ after wider damage lie in a reported range", async () => {
  const folder = await database();
  const expected = await rowsIn(await copyOf(folder));
  change(folder, /\.ldb$/, (bytes) => bytes.fill(0, 5000, 5512));

  const [gap, ...others] = (await salvage(folder)) ?? [];

  assert(gap !== undefined && others.length === 0);
  const found = await rowsIn(folder);
  const keys = [...expected.keys(), ...found.keys()];
  const wrong = keys.filter((key) => found.get(key) !== expected.get(key));
  expect(wrong).not.toEqual([]);
  expect(wrong.filter((key) => !covers(gap, key))).toEqual([]);
  expect(keys.filter((key) => !covers(gap, key))).not.toEqual([]);
});

test("a database whose list of files is unreadable is not taken for one without tables", async () => {
  const folder = await database();
  change(folder, /^MANIFEST/, (bytes) => bytes.fill(0, 10, 20));

  expect(await salvage(folder)).toBeUndefined();
});
