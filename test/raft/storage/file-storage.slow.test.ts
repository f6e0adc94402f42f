/** Tests of `fileStorage` on a real file system: options, locks, killed processes, disk space and earlier formats. */

import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import {
  mkdir,
  mkdtemp,
  open,
  readdir,
  readFile,
  rm,
  stat,
  symlink,
  writeFile,
  type FileHandle,
} from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { constants, tmpdir } from "node:os";
import { join, relative } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { getSystemErrorName } from "node:util";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { Metrics } from "../../../src/raft/util/metrics.ts";
import { readBackup, writeBackup } from "../../../src/raft/storage/backup-file.ts";
import { fileStorage } from "../../../src/raft/storage/file-storage.ts";
import { encodeBlock } from "../../../src/raft/codec/blocks.ts";
import { FileFolder } from "../../../src/raft/storage/log/file-folder.ts";
import { FileThread } from "../../../src/raft/storage/log/file-thread.ts";
import { withFile } from "../../../src/raft/storage/log/folder.ts";
import { encode } from "../../../src/raft/codec/msgpack.ts";
import type { Storage } from "../../../src/raft/interfaces/storage.ts";
import { Rng } from "../../../sim/simulator/util/random.ts";
import { commands, hard, identity, snapshotAt, write } from "./support.ts";
import { pathsIn } from "../../support/paths.ts";
import { seed } from "../../support/seed.ts";

const SEGMENT_BYTES = 64 * 1024;
const MIB = 2 ** 20;
const SOON = { timeout: 5000 };

let folder: string;
let opened: { close(): Promise<void> }[];

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "quorate-file-"));
  opened = [];
});

afterEach(async () => {
  for (const each of opened) await each.close();
  await rm(folder, { recursive: true });
});

function create(path = folder, segmentBytes = SEGMENT_BYTES): Storage {
  const storage = fileStorage(path, { segmentBytes });
  opened.push(storage);
  return storage;
}

async function segments(): Promise<readonly string[]> {
  return (await readdir(join(folder, "log"))).filter((name) => name.startsWith("segment-"));
}

const spares = async () =>
  (await readdir(join(folder, "log"))).filter((name) => /^segment.*new$/.test(name));

/** Opens a log. Returns a function that fills so many segments, and then compacts all of them. */
async function cycling(storage: Storage): Promise<(count: number) => Promise<void>> {
  let [last, sequence] = [0, 0];
  await storage.open(identity);
  return async (count) => {
    for (let n = 0; n < count; n += 1) {
      const entries = commands((last += 1), last, 1, "x".repeat(40_000));
      await storage.write(write((sequence += 1), { entries }));
    }
    const snapshot = snapshotAt(last, 1);
    await storage.write(write((sequence += 1), { snapshot, compactTo: snapshot.lastIncluded }));
    await storage.write(write((sequence += 1), {}));
  };
}

test.each([0, 65_535, 2 ** 30 + 1, 65_536.5, NaN, "16 MiB"])(
  "fileStorage rejects segmentBytes: %s",
  (segmentBytes) => {
    expect(() => fileStorage(folder, { segmentBytes: segmentBytes as number })).toThrow(
      expect.objectContaining({
        code: "RAFT_INVALID_OPTION",
        message: expect.stringContaining(String(segmentBytes)),
      }),
    );
  },
);

test.each(["", 7, undefined])("fileStorage rejects the folder %j", (path) => {
  expect(() => fileStorage(path as string)).toThrow(
    expect.objectContaining({ code: "RAFT_INVALID_OPTION" }),
  );
});

test.each([
  [null, "the options must be an object"],
  [{ segmentsBytes: 65_536 }, "segmentsBytes is not an option"],
  [{ inlineWrites: "no" }, "inlineWrites must be true or false"],
])("fileStorage rejects the options %j", (options, message) => {
  expect(() => fileStorage(folder, options as object)).toThrow(
    expect.objectContaining({
      code: "RAFT_INVALID_OPTION",
      message: expect.stringContaining(message),
    }),
  );
});

test("a log with another format version is refused", async () => {
  const storage = create();
  await storage.open(identity);
  await storage.close();
  const [name = ""] = await segments();
  const path = join(folder, "log", name);
  const bytes = await readFile(path);
  bytes.set(encodeBlock(encode([99])));
  await writeFile(path, bytes);
  await expect(create().open(identity)).rejects.toMatchObject({
    code: "RAFT_FORMAT_VERSION",
    message: expect.stringContaining("99"),
  });
});

