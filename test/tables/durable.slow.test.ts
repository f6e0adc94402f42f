/** Tests of durable tables: crashes at each step, failures, and damaged data. */

import { randomBytes } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { expect, test } from "vitest";
import { systemClock } from "../../src/raft/interfaces/clock.ts";
import type { StateTable, Tables, ValueCodec } from "../../src/raft/interfaces/tables.ts";
import { fileStorage } from "../../src/raft/storage/file-storage.ts";
import { durableTables } from "../../src/tables/durable.ts";
import { levelTables, LevelTableStore } from "../../src/tables/leveldb/level.ts";
import { memoryTables } from "../../src/tables/memory.ts";
import { decode, encode } from "../../src/raft/codec/msgpack.ts";
import { command, identity, write } from "../raft/storage/support.ts";
import { numberCodec, TestDisk } from "./support.ts";
import { temporaryFolder } from "../tools/cli/support.ts";

interface Opened {
  readonly tables: Tables;
  readonly left: StateTable<number>;
  readonly right: StateTable<number>;
  /** Log index of the state that was found. */
  readonly index: number | undefined;
}

async function open(tables: Tables, storageId: string = "log"): Promise<Opened> {
  const [left, right] = [tables.table("left", numberCodec), tables.table("right", numberCodec)];
  return { tables, left, right, index: await tables.durable?.open(storageId) };
}

function openOn(disk: TestDisk, storageId?: string): Promise<Opened> {
  return open(durableTables(disk.store(), systemClock), storageId);
}

/** Sets both tables to the same value and flushes them with this index. */
async function flushBoth({ tables, left, right }: Opened, value: number): Promise<void> {
  for (let key = 0; key < 5; key += 1) {
    left.set(`${key}`, value);
    right.set(`${key}`, value);
  }
  await tables.durable?.flush(value, []);
}

function valuesOf({ left, right }: Opened): ReadonlySet<number | undefined> {
  const keys = ["0", "1", "2", "3", "4"];
  return new Set(keys.flatMap((key) => [left.get(key), right.get(key)]));
}

/** Runs `act` on a new disk again and again, and crashes it one step later each time. Stops when `act` ends before. */
async function crashAtEachStep(
  act: (disk: TestDisk) => Promise<void>,
  check: (disk: TestDisk, crashedAt: string) => Promise<void>,
): Promise<readonly string[]> {
  const steps: string[] = [];
  for (let nth = 1; ; nth += 1) {
    for (const keepsAll of [false, true]) {
      const disk = new TestDisk();
      let count = 0;
      const crashed = new Promise<string>((resolve) => {
        disk.onStep = (step) => {
          count += 1;
          if (count !== nth) return;
          disk.crash(keepsAll ? disk.records.unsynced : 0);
          resolve(step);
        };
      });
      const step = await Promise.race([crashed, act(disk).then(() => undefined)]);
      if (step === undefined) return steps;
      disk.onStep = () => undefined;
      if (!keepsAll) steps.push(step);
      await check(disk, step);
    }
  }
}

test("a crash at any step of a flush leaves the state and the index of one flush", async () => {
  const steps = await crashAtEachStep(
    async (disk) => {
      const opened = await openOn(disk);
      for (const value of [1, 2, 3]) await flushBoth(opened, value);
    },
    async (disk) => {
      const found = await openOn(disk);
      expect(valuesOf(found)).toEqual(new Set([found.index === 0 ? undefined : found.index]));
      await flushBoth(found, 9);
      expect((await openOn(disk)).index).toBe(9);
    },
  );
  expect(steps.filter((step) => step === "before the sync")).toHaveLength(3);
});

