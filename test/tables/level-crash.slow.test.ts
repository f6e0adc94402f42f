/**
 * Tests that `level` keeps the promises of `TableStore` (see `src/tables/records.ts`): after a process was
 * killed during a write, after a power failure has truncated its journal, and after any bit has flipped.
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { cp, mkdtemp, readdir, readFile, rm, stat, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { LevelTableStore } from "../../src/tables/leveldb/level.ts";
import { Rng } from "../../sim/simulator/util/random.ts";
import { seed } from "../support/seed.ts";

/**
 * `SEED=... npx vitest run test/tables/level-crash` repeats the sizes, cuts and flips, but not the timing of the
 * processes.
 */
const ROUNDS = 5;
const CUTS = 3;
const PARTS = 5;

let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "quorate-crash-"));
});

afterEach(async () => {
  await rm(folder, { recursive: true });
});

const MODULE = new URL("../../dist/src/tables/leveldb/level.js", import.meta.url).href;

/**
 * Writes numbered batches until it is killed. Each batch adds `PARTS` records and replaces the marker of the batch
 * before it; every `syncEvery`th batch is synced. Prints a line per batch: its number, whether it was synced, and the
 * name and size of the journal of `level`.
 */
const WRITER = `
  import { readdirSync, statSync, writeSync } from "node:fs";
  import { join } from "node:path";
  import { LevelTableStore } from ${JSON.stringify(MODULE)};
  const [folder, first, bytes, syncEvery] = process.argv.slice(1);
  const store = new LevelTableStore(folder);
  await store.open({ isNew: false });
  for (let n = Number(first); ; n += 1) {
    const changes = Array.from({ length: ${PARTS} }, (_, part) => [
      "part/" + n + "/" + part,
      Buffer.alloc(Number(bytes), n % 251),
    ]);
    changes.push(["last", Buffer.from(String(n))]);
    changes.push(["marker/" + n, Buffer.from("")]);
    changes.push(["marker/" + (n - 1), undefined]);
    const sync = n % Number(syncEvery) === 0;
    await store.batch(changes, { sync });
    const journal = readdirSync(folder).filter((name) => name.endsWith(".log")).sort().at(-1);
    writeSync(1, [n, sync, journal, statSync(join(folder, journal)).size].join(" ") + "\\n");
  }`;

interface Acknowledged {
  last: number;
  lastSynced: number;
  /** Size of the journal after the last synced batch. */
  synced: { readonly journal: string; readonly size: number } | undefined;
}

/** Runs a process that writes from batch `first` on, and kills it after `count` more batches. */
async function writeAndKill(
  path: string,
  first: number,
  { count, bytes, syncEvery }: { count: number; bytes: number; syncEvery: number },
): Promise<Acknowledged> {
  const args = ["--input-type=module", "-e", WRITER, path, `${first}`, `${bytes}`, `${syncEvery}`];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
  const exit = once(child, "exit");
  const seen: Acknowledged = { last: first - 1, lastSynced: 0, synced: undefined };
  for await (const line of createInterface({ input: child.stdout })) {
    const [n = "", sync, journal = "", size = ""] = line.split(" ");
    seen.last = Number(n);
    if (sync === "true") {
      seen.lastSynced = Number(n);
      seen.synced = { journal, size: Number(size) };
    }
    if (Number(n) - first === count) child.kill("SIGKILL");
  }
  expect((await exit)[1]).toBe("SIGKILL");
  return seen;
}

/** Returns the number of the last batch in the store. Checks that this batch and all earlier ones are complete. */
async function verifiedLast(path: string, sizes: readonly number[]): Promise<number> {
  const store = new LevelTableStore(path);
  await store.open({ isNew: false });
  try {
    const last = Number(Buffer.from(store.get("last") ?? []).toString());
    const keys = await keysIn(store, "part/", "part0");
    const expected = Array.from({ length: last * PARTS }, (_, at) => {
      return `part/${Math.floor(at / PARTS) + 1}/${at % PARTS}`;
    });
    expect(keys.toSorted()).toEqual(expected.toSorted());
    for (const [at, bytes] of sizes.slice(0, last).entries()) {
      const value = store.get(`part/${at + 1}/${PARTS - 1}`);
      const whole = Buffer.alloc(bytes, (at + 1) % 251);
      expect(Buffer.compare(value ?? Buffer.of(), whole), `batch ${at + 1}`).toBe(0);
    }
    const markers = await keysIn(store, "marker/", "marker0");
    expect(markers).toEqual(last === 0 ? [] : [`marker/${last}`]);
    return last;
  } finally {
    await store.close();
  }
}

