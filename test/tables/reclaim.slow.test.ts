/** Tests that the space of deleted records in LevelDB returns to the file system. */

import { randomBytes } from "node:crypto";
import { readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { Level } from "level";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { systemClock } from "../../src/raft/interfaces/clock.ts";
import type { Database } from "../../src/tables/leveldb/level-database.ts";
import { levelTables } from "../../src/tables/leveldb/level.ts";
import { temporaryFolder } from "../tools/cli/support.ts";
import { MIB } from "../support/disks.ts";

const codec = { encode: (value: Uint8Array) => value, decode: (bytes: Uint8Array) => bytes };

afterEach(() => void vi.restoreAllMocks());

async function open(folder: string) {
  const tables = levelTables(folder);
  const table = tables.table("values", codec);
  const { durable, files } = tables;
  if (durable === undefined) throw new Error("the tables are not durable");
  const index = await durable.open("store");
  onTestFinished(() => durable.close());
  return { table, durable, files, index };
}

/** Returns tables with 16 MiB in `count` records. Their keys contain what LevelDB prints between keys. */
async function filled(count: number, flushes = 8) {
  const folder = await temporaryFolder();
  const { table, durable, files } = await open(folder);
  const keys = Array.from({ length: count }, (_, at) => `é\n' @ 1 : 1 ${1_000_000 + at}`);
  for (const [at, key] of keys.entries()) {
    table.set(key, randomBytes((16 * MIB) / count));
    if ((at + 1) % (count / flushes) === 0) await durable.flush(1, []);
  }
  const usedMib = async (): Promise<number> => {
    let bytes = 0;
    for (const name of await readdir(folder))
      bytes += (await stat(join(folder, name)).catch(() => undefined))?.size ?? 0;
    return bytes / MIB;
  };
  return { folder, table, durable, files, keys, usedMib };
}

/** Ends the pause between two rounds of probes. */
function skipPause(): void {
  const later = systemClock.now() + 60_000;
  vi.spyOn(systemClock, "now").mockReturnValue(later);
}

test.each([64, 16_384])(
  "the space of %i deleted records returns, also after a restart",
  async (count) => {
    const { folder, table, durable, keys, usedMib } = await filled(count);
    for (const key of keys.slice(1)) table.delete(key);
    await durable.flush(2, []);
    await durable.close();

    const again = await open(folder);
    await again.durable.reclaim?.("usual");

    expect(await usedMib()).toBeLessThan(2);
    expect(keys.filter((key) => again.table.get(key) !== undefined)).toEqual(keys.slice(0, 1));
  },
);

test("the space of values that were replaced by short ones returns", async () => {
  const { table, durable, keys, usedMib } = await filled(64);
  for (const key of keys) table.set(key, Uint8Array.of(1));
  await durable.flush(2, []);

  await durable.reclaim?.("usual");

  expect(await usedMib()).toBeLessThan(2);
});

test("the space returns although LevelDB is still turning its write buffer into a file", async () => {
  let release: (() => void) | undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  const prototype = Level.prototype as Database;
  vi.spyOn(prototype, "compactRange").mockImplementationOnce(async function (
    this: Database,
    ...range
  ) {
    await released;
    await this.compactRange(...range);
  });
  const { table, durable, keys, usedMib } = await filled(64, 1);
  for (const key of keys) table.delete(key);
  await durable.flush(2, []);

  const reclaiming = durable.reclaim?.("usual");
  release?.();
  await reclaiming;

  expect(await usedMib()).toBeLessThan(2);
});

test("garbage that leaves the write buffer after a probe is found without another write", async () => {
  // With a clock that stands still, no sync is slow. So the second buffer may have 6 MiB.
  skipPause();
  const { table, durable, keys, usedMib } = await filled(64, 1);
  await durable.reclaim?.("usual");
  const added = keys.slice(0, 22).map((key) => `added ${key}`);
  for (const key of added) table.set(key, randomBytes(MIB / 4));
  await durable.flush(2, []);
  for (const key of added) table.delete(key);
  await durable.flush(3, []);
  skipPause();
  await durable.reclaim?.("usual");
  const before = await usedMib();

  skipPause();
  await durable.reclaim?.("urgent");

  expect(before).toBeGreaterThan(21);
  expect(await usedMib()).toBeLessThan(18);
});

test("a member with a full disk rewrites nothing after it has sent its files", async () => {
  const { durable, files } = await filled(64);
  skipPause();
  await durable.reclaim?.("thorough");
  let sent = 0;
  for await (const part of files?.read(() => undefined) ?? []) sent += part.length;
  // Each compaction of a slice begins with a delete.
  const writes = vi.spyOn(Level.prototype, "del");

  skipPause();
  await durable.reclaim?.("thorough");

  expect(sent).toBeGreaterThan(16 * MIB);
  expect(writes).not.toHaveBeenCalled();
});

test("a wrong estimate of the garbage does not cause one compaction after another", async () => {
  const { durable } = await filled(64, 1);
  vi.spyOn(Level.prototype as Database, "approximateSize").mockResolvedValue(64 * MIB);
  const writes = vi.spyOn(Level.prototype, "del");
  await durable.reclaim?.("usual");
  const compactions = writes.mock.calls.length;

  skipPause();
  await durable.reclaim?.("usual");

  expect(compactions).toBeGreaterThan(0);
  expect(writes).toHaveBeenCalledTimes(compactions);
});

test("the space of a few scattered records returns if the disk is full", async () => {
  const { table, durable, keys, usedMib } = await filled(1024);
  for (const [at, key] of keys.entries()) if (at % 8 === 0) table.delete(key);
  await durable.flush(2, []);

  await durable.reclaim?.("thorough");

  expect(await usedMib()).toBeLessThan(15);
});

test("a long read does not make a compaction double the files, and the space returns after it", async () => {
  const { table, durable, keys, usedMib } = await filled(64);
  await durable.reclaim?.("thorough");
  const reading = table.range();
  await reading.next();
  for (const key of keys.slice(0, 16)) table.delete(key);
  await durable.flush(2, []);

  await durable.reclaim?.("thorough");
  const during = await usedMib();
  await reading.return?.();
  await durable.reclaim?.("thorough");

  expect(during).toBeLessThan(18);
  expect(await usedMib()).toBeLessThan(13);
});

test.each(["usual", "thorough"] as const)(
  "the files that a read has kept during a compaction are removed after it, with the effort %s",
  async (effort) => {
    const { table, durable, usedMib } = await filled(64);
    // A read keeps only table files. LevelDB would write them in its own time.
    await durable.reclaim?.("thorough");
    const reading = table.range();
    await reading.next();
    await durable.discard?.();
    const during = await usedMib();
    await reading.return?.();

    await durable.reclaim?.(effort);
    await durable.reclaim?.(effort);

    expect(during).toBeGreaterThan(8);
    expect(await usedMib()).toBeLessThan(2);
  },
);

test("a discarded state takes no space, and counts as missing at the next start", async () => {
  const { folder, durable, keys, usedMib } = await filled(64);

  await durable.discard?.();
  const used = await usedMib();
  await durable.close();

  const again = await open(folder);
  expect(used).toBeLessThan(2);
  expect([again.index, again.table.get(keys[0] ?? "")]).toEqual([0, undefined]);
});