test("a crash at any step of a restore leaves the old state or the restored one, without other records", async () => {
  const source = await open(memoryTables());
  for (let key = 0; key < 700; key += 1) source.left.set(`${key}`, 2);
  const chunks: Uint8Array[] = [];
  for await (const chunk of source.tables.snapshot()) chunks.push(chunk);
  const stream = async function* (): AsyncGenerator<Uint8Array> {
    yield* chunks;
  };
  const restore = async ({ tables }: Opened, index: number): Promise<void> => {
    await tables.restore(stream());
    await tables.durable?.flush(index, []);
  };

  const found = new Set<number | undefined>();
  await crashAtEachStep(
    async (disk) => {
      const opened = await openOn(disk);
      await flushBoth(opened, 1);
      await restore(opened, 2);
      await flushBoth(opened, 3);
    },
    async (disk) => {
      const opened = await openOn(disk);
      found.add(opened.index);
      expect(opened.left.get("0")).toBe(opened.index === 0 ? undefined : opened.index);
      expect(opened.right.get("0")).toBe([undefined, 1, undefined, 3][opened.index ?? 0]);
      expect(opened.left.get("600")).toBe((opened.index ?? 0) < 2 ? undefined : 2);
      await restore(opened, 4);
      const restored = await openOn(disk);
      const entries: unknown[] = [];
      for await (const entry of restored.left.range()) entries.push(entry);
      for await (const entry of restored.right.range()) entries.push(entry);
      expect(entries).toHaveLength(700);
    },
  );
  expect([...found]).toEqual([0, 1, 2, 3]);
});

test("the records of replaced generations are deleted after a restore", async () => {
  const disk = new TestDisk();
  const opened = await openOn(disk);
  await flushBoth(opened, 1);
  await opened.tables.restore(memoryTables().snapshot());
  await opened.tables.durable?.flush(2, []);
  const recordsLeft = (): number =>
    [...disk.records.pages({ start: "", end: "~", reverse: false })].flat().length;
  for (let wait = 0; wait < 1000 && recordsLeft() > 1; wait += 1)
    await new Promise((resolve) => setImmediate(resolve));
  expect(recordsLeft()).toBe(1);
});

test.each([
  ["belongs to another log", () => undefined, "other"],
  [
    "has lost a batch, but not the next one",
    (disk: TestDisk) => {
      const lost = disk.records.get("meta/0000002") ?? new Uint8Array(0);
      disk.records.apply([["meta/0000001", lost]]);
    },
    "log",
  ],
  [
    "has a meta record with a wrong bit",
    (disk: TestDisk) => {
      const damaged = Uint8Array.from(disk.records.get("meta/0000002") ?? []);
      damaged[6] = (damaged[6] ?? 0) ^ 1;
      disk.records.apply([["meta/0000002", damaged]]);
    },
    "log",
  ],
])("a state that %s counts as missing", async (_, damage, storageId) => {
  const disk = new TestDisk();
  const opened = await openOn(disk);
  await flushBoth(opened, 1);
  await flushBoth(opened, 2);
  damage(disk);

  const found = await openOn(disk, storageId);
  expect(found.index).toBe(0);
  expect(valuesOf(found)).toEqual(new Set([undefined]));
});

test("rule 146: the state of another log is kept during a restore, and replaced by the next flush", async () => {
  const [disk, source] = [new TestDisk(), await openOn(new TestDisk())];
  await flushBoth(source, 7);
  const first = await openOn(disk);
  await flushBoth(first, 2);
  const values = valuesOf(first);

  await (await openOn(disk, "other")).tables.restore(source.tables.snapshot());
  expect(valuesOf(await openOn(disk))).toEqual(values);
  const { tables } = await openOn(disk, "other");
  expect(tables.durable?.hasForeignState?.()).toBe(true);
  await tables.restore(source.tables.snapshot());
  await tables.durable?.flush(7, []);

  expect(tables.durable?.hasForeignState?.()).toBe(false);
  expect(valuesOf(await openOn(disk, "other"))).toEqual(valuesOf(source));
});

test("a state with another version of the format is refused and not deleted", async () => {
  const disk = new TestDisk();
  const first = await openOn(disk);
  await flushBoth(first, 1);
  await first.tables.durable?.close();
  const [path, written] = [...disk.records.pages({ start: "meta/", end: "meta0", reverse: false })]
    .flat()
    .at(0) ?? ["", new Uint8Array()];
  const content = [1, ...(decode(written.subarray(4)) as unknown[]).slice(1)];
  disk.records.apply([[path, sealed(path, encode(content))]]);
  disk.records.sync();

  await expect(openOn(disk)).rejects.toMatchObject({ code: "RAFT_FORMAT_VERSION" });
  disk.records.apply([[path, written]]);
  const found = await openOn(disk);
  expect([found.index, valuesOf(found)]).toEqual([1, new Set([1])]);
});