async function keysIn(store: LevelTableStore, start: string, end: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const page of store.pages({ start, end, reverse: false }))
    keys.push(...page.map(([key]) => key));
  return keys;
}

async function journalOf(path: string): Promise<string> {
  const journals = (await readdir(path)).filter((name) => name.endsWith(".log"));
  return journals.toSorted((a, b) => a.localeCompare(b)).at(-1) ?? "";
}

test(`level has all acknowledged batches after SIGKILL, and all synced ones after a power failure (seed ${seed})`, async () => {
  const rng = new Rng(seed, "level kills");
  const path = join(folder, "level");
  const sizes: number[] = [];
  let cutOff = 0;
  for (let round = 0; round < ROUNDS; round += 1) {
    const bytes = rng.pick([10, 1000, 30_000]);
    // Nothing is synced in the first round, so that a power failure can remove something.
    const syncEvery = round === 0 ? 1000 : rng.pick([1, 3, 20]);
    const count = rng.between(5, 80);
    const acknowledged = await writeAndKill(path, sizes.length + 1, { count, bytes, syncEvery });
    // One more batch may have been written without being reported.
    while (sizes.length <= acknowledged.last) sizes.push(bytes);

    // Simulates a power failure, which can remove any part of the journal after the last sync.
    const journal = await journalOf(path);
    const { synced } = acknowledged;
    const { size } = await stat(join(path, journal));
    for (let nth = 0; nth < CUTS; nth += 1) {
      const copy = join(folder, `copy ${round} ${nth}`);
      await cp(path, copy, { recursive: true });
      const floor = synced?.journal === journal ? synced.size : 0;
      await truncate(join(copy, journal), rng.between(floor, size));
      const last = await verifiedLast(copy, sizes);
      expect(last).toBeGreaterThanOrEqual(acknowledged.lastSynced);
      if (last < acknowledged.last) cutOff += 1;
      await rm(copy, { recursive: true });
    }

    // After SIGKILL alone nothing is lost, because the operating system has the data.
    const last = await verifiedLast(path, sizes);
    expect([acknowledged.last, acknowledged.last + 1]).toContain(last);
    sizes.length = last;
  }
  // Checks that some cuts have removed batches.
  expect(cutOff).toBeGreaterThan(0);
});

async function flipBit(path: string, bit: number): Promise<void> {
  const bytes = await readFile(path);
  const at = Math.floor(bit / 8);
  bytes[at] = (bytes[at] ?? 0) ^ (1 << (bit % 8));
  await writeFile(path, bytes);
}

describe("a flipped bit in the journal of level", () => {
  test("level opens without an error although batches are missing in the middle", async () => {
    const path = join(folder, "level");
    const store = new LevelTableStore(path);
    await store.open({ isNew: false });
    const value = Buffer.alloc(2000, 7);
    for (let n = 10; n < 50; n += 1) {
      await store.batch([[`${n}`, value]], { sync: true });
    }
    // Windows cannot copy a locked file.
    await cp(path, join(folder, "copy"), {
      recursive: true,
      filter: (file) => !/lock$/i.test(file),
    });
    await store.close();
    const copy = join(folder, "copy");
    const journal = join(copy, await journalOf(copy));
    await flipBit(journal, Math.floor((await stat(journal)).size / 2) * 8);

    const damaged = new LevelTableStore(copy);
    await damaged.open({ isNew: false });
    const keys = await keysIn(damaged, "1", "9");
    await damaged.close();

    // No error was reported although acknowledged batches are missing. So its users must be able to notice it.
    expect(keys[0]).toBe("10");
    expect(keys.length).toBeLessThan(40);
    expect(keys.at(-1)).toBe("49");
  });
});
