/** Tests the copy of a LevelDB database as files, the check of those files, and the size of the write buffer. */

import { randomBytes } from "node:crypto";
import { cp, mkdir, readdir, readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { join } from "node:path";
import koffi from "koffi";
import { expect, onTestFinished, test, vi } from "vitest";
import { systemClock } from "../../src/raft/interfaces/clock.ts";
import { backupOfStorage } from "../../src/raft/node/survivors.ts";
import { memoryStorage } from "../../src/raft/storage/memory.ts";
import { durableTables } from "../../src/tables/durable.ts";
import { checkManifest, checkTableFile } from "../../src/tables/leveldb/level-check.ts";
import type { FileSize } from "../../src/tables/leveldb/level-files.ts";
import { levelTables, LevelTableStore } from "../../src/tables/leveldb/level.ts";
import { temporaryFolder } from "../tools/cli/support.ts";

const MIB = 2 ** 20;
const TEXT = {
  encode: (text: string) => Buffer.from(text),
  decode: (bytes: Uint8Array) => Buffer.from(bytes).toString(),
};

/** Its copies include a log, as when another write has come between. */
class KeepingLog extends LevelTableStore {
  override emptyBuffer(): Promise<unknown> {
    return Promise.resolve();
  }
}

async function opened(
  storageId: string,
  { folder = "", name = "rows", Store = LevelTableStore } = {},
) {
  const path = folder || (await temporaryFolder());
  const store = new Store(path);
  const tables = durableTables(store, systemClock);
  const rows = tables.table(name, TEXT);
  const { durable, files } = tables;
  if (durable === undefined || files === undefined) throw new Error("they have no files");
  const index = await durable.open(storageId);
  onTestFinished(() => durable.close());
  return { folder: path, store, tables, rows, durable, files, index };
}

type Side = Awaited<ReturnType<typeof opened>>;

/** Closes and opens the tables, which turns LevelDB's log into a table file. */
async function reopened(
  { durable, folder }: Side,
  storageId: string,
  Store = LevelTableStore,
): Promise<Side> {
  await durable.close();
  return await opened(storageId, { folder, Store });
}

/** Returns tables at index 2, with rows in a table file and in the log, and with metadata. */
async function sender(count = 200, Store = LevelTableStore): Promise<Side> {
  const first = await opened("sender");
  for (let n = 0; n < count; n += 1)
    first.rows.set(
      `é😀${n}`,
      randomBytes(n)
        .toString("hex")
        .repeat(n % 4),
    );
  await first.durable.flush(1, [["own", Buffer.of(1)]]);
  const side = await reopened(first, "sender", Store);
  side.rows.delete("é😀1");
  side.rows.set("last", "in the log");
  await side.durable.flush(2, []);
  return side;
}

async function copy(from: Side, to: Side, afterCapture?: () => Promise<void>) {
  const chunks: Uint8Array[] = [];
  for await (const bytes of from.files.read(() => undefined))
    if (chunks.push(Buffer.from(bytes)) === 1) await afterCapture?.();
  const incoming = to.files.receive("id", 2);
  if (incoming === undefined) return { reason: "not empty" };
  const all = Buffer.concat(chunks);
  for (let at = 0; at < all.length; at += 5000) {
    const refusal = await incoming.write(all.subarray(at, at + 5000), at + 5000 >= all.length);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

async function restored(side: Side): Promise<readonly string[]> {
  const files = await side.files.find("id");
  if (files !== undefined) await side.tables.restore(files);
  const all: string[] = [];
  for await (const [key] of side.rows.range()) all.push(`${key}=${side.rows.get(key)}`);
  return all;
}

async function named(folder: string, pattern: RegExp): Promise<string> {
  return join(folder, (await readdir(folder)).find((name) => pattern.test(name)) ?? "missing");
}

async function foldersIn(folder: string): Promise<readonly string[]> {
  return (await readdir(folder, { withFileTypes: true })).flatMap((each) =>
    each.isDirectory() ? each.name : [],
  );
}

test("a copy has the state of its capture without the metadata, although all files were compacted since", async () => {
  const [from, to] = [await sender(), await opened("receiver")];
  const expected = await restored(from);

  const refusal = await copy(from, to, () => from.durable.discard?.() ?? Promise.resolve());

  expect(refusal).toBeUndefined();
  expect(await restored(to)).toEqual(expected);
  expect(await to.durable.readMetadata()).toEqual([]);
  expect((await reopened(to, "receiver")).index).toBe(2);
  expect(await foldersIn(to.folder)).toEqual([]);
});

test("a copy works if the manifest already names a file that LevelDB does not list yet", async () => {
  let listed: readonly FileSize[] | undefined;
  class Lagging extends KeepingLog {
    override tableFiles(): readonly FileSize[] {
      return listed ?? super.tableFiles();
    }
  }
  const [from, to] = [await sender(200, Lagging), await opened("receiver")];
  const log = await named(from.folder, /\.log$/);
  const logged = await readFile(log);
  const before = from.store.tableFiles();
  await LevelTableStore.prototype.emptyBuffer.call(from.store);
  await writeFile(log, logged);
  listed = before;

  expect(await copy(from, to)).toBeUndefined();

  expect(await restored(to)).toEqual(await restored(from));
});

test("tables that are not empty or have other names refuse files", async () => {
  const from = await sender();

  expect(await copy(from, await sender())).toEqual({ reason: "not empty" });
  expect((await copy(from, await opened("receiver", { name: "other" })))?.reason).toContain(
    "other tables",
  );
});

test("a flipped bit anywhere in a table file is found, except in the padding of its footer", async () => {
  const bytes = await readFile(await named((await sender(4)).folder, /\.ldb$/));
  const path = join(await temporaryFolder(), "file");
  const missed: number[] = [];

  for (const [at, byte] of bytes.entries()) {
    await writeFile(path, bytes.with(at, byte ^ (1 << (at % 8))), { flag: at === 0 ? "w" : "r+" });
    await checkTableFile(path, () => true).then(
      () => missed.push(at),
      (error: unknown) => expect(error).toMatchObject({ code: "RAFT_CORRUPT" }),
    );
  }

  // A number in the footer stays the same if it continues with a zero.
  const lastNumber = bytes.subarray(0, -8).findLastIndex((byte) => byte !== 0);
  expect(missed.length).toBeGreaterThan(0);
  expect(missed.filter((at) => at < lastNumber || at >= bytes.length - 8)).toEqual([]);
});

test("a manifest of several pages is accepted, but not with a flipped bit in a length", async () => {
  const { store, folder } = await opened("any");
  await store.batch([["k".repeat(40_000), Buffer.of(1)]], { sync: true });
  await store.emptyBuffer();
  const path = await named(folder, /^MANIFEST/);
  const bytes = await readFile(path);
  await checkManifest(path);

  await writeFile(path, bytes.with(65_541, (bytes[65_541] ?? 0) ^ 64));

  await expect(checkManifest(path)).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
});

test("a sender believes a report of damage if it has compacted that file since, but not if the file is intact", async () => {
  const from = await sender();
  const name = from.store.tableFiles()[0]?.name ?? "";
  expect(await from.files.checkOwn(name)).toBe(false);
  expect(await from.files.checkOwn("MANIFEST-* or *.log")).toBe(false);

  await from.store.clear({ start: "data/", end: "data0" });

  expect(await from.files.checkOwn(name)).toBe(true);
});

test("writes during a copy go to a write buffer that the copy does not hold", async () => {
  const from = await sender();
  const [pin, emptyBuffer] = [vi.spyOn(from.store, "pin"), vi.spyOn(from.store, "emptyBuffer")];

  await copy(from, await opened("receiver"));

  expect(Math.max(...emptyBuffer.mock.invocationCallOrder)).toBeGreaterThan(
    Math.max(...pin.mock.invocationCallOrder),
  );
});

test("a damaged record in an intact file is refused, and the sender keeps its state", async () => {
  const first = await sender();
  await first.store.batch([["data/0000000/rows/x", Buffer.from("no checksum")]], { sync: true });
  const from = await reopened(first, "sender");

  const refusal = await copy(from, await opened("receiver"));

  expect(await from.files.checkOwn(refusal?.damaged ?? "")).toBe(true);
  expect((await reopened(from, "sender")).index).toBe(2);
});

test("a receiver whose own disk changes a file does not blame the sender", async () => {
  const [from, to] = [await sender(), await opened("receiver")];
  const chunks: Uint8Array[] = [];
  for await (const bytes of from.files.read(() => undefined)) chunks.push(Buffer.from(bytes));
  const all = Buffer.concat(chunks);
  const incoming = to.files.receive("id", 2);
  const last = from.store.tableFiles().at(-1)?.name ?? "";
  const path = async () => join(await named(to.folder, /^received/), last);
  await incoming?.write(all.subarray(0, -1), false);
  await vi.waitFor(async () => expect((await stat(await path())).size).toBeGreaterThan(10));

  await writeFile(await path(), "rot", { flag: "r+" });

  expect(await incoming?.write(all.subarray(-1), true)).toEqual({
    reason: expect.stringContaining("the disk of this member has changed"),
    damaged: undefined,
  });
});

/** Returns tables whose oldest table file `change` has damaged. */
async function withDamage(change: (bytes: Buffer) => Uint8Array): Promise<Side> {
  const first = await opened("any");
  for (const key of ["a1", "b2", "c3"]) first.rows.set(key, randomBytes(3000).toString("base64"));
  await first.durable.flush(1, []);
  const side = await reopened(first, "any");
  const path = await named(side.folder, /\.ldb$/);
  await side.durable.close();
  await writeFile(path, change(await readFile(path)));
  return await opened("any", { folder: side.folder });
}

test("a state whose table file was cut off counts as missing", async () => {
  expect((await withDamage((bytes) => bytes.subarray(0, 100))).index).toBe(0);
});

test("the files stay after a compaction has met damage, and a restore works although LevelDB writes nothing more", async () => {
  // The length of the first key now leads beyond its block.
  const side = await withDamage((bytes) => bytes.fill(0xff, 0, 3));
  expect(side.index).toBe(1);
  // LevelDB compacts at four files that overlap, and waits for that at twelve.
  const addFiles = async (): Promise<void> => {
    for (let index = 2; index < 20; index += 1) {
      side.rows.set("a0", "overlaps");
      await side.durable.flush(index, []);
      await side.store.emptyBuffer();
    }
  };

  await expect(addFiles()).rejects.toMatchObject({ code: "RAFT_CORRUPT" });

  await side.tables.restore((await sender(3)).tables.snapshot());
  expect(await named(join(side.folder, "damaged"), /\.ldb$/)).toBeDefined();
  await side.durable.flush(30, []);
  expect(await readdir(side.folder)).not.toContain("damaged");
  expect((await reopened(side, "any")).rows.get("last")).toBe("in the log");
});

test("a check of all files reports each read to its pace, and a file that a compaction removes is no damage", async () => {
  const side = await reopened(await sender(), "sender");
  const paced: number[] = [];
  await side.files.checkAll(async (bytes) => void paced.push(bytes));
  const sizes = side.store.tableFiles().map(({ size }) => size);
  expect(sizes.length).toBeGreaterThan(1);
  expect(paced.reduce((sum, each) => sum + each)).toBeGreaterThanOrEqual(
    sizes.reduce((sum, each) => sum + each),
  );

  await side.files.checkAll(() => side.store.clear({ start: "data/", end: "data0" }));

  expect(side.durable.damage?.()).toBeUndefined();
});

test.each([
  [["LOG"], true, 1],
  [["LOG", "LOG.old"], false, 1],
  [["LOG", "LOG.old"], true, 0],
])(
  "if %j end within a compaction, and a file is damaged: %s, the state has the index %i",
  async (logs, isDamaged, index) => {
    const side = await withDamage((bytes) =>
      bytes.with(500, (bytes[500] ?? 0) ^ Number(isDamaged)),
    );
    await side.durable.close();
    for (const name of logs)
      await writeFile(join(side.folder, name), "Compacting 1@0 + 1@1 files\n", { flag: "a" });
    await writeFile(join(side.folder, "999999.ldb"), "the unfinished result");

    expect((await opened("any", { folder: side.folder })).index).toBe(index);
  },
);

test.each([/\.log$/, /^MANIFEST/])("a copy with damage in %s is refused", async (pattern) => {
  const from = await sender(200, KeepingLog);
  const path = await named(from.folder, pattern);
  const bytes = await readFile(path);
  await writeFile(path, bytes.with(bytes.length - 3, (bytes.at(-3) ?? 0) ^ 1));

  expect((await copy(from, await opened("receiver")))?.damaged).toMatch(pattern);
});

test("received files are restored without litter after a crash at any step of their move", async () => {
  const [from, to] = [await sender(), await opened("receiver")];
  await copy(from, to);
  await to.durable.close();
  const [received, moving] = [await named(to.folder, /^received/), join(to.folder, "moving")];
  const own = (await readdir(to.folder)).filter((name) => !/^(received|flock)/.test(name));
  const steps = [
    () => mkdir(join(to.folder, "damaged")),
    ...own.toReversed().map((name) => () => rm(join(to.folder, name))),
    () => rename(received, moving),
    ...(await readdir(received)).map(
      (name) => () => rename(join(moving, name), join(to.folder, name)),
    ),
  ];

  for (const step of steps) {
    await step();
    const folder = await temporaryFolder();
    await cp(to.folder, folder, { recursive: true });
    const again = await opened("receiver", { folder });
    await again.files.dropOthers("id");

    expect(await restored(again)).toEqual(await restored(from));
    expect(await foldersIn(folder)).toEqual([]);
  }
});

test("the backup of a member that has stopped before the move has the records of the received files", async () => {
  const [from, to, third] = [await sender(), await opened("receiver"), await opened("third")];
  await copy(from, to);
  const storage = memoryStorage();
  const { state } = await storage.open({
    clusterName: "c",
    name: "n",
    stateMachine: "m",
    newStorageId: "0".repeat(32),
  });
  const compacted = { index: 2, term: 1 };
  const snapshot = { ...state.snapshot, id: "id", lastIncluded: compacted };
  const raftHooks = { files: to.tables.files };
  const machine = Object.assign(to.tables, { apply: () => [], query: () => undefined, raftHooks });

  const backup = await backupOfStorage(
    storage,
    { ...state, snapshot, compacted, lastIndex: 2 },
    "m",
    { machine, index: 0 },
  );

  await third.tables.restore(backup.chunks);
  expect(await restored(third)).toEqual(await restored(from));
});

/** Makes each write seem to take this long, whatever the host. */
function writesTake(ms: number): void {
  let now = systemClock.now();
  const spy = vi.spyOn(systemClock, "now").mockImplementation(() => (now += ms));
  onTestFinished(() => spy.mockRestore());
}

test("the write buffer grows with the state, and shrinks while the disk is slow or space is low", async () => {
  const { folder, store } = await opened("any");
  const emptyBuffer = vi.spyOn(store, "emptyBuffer");
  let count = 0;
  /** Returns the largest log that lasted while these MiB were written. */
  const largestLog = async (mebibytes: number, maxMiB: number): Promise<number> => {
    let largest = 0;
    for (const end = count + mebibytes; count < end; count += 1) {
      await store.batch([[`key/${1000 + count}`, randomBytes(MIB)]], { sync: true });
      // Writes that overtake the emptying may exceed the limit, as the next test shows.
      await emptyBuffer.mock.results.at(-1)?.value;
      const { size } = await stat(await named(folder, /\.log$/));
      expect(size).toBeLessThan(maxMiB * MIB);
      largest = Math.max(largest, size);
    }
    return largest / MIB;
  };

  writesTake(1);
  await largestLog(8, 5);
  expect(await largestLog(60, 32)).toBeGreaterThan(12);
  writesTake(200);
  await largestLog(2, 32);
  await largestLog(10, 5);
  writesTake(1);
  await largestLog(10, 7);
  expect(await largestLog(24, 32)).toBeGreaterThan(8);
  await store.reclaim("urgent");
  await largestLog(10, 5);
});

test.for([
  [1, 8],
  [30, 12],
] as const)(
  "a state of %i MiB takes %i MiB of writes while its write buffer is emptied, and then they wait",
  async ([stateMiB, allowedMiB]) => {
    const { store } = await opened("any");
    writesTake(1);
    const write = (key: string, mebibytes: number) =>
      store.batch([[key, Buffer.alloc(mebibytes * MIB)]], { sync: false });
    await store.batch([["state", randomBytes(stateMiB * MIB)]], { sync: true });
    await store.emptyBuffer();
    let finish: (() => void) | undefined;
    vi.spyOn(store, "emptyBuffer").mockImplementationOnce(() => {
      void LevelTableStore.prototype.emptyBuffer.call(store);
      return new Promise<void>((resolve) => (finish = resolve));
    });
    await write("fills the buffer", 20);
    await write("passes", allowedMiB - 1);

    const onWritten = vi.fn<() => void>();
    const last = write("waits", 1).then(onWritten);
    await expect.poll(() => store.get("waits")?.length).toBe(MIB);
    await store.checkFiles();

    expect(onWritten).not.toHaveBeenCalled();
    finish?.();
    await last;
  },
);

test.for([
  [256, 4],
  [352, 8],
] as const)(
  "a container of %i MiB limits the write buffer to %i MiB",
  async ([memoryMiB, bufferMiB]) => {
    const limit = vi.spyOn(process, "constrainedMemory").mockReturnValue(memoryMiB * MIB);
    const { folder, store } = await opened("any").finally(() => limit.mockRestore());
    writesTake(1);
    await store.batch([["a", randomBytes(30 * MIB)]], { sync: true });
    await store.emptyBuffer();

    for (let count = 0; count < bufferMiB + 3; count += 1)
      await store.batch([[`key/${count}`, randomBytes(MIB)]], { sync: true });

    const sizeOfLog = async () => (await stat(await named(folder, /\.log$/))).size;
    await expect.poll(sizeOfLog).toBeLessThan(4 * MIB);
  },
);

test.for([
  [256, 60],
  [384, 30],
] as const)(
  "with %i MiB of memory, reading 30 large rows twice takes %i reads from the database",
  async ([memoryMiB, reads]) => {
    const limit = vi.spyOn(process, "constrainedMemory").mockReturnValue(memoryMiB * MIB);
    onTestFinished(() => limit.mockRestore());
    const [tables, decode] = [
      levelTables(await temporaryFolder()),
      vi.fn<typeof TEXT.decode>(TEXT.decode),
    ];
    const rows = tables.table("rows", { ...TEXT, decode });
    await tables.durable?.open("any");
    onTestFinished(() => tables.durable?.close());
    for (let n = 0; n < 30; n += 1) rows.set(String(n), "x".repeat(100_000));
    await tables.durable?.flush(1, []);

    for (let n = 0; n < 60; n += 1) rows.get(String(n % 30));

    expect(decode).toHaveBeenCalledTimes(reads);
  },
);

test.runIf(process.platform === "linux").for([
  [256, false],
  [384, true],
] as const)(
  "with %i MiB of memory, 140 table files all stay open: %s",
  async ([memoryMiB, areOpen]) => {
    const limit = vi.spyOn(process, "constrainedMemory").mockReturnValue(memoryMiB * MIB);
    const { folder, store } = await opened("any").finally(() => limit.mockRestore());

    for (let n = 0; n < 140; n += 1) {
      await store.batch([[`key/${n}`, Buffer.of(1)]], { sync: false });
      await store.emptyBuffer();
    }

    const mapped = (await readFile("/proc/self/maps", "utf8")).split(`${folder}/`).length - 1;
    expect(store.tableFiles()).toHaveLength(140);
    expect(mapped === 140).toBe(areOpen);
  },
);

test("the check of the files returns freed memory to the system in a small container", async ({
  skip,
}) => {
  skip(!(await readFile("/proc/self/maps", "utf8").catch(() => "")).includes("libc.so.6"));
  const { store } = await opened("any");
  const limit = vi.spyOn(process, "constrainedMemory").mockReturnValue(256 * MIB);
  onTestFinished(() => limit.mockRestore());
  const libc = koffi.load(null);
  const [strdup, free] = [libc.func("void *strdup(const char *)"), libc.func("void free(void *)")];
  // glibc keeps the 75 MiB that lie between the blocks in use.
  const text = "x".repeat(64 * 1024);
  const blocks = Array.from({ length: 1280 }, (): unknown => strdup(text));
  for (const [at, block] of blocks.entries())
    if (at % 16 === 15) onTestFinished(() => void free(block));
    else free(block);
  const before = process.memoryUsage.rss();

  await store.checkFiles();

  expect(before - process.memoryUsage.rss()).toBeGreaterThan(32 * MIB);
});

test("the estimate of a snapshot's size is within a fifth", async () => {
  const { files, tables } = await sender();
  let bytes = 0;
  for await (const chunk of tables.snapshot()) bytes += chunk.length;

  expect(Math.abs((await files.estimateSnapshot()) / bytes - 1)).toBeLessThan(0.2);
});

// In classic-level 3.0.0, `Iterator::cache_` of binding.cc has the last page until a garbage collection finalizes the iterator.
test.for([
  { reverse: false, expected: 20 },
  { reverse: true, expected: undefined },
])("the last page of a closed iterator is one small record, with %o", async (keys) => {
  const { store } = await opened("any");
  const records = Array.from(
    { length: 30 },
    (_, at) => [`r${at}`, Buffer.alloc(2000 - at)] as const,
  );
  await store.batch(records, { sync: false });
  const iterator = createRequire(import.meta.url)("classic-level/iterator.js") as {
    Iterator: { prototype: { nextv: () => Promise<unknown[]> } };
  };
  const nextv = vi.spyOn(iterator.Iterator.prototype, "nextv");
  onTestFinished(() => nextv.mockRestore());

  for await (const page of store.pages({ start: "r", end: "s", ...keys }))
    if (page.length === keys.expected) break;

  expect(nextv.mock.settledResults.at(-1)?.value).toHaveLength(1);
});