test("a long read returns the bytes of the file, wherever its zeros begin", async () => {
  const [files, size] = [new FileFolder(folder, { inlineWrites: false }), 3 * MIB + 5];
  opened.push(files);
  await files.open();
  for (const last of [0, 4, 5, MIB + 4, MIB + 5, size - MIB / 2 - 1, size - MIB / 2, size - 1]) {
    const bytes = Buffer.alloc(size).fill(1, last, last + 1);
    await writeFile(join(folder, "log/some"), bytes);
    for (const [position, length] of [
      [0, size],
      [3, size - 4],
      [0, size + MIB],
    ] as const) {
      const read = await withFile(files, "log/some", (file) => file.read(position, length));
      expect(bytes.subarray(position, position + length).equals(read)).toBe(true);
    }
  }
});

test("a last record that ends in many zeros is read, and proves that the record before it is damaged", async () => {
  const storage = create(folder, 4 * MIB);
  await storage.open(identity);
  await storage.write(write(1, { hardState: hard(1), entries: commands(1, 1, 1, "first") }));
  await storage.write(write(2, { entries: commands(2, 2, 1, "\0".repeat(2 * MIB)) }));
  await storage.close();
  const reopened = create(folder, 4 * MIB);
  expect((await reopened.open(identity)).state.lastIndex).toBe(2);
  await reopened.close();

  const path = join(folder, "log", (await segments()).toSorted()[0] ?? "");
  const bytes = await readFile(path);
  bytes.write("F", bytes.indexOf("first"));
  await writeFile(path, bytes);

  await expect(create().open(identity)).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
});

/** Whether a write to a new file finishes before any other event is processed. */
async function isDoneAtOnce(bytes: number, inlineWrites: boolean): Promise<boolean> {
  const files = new FileFolder(folder, { inlineWrites });
  opened.push(files);
  await files.open();
  await files.create("log/some", SEGMENT_BYTES);
  const file = await files.openFile("log/some");
  opened.unshift(file);
  let isDone = false;
  const written = file.write(Buffer.alloc(bytes, 7), 0).then(() => (isDone = true));
  for (let step = 0; step < 20; step += 1) await Promise.resolve();
  const atOnce = isDone;
  await written;
  expect(await file.read(0, bytes)).toEqual(Buffer.alloc(bytes, 7));
  return atOnce;
}

describe("small writes (only Linux: needs O_DSYNC)", () => {
  test("a write of 1 KiB is synchronous", async () => {
    expect(await isDoneAtOnce(1024, true)).toBe(true);
  });

  test("a write of 1 KiB runs in another thread with inlineWrites: false", async () => {
    expect(await isDoneAtOnce(1024, false)).toBe(false);
  });

  test("a write of more than 1 KiB runs in another thread", async () => {
    expect(await isDoneAtOnce(1025, true)).toBe(false);
  });
});

test("a write to a closed file rejects with the code of the system and its name", async () => {
  const files = new FileFolder(folder, { inlineWrites: true });
  opened.push(files);
  await files.open();
  await files.create("log/some", 10);
  const file = await files.openFile("log/some");
  await file.close();
  await expect(file.write(Buffer.of(1), 0)).rejects.toMatchObject({
    code: "ERR_OUT_OF_RANGE",
    message: expect.stringContaining("some"),
  });
});

/** Returns a list to which the result of `describeFile` is added for each sync of a file or folder, until the test ends. */
function onEachSync<Value>(describeFile: (fd: number) => Value): Value[] {
  const values: Value[] = [];
  const { fsync } = fs;
  const spy = vi.spyOn(fs, "fsync").mockImplementation((fd, done) => {
    values.push(describeFile(fd));
    fsync(fd, done);
  });
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
  return values;
}

const syncedPaths = () => onEachSync((fd) => fs.readlinkSync(`/proc/self/fd/${fd}`));

test("a large backup goes to the disk in steps of about 8 MiB, so that no sync holds up a member's log", async () => {
  const small = await readBackup(join(import.meta.dirname, "../../formats/0.4.0/quorate.backup"));
  const chunks = Readable.from(Array.from({ length: 30 }, () => new Uint8Array(MIB)));
  const synced = onEachSync((fd) => fs.fstatSync(fd));

  const size = await writeBackup(join(folder, "backup"), { ...small, chunks });

  const sizes = synced.filter((each) => each.isFile()).map((each) => each.size);
  expect(sizes.map((bytes) => Math.floor(bytes / MIB))).toEqual([8, 16, 24, 30]);
  expect(sizes.at(-1)).toBe(size);
});