/** Adds the checksum of a record. */
function sealed(path: string, value: Uint8Array): Uint8Array {
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32BE(crc32(value, crc32(path)));
  return Buffer.concat([checksum, value]);
}

test("a damaged value is never returned, and the other values stay usable, also after a restart", async () => {
  const disk = new TestDisk();
  await flushBoth(await openOn(disk), 1);
  const damaged = Uint8Array.from(disk.records.get("data/0000000/left/3") ?? []);
  damaged[4] = (damaged[4] ?? 0) ^ 1;
  disk.records.apply([["data/0000000/left/3", damaged]]);
  disk.records.sync();

  const opened = await openOn(disk);
  expect(opened.index).toBe(1);
  expect(opened.left.get("2")).toBe(1);
  expect(() => opened.left.get("3")).toThrow(expect.objectContaining({ code: "RAFT_CORRUPT" }));
  expect(opened.left.get("1")).toBe(1);
  await opened.tables.durable?.flush(2, []);
  await opened.tables.durable?.close();
  expect((await openOn(disk)).index).toBe(2);
});

test.each(["snapshot", "range"] as const)(
  "other events are handled while a %s skips many deleted keys",
  async (what) => {
    const { tables, left } = await openOn(new TestDisk());
    for (let key = 0; key < 5000; key += 1) left.delete(`${key}`);
    let events = 0;
    const count = (): void => {
      events += 1;
      timer = setImmediate(count);
    };
    let timer = setImmediate(count);
    const items: AsyncIterable<unknown> = what === "range" ? left.range() : tables.snapshot();
    for await (const _ of items) continue;
    clearImmediate(timer);
    expect(events).toBeGreaterThan(5000 / 500);
  },
);

test("a failed batch rejects the flush, and the state of the last flush is found later", async () => {
  const disk = new TestDisk();
  const opened = await openOn(disk);
  await flushBoth(opened, 1);
  disk.onStep = (step) => {
    if (step === "before the batch") throw new Error("disk full");
  };
  await expect(flushBoth(opened, 2)).rejects.toThrow("disk full");
  disk.onStep = () => undefined;
  const found = await openOn(disk);
  expect(found.index).toBe(1);
  expect(valuesOf(found)).toEqual(new Set([1]));
});

test.each([
  ["the list of files is damaged", /^MANIFEST/, 30],
  ["the list of files is lost", /^MANIFEST/, undefined],
  ["the file CURRENT is damaged", /^CURRENT/, 0],
  ["the list of files is damaged, and its log is lost", /^MANIFEST/, 30, /\.log$/],
])("a LevelDB database is replaced by an empty one if %s", async (_, name, position, lost?) => {
  const folder = await temporaryFolder();
  const opened = await open(levelTables(folder));
  await flushBoth(opened, 1);
  await opened.tables.durable?.close();
  if (lost !== undefined) {
    // A start moves the log's records into a table.
    await (await open(levelTables(folder))).tables.durable?.close();
    for (const file of readdirSync(folder)) if (lost.test(file)) rmSync(join(folder, file));
  }
  for (const file of readdirSync(folder).filter((each) => name.test(each))) {
    const bytes = readFileSync(join(folder, file));
    rmSync(join(folder, file));
    if (position === undefined) continue;
    bytes[position] = (bytes[position] ?? 0) ^ 255;
    writeFileSync(join(folder, file), bytes);
  }

  const found = await open(levelTables(folder));
  expect(found.index).toBe(0);
  await flushBoth(found, 2);
  await found.tables.durable?.close();
  const again = await open(levelTables(folder));
  expect([again.index, again.left.get("3")]).toEqual([2, 2]);
  await expect(open(levelTables(folder))).rejects.toMatchObject({ code: "RAFT_DATA_IN_USE" });
  await again.tables.durable?.close();
});

/** Returns the name of the first table of a LevelDB database. */
function tableIn(path: string): string | undefined {
  return readdirSync(path).find((name) => name.endsWith(".ldb"));
}