test("a log and a backup are written if file handles cannot sync, as under Yarn's Plug'n'Play", async () => {
  const handle = await open(folder);
  await handle.close();
  for (const name of ["sync", "datasync"] as const) {
    const spy = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, name);
    spy.mockRejectedValue(new Error("Method not implemented."));
    onTestFinished(() => spy.mockRestore());
  }
  const backup = await readBackup(join(import.meta.dirname, "../../formats/0.4.0/quorate.backup"));

  await create(join(folder, "data")).open(identity);

  expect(await writeBackup(join(folder, "backup"), backup)).toBeGreaterThan(0);
});

test.each(["ENOSPC", "EDQUOT"])(
  "a chunk of a snapshot that meets %s fails alone (not Windows: other numbers)",
  async (name) => {
    const storage = create();
    await storage.open(identity);
    // Node has no code for some numbers, such as that of EDQUOT.
    const errno = -constants.errno[name];
    const error = Object.assign(new Error("no room"), { errno, code: getSystemErrorName(errno) });
    const [chunk, move] = [Buffer.alloc(4096, "chunk"), Reflect.get(FileThread.prototype, "move")];
    const writes = vi.spyOn(FileThread.prototype, "move").mockImplementation(function (...given) {
      return Buffer.from(given[2]).includes(chunk)
        ? Promise.reject(error)
        : move.apply(this, given);
    });
    onTestFinished(() => writes.mockRestore());

    const staged = storage.stageChunk("s", 0, chunk);

    await expect(staged).rejects.toMatchObject({ code: "RAFT_NO_SPACE" });
    await storage.dropSnapshot("s");
    await storage.write(write(1, { hardState: hard(1, "a"), entries: commands(1, 3) }));
    expect(await storage.readEntries({ from: 1, to: 3, maxBytes: 1000 })).toHaveLength(3);
  },
);

describe("names of files (only Linux: needs /proc)", () => {
  test("a sync after a rename includes the rename, even if another sync began before its end", async () => {
    const files = new FileFolder(folder, { inlineWrites: true });
    opened.push(files);
    await files.open();
    await files.create("log/one", 10);
    const calls = vi.spyOn(FileThread.prototype, "call");
    onTestFinished(() => calls.mockRestore());
    await Promise.all([files.rename("log/one", "log/two"), files.sync()]);
    calls.mockClear();
    await files.sync();
    const at = calls.mock.calls.findIndex(([, path]) => path === join(folder, "log"));
    expect(calls.mock.calls[at + 1]).toEqual(["fsync", await calls.mock.results[at]?.value]);
  });

  test("an open syncs the name of a data folder that another process has created", async () => {
    await mkdir(join(folder, "data"));
    const paths = syncedPaths();
    await create(join(folder, "data")).open(identity);
    expect(paths).toContain(folder);
  });
});

describe("the lock of a folder", () => {
  test("a folder that is already open is refused, with its name in the message", async () => {
    await create().open(identity);
    await expect(create().open(identity)).rejects.toMatchObject({
      code: "RAFT_DATA_IN_USE",
      message: expect.stringContaining(folder),
    });
  });

  test("a folder that is already open is also refused under another path", async () => {
    await create().open(identity);
    const link = `${folder}-link`;
    await symlink(folder, link, "junction");
    onTestFinished(() => rm(link));
    for (const name of [relative(".", folder), link]) {
      await expect(create(name).open(identity)).rejects.toMatchObject({ code: "RAFT_DATA_IN_USE" });
    }
  });

  test("a folder that cannot be created is reported as RAFT_STORAGE_FAILED without endless attempts (only Linux: needs /proc)", async () => {
    await expect(create("/proc/quorate/data").open(identity)).rejects.toMatchObject({
      code: "RAFT_STORAGE_FAILED",
      message: expect.stringContaining("/proc/quorate"),
    });
  });

  test("a file in place of the folder is reported as RAFT_STORAGE_FAILED with its cause", async () => {
    await writeFile(join(folder, "file"), "");
    await expect(create(join(folder, "file", "data")).open(identity)).rejects.toMatchObject({
      code: "RAFT_STORAGE_FAILED",
      message: expect.stringContaining(process.platform === "win32" ? "ENOENT" : "ENOTDIR"),
    });
  });
});