test("records reports a record as damaged if changed bits in a filter of LevelDB hide it from get", async () => {
  const folder = await temporaryFolder();
  const keys = Array.from({ length: 300 }, (_, at) => String(1000 + at));
  const first = await open(levelTables(folder));
  for (const key of keys) first.left.set(key, 1);
  await first.tables.durable?.flush(1, []);
  await first.tables.durable?.close();
  await (await open(levelTables(folder))).tables.durable?.close();
  const path = join(folder, tableIn(folder) ?? "");
  const bytes = readFileSync(path);
  // The filters come before their name.
  const at = bytes.lastIndexOf("filter.leveldb") - 100;
  writeFileSync(path, bytes.fill(0, at, at + 2));

  const { tables, left } = await open(levelTables(folder));
  const damaged: string[] = [];
  for await (const page of tables.records())
    damaged.push(...page.flatMap(([name, value]) => (value === undefined ? name : [])));

  const hidden = keys.filter((key) => left.get(key) === undefined);
  expect(hidden).not.toEqual([]);
  expect(damaged).toEqual(hidden.map((key) => `left/${key}`));
  await tables.durable?.close();
});

test("a damaged LevelDB database is kept until a whole other state is flushed", async () => {
  const folder = await temporaryFolder();
  const first = await open(levelTables(folder));
  await flushBoth(first, 1);
  await first.tables.durable?.close();
  // LevelDB moves the records from its log to a table.
  await (await open(levelTables(folder))).tables.durable?.close();
  const table = tableIn(folder);
  expect(table).toBeDefined();

  rmSync(join(folder, "CURRENT"));
  const damaged = join(folder, "damaged");
  for (let start = 0; start < 2; start += 1) {
    const found = await open(levelTables(folder));
    expect(found.index).toBe(0);
    expect(tableIn(damaged)).toBe(table);
    await found.tables.durable?.close();
  }
  const source = await openOn(new TestDisk());
  await flushBoth(source, 1);
  const interrupted = await open(levelTables(folder));
  await interrupted.tables.restore(source.tables.snapshot());
  await interrupted.tables.durable?.close();
  const files = readdirSync(damaged);
  rmSync(join(folder, "CURRENT"));
  const last = await open(levelTables(folder));
  expect([tableIn(damaged), readdirSync(damaged)]).toEqual([table, files]);
  await flushBoth(last, 2);
  expect(existsSync(damaged)).toBe(false);
  await last.tables.durable?.close();
});

test("a new LevelDB database leaves foreign files in the folder for damaged ones", async () => {
  const folder = await temporaryFolder();
  mkdirSync(join(folder, "damaged"));
  for (const name of ["notes", "000005.ldb"]) writeFileSync(join(folder, "damaged", name), "");

  const opened = await open(levelTables(folder));
  await flushBoth(opened, 1);
  await opened.tables.durable?.close();

  expect(readdirSync(join(folder, "damaged"))).toEqual(["notes"]);
});

test("a LevelDB database returns the space of a range that is deleted", async () => {
  const folder = await temporaryFolder();
  const store = new LevelTableStore(folder);
  await store.open({ isNew: false });
  const records = Array.from(
    { length: 8 },
    (_, at) => [`old/${at}`, randomBytes(2 ** 20)] as const,
  );
  await store.batch(records, { sync: true });
  await store.batch([["new/1", randomBytes(2 ** 20)]], { sync: true });
  await store.clear({ start: "old/", end: "old0" });
  const sizes = readdirSync(folder).map((name) => statSync(join(folder, name)).size);
  expect(sizes.reduce((total, size) => total + size)).toBeLessThan(2 * 2 ** 20);
  expect(store.get("new/1")?.length).toBe(2 ** 20);
  await store.close();
});

test("tables refuse a folder in which LevelDB would take the log of the member for its file LOG", async () => {
  const folder = await temporaryFolder();
  mkdirSync(join(folder, process.platform === "win32" ? "log" : "LOG"));

  await expect(open(levelTables(folder))).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
});

test("a new database does not delete other files in its folder, such as the log of the member (only Linux: log and LOG must differ)", async () => {
  const folder = await temporaryFolder();
  const storage = fileStorage(folder);
  await storage.open(identity);
  await storage.write(write(1, { entries: [command(1, 1)] }));
  const opened = await open(levelTables(folder));
  await flushBoth(opened, 1);
  await opened.tables.durable?.close();
  await storage.close();

  const again = fileStorage(folder);
  expect((await again.open(identity)).state.lastIndex).toBe(1);
  await again.close();
});

test.each([
  ["durable tables", () => durableTables(new TestDisk().store(), systemClock)],
  ["tables in memory", memoryTables],
])(
  "%s refuse a second table with the same name, whose changes would replace the first one",
  (_, create) => {
    const tables = create();
    tables.table("sessions", numberCodec);
    expect(() => tables.table("sessions", numberCodec)).toThrow(
      expect.objectContaining({
        code: "RAFT_INVALID_OPTION",
        message: expect.stringContaining("sessions"),
      }),
    );
  },
);

test("a snapshot with a value of more than 64 MiB can be restored", async () => {
  const codec = { encode: (value: Uint8Array) => value, decode: (bytes: Uint8Array) => bytes };
  const [original, restored] = [memoryTables(), memoryTables()];
  original.table("all", codec).set("state", Buffer.alloc(65 * 2 ** 20, 1));
  const found = restored.table("all", codec);
  await restored.restore(original.snapshot());
  expect(found.get("state")?.length).toBe(65 * 2 ** 20);
});

test("a record that is added and deleted before the next flush is not written, also during a flush", async () => {
  const disk = new TestDisk();
  const { tables, left, right } = await openOn(disk);
  const change = (): void => {
    for (let key = 0; key < 100; key += 1) {
      if (left.get(`${key}`) === undefined) left.set(`${key}`, key);
      right.markMissing?.(`${key}`);
      right.set(`${key}`, key);
      left.delete(`${key}`);
      right.delete(`${key}`);
    }
  };
  change();
  expect(tables.durable?.unflushedBytes?.(0)).toBe(0);
  left.set("1", 1);
  const flushed = tables.durable?.flush(1, []);
  left.delete("1");
  change();
  await flushed;
  expect(tables.durable?.unflushedBytes?.(0)).toBe(33);
  await tables.durable?.flush(2, []);
  expect((await openOn(disk)).left.get("1")).toBeUndefined();
});

test("the last change of each record is the only one that counts as unflushed", async () => {
  const { tables, left } = await openOn(new TestDisk());
  for (let n = 0; n < 1000; n += 1) left.set(`${n % 100}`, n);
  expect(tables.durable?.unflushedBytes?.(1_000_000)).toBe(100_000);
  await tables.durable?.flush(1, []);
  expect(tables.durable?.unflushedBytes?.(0)).toBe(0);
  left.set("1", 1);
  expect(tables.durable?.unflushedBytes?.(1000)).toBe(1000);
});

test("a large record that a small command changes or moves to another table counts with its size", async () => {
  const tables = durableTables(new TestDisk().store(), systemClock);
  const textCodec: ValueCodec<string> = { encode, decode: (bytes) => String(decode(bytes)) };
  const [jobs, letters] = ["jobs", "letters"].map((name) => tables.table(name, textCodec));
  await tables.durable?.open("log");
  for (const key of ["1", "2"]) jobs?.set(key, "x".repeat(100_000));
  await tables.durable?.flush(1, []);
  const unflushed = (): number | undefined => tables.durable?.unflushedBytes?.(10);

  jobs?.set("1", `${jobs.get("1")}y`);
  expect(unflushed()).toBeGreaterThan(100_000);
  letters?.set("2", jobs?.get("2") ?? "");
  jobs?.delete("2");
  expect(unflushed()).toBeGreaterThan(200_000);
  await tables.durable?.flush(2, []);
  expect(unflushed()).toBe(0);
});

test("an empty value of a TextEncoder does not count as damaged", async () => {
  const tables = durableTables(new TestDisk().store(), systemClock);
  const texts = tables.table<string>("texts", {
    encode: (text) => new TextEncoder().encode(text),
    decode: (bytes) => new TextDecoder().decode(bytes),
  });
  await tables.durable?.open("log");
  texts.set("empty", "");
  await tables.durable?.flush(1, []);

  expect((await texts.range().next()).value).toEqual(["empty", ""]);
});