describe("the disk space of a storage", () => {
  test("an old snapshot whose file is missing can be dropped", async () => {
    const storage = create();
    await storage.open(identity);
    await storage.write(write(1, { hardState: hard(1), entries: commands(1, 4) }));
    for (const [sequence, index] of [
      [2, 2],
      [3, 4],
    ] as const) {
      await storage.stageChunk(`snapshot-${index}`, 0, Buffer.from("state"));
      await storage.write(write(sequence, { snapshot: snapshotAt(index, 1) }));
    }
    await rm(join(folder, "log", "snapshot-1"));
    await storage.dropSnapshot("snapshot-2");
    await storage.stageChunk("snapshot-5", 0, Buffer.from("state"));
    expect(await storage.readChunk("snapshot-5", 0)).toEqual(Buffer.from("state"));
  });

  test("entries of any size are found after a restart", async () => {
    const sizes = [10, 20_000, 5, 300_000, 16_300, 1_000_000, 5_000_000, 1, 2_000_000];
    const storage = create();
    await storage.open(identity);
    for (const [at, size] of sizes.entries())
      await storage.write(
        write(at + 1, { entries: commands(at + 1, at + 1, 1, "x".repeat(size)) }),
      );
    await storage.close();
    const again = create();
    expect((await again.open(identity)).state.lastIndex).toBe(sizes.length);
    for (const [at, size] of sizes.entries()) {
      const [entry] = await again.readEntries({ from: at + 1, to: at + 1, maxBytes: 1 });
      expect(entry?.kind === "command" && entry.payload.length).toBe(size);
    }
  });

  test("segments are reused after a compaction, and replaced after segmentBytes has changed", async () => {
    let last = 0;
    const fill = async (segmentBytes: number): Promise<void> => {
      const storage = create(folder, segmentBytes);
      await storage.open(identity);
      for (let sequence = 1; sequence <= 100; sequence += 2) {
        const entries = commands(last + 1, last + 10, 1, "x".repeat(1000));
        last += 10;
        await storage.write(write(sequence, { entries }));
        const snapshot = snapshotAt(last, 1);
        const compactTo = snapshot.lastIncluded;
        await storage.write(write(sequence + 1, { snapshot, compactTo }));
      }
      expect((await segments()).length).toBeLessThanOrEqual(4);
      await storage.close();
    };
    await fill(SEGMENT_BYTES);
    expect(await segments()).not.toContain("segment-00000000000001");
    await fill(2 * SEGMENT_BYTES);
    for (const name of await segments())
      expect((await stat(join(folder, "log", name))).size).toBe(2 * SEGMENT_BYTES);
    expect((await create().open(identity)).state.lastIndex).toBe(last);
  });

  describe("the files of compacted segments", () => {
    test("are enough for a log that grows as before", async () => {
      const cycle = await cycling(create());
      for (const count of [7, 7]) await cycle(count);
      await expect.poll(spares, SOON).toHaveLength(6);
      const creating = vi.spyOn(FileFolder.prototype, "create");
      onTestFinished(() => creating.mockRestore());

      for (const count of [7, 7, 7]) await cycle(count);

      expect(creating.mock.calls.filter(([name]) => name.includes("segment"))).toEqual([]);
    });

    test("are at most eight, may be deleted by hand, and go at the end", async () => {
      const storage = create();
      const cycle = await cycling(storage);
      await cycle(20);
      // The log itself has its last segment and the prepared one.
      await expect.poll(segments, SOON).toHaveLength(2 + 8);
      for (const name of await spares()) await rm(join(folder, "log", name), { force: true });

      await cycle(5);
      await storage.close();

      expect(await spares()).toEqual([]);
      expect((await create().open(identity)).state.lastIndex).toBe(25);
    });

    test("are reused oldest first, so that deleted data does not stay", async () => {
      const cycle = await cycling(create());
      await cycle(7);
      await expect.poll(spares, SOON).toHaveLength(6);
      const former = await spares();

      for (let round = 0; round < 7; round += 1) await cycle(1);

      await expect
        .poll(async () => (await spares()).filter((name) => former.includes(name)), SOON)
        .toEqual([]);
    });

    test("go if they are too large to be reused", async () => {
      const storage = create();
      await storage.open(identity);
      await storage.write(write(1, { entries: commands(1, 1, 1, "x".repeat(MIB)) }));
      await storage.write(write(2, { entries: commands(2, 2, 1, "x".repeat(40_000)) }));
      expect((await stat(join(folder, "log/segment-00000000000002"))).size).toBeGreaterThan(MIB);

      const snapshot = snapshotAt(2, 1);
      await storage.write(write(3, { snapshot, compactTo: snapshot.lastIncluded }));
      await storage.write(write(4, {}));

      await expect.poll(segments, SOON).not.toContainEqual(expect.stringMatching(/0002/));
    });

    test("go after a minute without use, except for one", async () => {
      vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
      onTestFinished(() => void vi.useRealTimers());
      const cycle = await cycling(create());
      await cycle(7);

      do await vi.advanceTimersByTimeAsync(1000);
      while ((await segments()).length > 2 + 1);

      expect(await spares()).toHaveLength(1);
    });

    test("go when space becomes short, also if nothing is written", async () => {
      const options = { segmentBytes: SEGMENT_BYTES, quotaBytes: 8 * MIB, reserveBytes: MIB };
      const storage = fileStorage(folder, options);
      opened.push(storage);
      const cycle = await cycling(storage);
      await cycle(7);
      await expect.poll(spares).toHaveLength(6);

      await writeFile(join(folder, "other"), Buffer.alloc(5 * MIB));

      await expect.poll(spares).toHaveLength(1);
    });
  });

  test("rules 3 and 72: a write to a full disk fails with its cause, and acknowledged entries are kept", async (context) => {
    const mounted = join(folder, "small");
    await mkdir(mounted);
    const { status } = spawnSync("mount", ["-t", "tmpfs", "-o", "size=6m", "none", mounted]);
    context.skip(status !== 0, "this system cannot mount a small file system");
    opened.push({ close: async () => void spawnSync("umount", [mounted]) });
    const storage = create(join(mounted, "data"));
    await storage.open(identity);
    let acknowledged = 0;
    const fill = async (): Promise<void> => {
      for (; acknowledged < 500; acknowledged += 1) {
        const next = acknowledged + 1;
        await storage.write(write(next, { entries: commands(next, next, 1, "x".repeat(100_000)) }));
      }
    };
    await expect(fill()).rejects.toMatchObject({
      code: "RAFT_STORAGE_FAILED",
      message: expect.stringMatching(/no space left on device/i),
    });
    await storage.close();
    spawnSync("mount", ["-o", "remount,size=60m", mounted]);
    const again = create(join(mounted, "data"));
    const { state } = await again.open(identity);
    expect(state.lastIndex).toBeGreaterThanOrEqual(acknowledged);
    await again.close();
  });
});