test.each(["ж", "語", "😀"])(
  "a key with many %s is found on the disk, whichever keys were read before",
  async (character) => {
    const folder = await temporaryFolder();
    const keys = ["", "a", "aa", "aaa"].map((start) => start + character.repeat(100));
    const first = await open(levelTables(folder));
    for (const [value, key] of keys.entries()) first.left.set(key, value);
    await first.tables.durable?.flush(1, []);
    await first.tables.durable?.close();

    const found = [];
    for (const key of keys) {
      const { tables, left } = await open(levelTables(folder));
      left.get("short");
      found.push(left.get(key));
      await tables.durable?.close();
    }

    expect(found).toEqual([0, 1, 2, 3]);
  },
);

test.each([false, true])(
  "a key that is deleted while a range is being read does not come back after compactions (looksUp: %s)",
  async (looksUp) => {
    const folder = await temporaryFolder();
    const store = new LevelTableStore(folder);
    await store.open({ isNew: false });
    const change = (key: string, value?: Uint8Array) =>
      store.batch([[key, value]], { sync: false });
    // This compacts the files that contain the key.
    const clear = (key: string) => store.clear({ start: key, end: `${key}0` });
    for (const key of ["a", "b", "c", "k"]) await change(key, Uint8Array.of(1));
    const reading = store.pages({ start: "a", end: "z", reverse: false, looksUp });
    await reading.next();

    // A file ends after this value, so the first value of the key would begin another one.
    await change("k", randomBytes(2.5 * 2 ** 20));
    await change("k");
    await clear("a");
    await clear("b");
    await reading.return(undefined);
    await clear("c");

    expect(store.get("k")).toBeUndefined();
    await store.close();
  },
);

test.each([false, true])(
  "a range of a LevelDB database keeps its records while they are deleted and compacted (looksUp: %s)",
  async (looksUp) => {
    const folder = await temporaryFolder();
    const store = new LevelTableStore(folder);
    await store.open({ isNew: false });
    const records = ["a", "b", "c", "d"].map((key) => [key, randomBytes(2 ** 20)] as const);
    await store.batch(records, { sync: false });
    const range = { start: "a", end: "z", reverse: false, looksUp };
    const found = [];

    for await (const page of store.pages(range)) {
      found.push(...page.map(([key, value]) => [key, crc32(value)]));
      await store.clear(range);
      await store.batch(
        [
          ["c", Uint8Array.of(1)],
          ["e", Uint8Array.of(1)],
        ],
        { sync: false },
      );
    }

    expect(found).toEqual(records.map(([key, value]) => [key, crc32(value)]));
    await store.close();
  },
);

/** Three parts that need two batches. */
const KEPT = [1, 2, 3].map((fill) => Buffer.alloc(2 ** 21, fill));

async function keepOn(disk: TestDisk): Promise<Tables> {
  const { tables } = await openOn(disk);
  await tables.durable?.flush(1, []);
  tables.memory?.keep(() => KEPT);
  return tables;
}

/** Returns the first byte of each part that a new process finds. */
async function keptOn(disk: TestDisk): Promise<unknown> {
  disk.crash();
  const { tables, index } = await openOn(disk);
  expect(index).toBe(1);
  return tables.memory?.keep(() => []).map((part) => part[0]);
}

test("the memory that was kept is there until the next flush", async () => {
  const disk = new TestDisk();
  await (await keepOn(disk)).durable?.close();
  expect(await keptOn(disk)).toEqual([1, 2, 3]);
  await keepOn(disk);
  expect(await keptOn(disk)).toEqual([]);
});

test.for([
  ["the last batch fails", 2],
  ["space is low", 0],
] as const)("no memory is kept if %s, and the tables close", async ([, failing]) => {
  const disk = new TestDisk();
  const { durable } = await keepOn(disk);
  if (failing === 0) await durable?.reclaim?.("urgent");
  let batches = 0;
  disk.onStep = (step) => {
    if (step === "before the batch" && (batches += 1) === failing) throw new Error("no space");
  };
  await durable?.close();
  expect(await keptOn(disk)).toEqual([]);
});