/**
 * `SEED=... npx vitest run test/raft/storage/file-storage` repeats the sizes and counts, but not the timing of the processes.
 */
const ROUNDS = 5;
const MODULE = new URL("../../../dist/src/raft/storage/file-storage.js", import.meta.url).href;

/**
 * Writes one entry after the other until it is killed, and prints their indexes. Every tenth write cuts off two entries before
 * it, every fifteenth one compacts the log.
 */
const WRITER = `
  import { writeSync } from "node:fs";
  const { fileStorage } = await import(${JSON.stringify(MODULE)});
  const [folder, bytes] = process.argv.slice(1);
  const storage = fileStorage(folder, { segmentBytes: ${SEGMENT_BYTES} });
  const { state } = await storage.open(${JSON.stringify(identity)});
  let { lastIndex, hardState: { currentTerm: term }, snapshot } = state;
  const at = (index) => ({ kind: "command", index, term, time: 0, payload: Buffer.alloc(Number(bytes), index % 251) });
  const nothing = { hardState: undefined, truncateFrom: undefined, entries: [], snapshot: undefined, compactTo: undefined };
  for (let sequence = 1; ; sequence += 1) {
    const write = { ...nothing, sequence };
    if (sequence % 10 === 0 && lastIndex - 2 > snapshot.lastIncluded.index) {
      term += 1;
      write.hardState = { currentTerm: term, votedFor: "a", commitIndex: 0, promiseMs: 0 };
      write.truncateFrom = lastIndex - 1;
      lastIndex -= 2;
    }
    if (sequence % 15 === 1 && sequence > 1) {
      const lastIncluded = { term, index: lastIndex };
      snapshot = { ...snapshot, id: "at " + lastIndex + " in " + term, lastIncluded };
      await storage.stageChunk(snapshot.id, 0, Buffer.from(snapshot.id));
      write.snapshot = snapshot;
      write.compactTo = lastIncluded;
    } else {
      lastIndex += 1;
      write.entries = [at(lastIndex)];
    }
    await storage.write(write);
    writeSync(1, [lastIndex, term, snapshot.id].join() + "\\n");
  }`;

/** Returns the last state that the process has reported before it was killed. */
async function writeAndKill(count: number, bytes: number): Promise<string> {
  const args = ["--input-type=module", "-e", WRITER, folder, `${bytes}`];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
  const exit = once(child, "exit");
  let lines = 0;
  let last = "";
  for await (const line of createInterface({ input: child.stdout })) {
    last = line;
    lines += 1;
    if (lines >= count) child.kill("SIGKILL");
  }
  expect((await exit)[1]).toBe("SIGKILL");
  return last;
}

test(`a storage has all acknowledged writes after SIGKILL (seed ${seed})`, async () => {
  const rng = new Rng(seed, "kills of a storage");
  for (let round = 0; round < ROUNDS; round += 1) {
    const last = await writeAndKill(rng.between(5, 150), rng.pick([10, 1000, 30_000]));
    const [index = "", term = "", id = ""] = last.split(",");
    const storage = create();
    const { state } = await storage.open(identity);
    // At most one more write, which can cut off two entries and append one.
    expect(Math.abs(state.lastIndex - Number(index))).toBeLessThanOrEqual(1);
    expect(state.hardState.currentTerm - Number(term)).toBeLessThanOrEqual(1);
    expect(state.hardState.currentTerm).toBeGreaterThanOrEqual(Number(term));
    if (state.lastIndex === Number(index) && state.hardState.currentTerm === Number(term))
      expect(state.snapshot.id === id || state.snapshot.lastIncluded.index === Number(index)).toBe(
        true,
      );
    for (let from = state.compacted.index + 1; from <= state.lastIndex;) {
      const read = await storage.readEntries({ from, to: state.lastIndex, maxBytes: 100_000 });
      for (const entry of read)
        expect(entry.kind === "command" && entry.payload[0]).toBe(entry.index % 251);
      from += read.length;
    }
    if (state.snapshot.id !== "")
      expect(await storage.readChunk(state.snapshot.id, 0)).toEqual(Buffer.from(state.snapshot.id));
    await storage.write(write(1, { hardState: hard(state.hardState.currentTerm + 1) }));
    await storage.close();
  }
});

test("the storage measures all files in its folder and the free space, also for metrics", async () => {
  const metrics = new Metrics();
  onTestFinished(() => metrics.stop());
  await mkdir(join(folder, "state"));
  await writeFile(join(folder, "state", "table"), Buffer.alloc(10 * SEGMENT_BYTES));
  const storage = create();
  await storage.open(identity);
  await expect.poll(() => storage.diskUsage).toBeDefined();
  const { usedBytes = 0, freeBytes } = storage.diskUsage ?? {};
  expect(usedBytes).toBeGreaterThan(10 * SEGMENT_BYTES);
  expect(usedBytes).toBeLessThan(20 * SEGMENT_BYTES);
  expect(metrics.text()).toContain(`\nquorate_disk_used_bytes{member="a"} ${usedBytes}\n`);
  expect(metrics.text()).toContain(`\nquorate_disk_free_bytes{member="a"} ${freeBytes}\n`);
});

test("a start and a repair leave foreign files whose names end like unfinished ones", async () => {
  const names = ["log/service.new", "before-repair-notes.incomplete"];
  await mkdir(join(folder, "log"));
  for (const name of names) await writeFile(join(folder, name), "");
  const facts = {
    stateMachine: "counter",
    clusterUid: "u",
    createdAt: 3,
    index: 3,
    term: 1,
    time: 0,
  };

  const storage = create();
  await storage.open(identity);
  await storage.keepAside?.({ ...facts, chunks: Readable.from([]) });

  expect(pathsIn(folder)).toEqual(expect.arrayContaining(names));
});

test("a copy for a repair takes the place of those that a crash has interrupted, and can be dropped", async () => {
  const storage = fileStorage(folder);
  await writeFile(join(folder, "before-repair-1-1.backup"), "");
  await writeFile(join(folder, "before-repair-2-2.backup.77.incomplete"), "");
  const facts = {
    stateMachine: "counter",
    clusterUid: "u",
    createdAt: 3,
    index: 3,
    term: 1,
    time: 0,
  };

  const place = await storage.keepAside?.({ ...facts, chunks: Readable.from([]) });

  expect(await readdir(folder)).toEqual(["before-repair-1-1.backup", "before-repair-3-3.backup"]);
  await storage.dropAside?.(place ?? "");
  expect(await readdir(folder)).toEqual(["before-repair-1-1.backup"]);
});
