/** Tests of the log storage: the order of its writes, its reactions to failures, its guard and its snapshots. */

import { beforeEach, describe, expect, test } from "vitest";
import type { SnapshotMeta, Write } from "../../../src/core/types.ts";
import type { RaftError } from "../../../src/raft/errors.ts";
import type { OpenedStorage } from "../../../src/raft/interfaces/storage.ts";
import { LogStorage } from "../../../src/raft/storage/log/storage.ts";
import { FaultyDisk, type Call, type Crash, type Fate } from "../../support/faulty-disk.ts";
import { seededRandom } from "../../support/random.ts";
import {
  command,
  commands,
  bootstrapRecord,
  hard,
  identity,
  snapshotAt,
  write,
} from "./support.ts";

const SEGMENT_BYTES = 16_384;

let disk: FaultyDisk;
let storage: LogStorage;
/** Writes to the segments, without the first page of each. */
let records: number;

beforeEach(async () => {
  disk = new FaultyDisk(seededRandom(1));
  renew();
  await storage.open(identity);
  records = 0;
  decide(() => undefined);
});

function renew(): void {
  storage = new LogStorage(disk.folder(), { segmentBytes: SEGMENT_BYTES });
}

/** Decides the result of later calls. Without a decision, they succeed. */
function decide(fateOf: (call: Call) => Fate | undefined): void {
  disk.decide = (call) => {
    if (isRecord(call)) records += 1;
    return fateOf(call) ?? { type: "done" };
  };
}

function isRecord({ type, name }: Call): boolean {
  return type === "write" && /segment-\w+$/.test(name);
}

function holdRecords(): void {
  decide((call) => (isRecord(call) ? { type: "held" } : undefined));
}

/** Crashes the disk during the next write of the guard. */
function crashOnSave(how: Crash): void {
  decide(({ type, name }) =>
    type === "write" && name === "guard" ? { type: "crash", how } : undefined,
  );
}

function release(): void {
  decide(() => undefined);
  disk.release();
}

async function reopen(): Promise<OpenedStorage> {
  await storage.close();
  renew();
  return await storage.open(identity);
}

async function reopenAfterCrash(): Promise<OpenedStorage> {
  disk.crash("power");
  renew();
  return await storage.open(identity);
}

/** Runs enough steps of the promise queue to finish everything that is not held back. */
async function settle(): Promise<void> {
  for (let step = 0; step < 500; step += 1) await Promise.resolve();
}

async function switchTo(sequence: number, snapshot: SnapshotMeta, fields: Partial<Write> = {}) {
  await storage.stageChunk(snapshot.id, 0, Buffer.from("bytes"));
  await storage.write(write(sequence, { ...fields, snapshot }));
}

function filesWith(part: string): readonly string[] {
  return [...disk.files.keys()].filter((name) => name.includes(part)).toSorted();
}

/** Returns the end of the last record, which is in the first segment. */
function endOfRecords(): number {
  const bytes = disk.bytesOf(filesWith("segment")[0] ?? "");
  let end = bytes.length;
  while (bytes[end - 1] === 0) end -= 1;
  return end;
}

/** Returns the content of all files after a fixed sequence of writes. */
async function filesAfterWrites(): Promise<string> {
  const one = new FaultyDisk(seededRandom(1));
  const made = new LogStorage(one.folder(), { segmentBytes: SEGMENT_BYTES });
  await made.open(identity);
  await made.write(write(1, { hardState: hard(1, "a"), entries: commands(1, 20) }));
  await made.write(write(2, { truncateFrom: 15, entries: commands(15, 16, 2) }));
  await made.close();
  return [...one.files.keys()].map((name) => `${name} ${one.bytesOf(name).toString("hex")}`).join();
}

describe("writes of a log storage", () => {
  test("rule 1: a write resolves after its record is durable", async () => {
    holdRecords();
    let isDone = false;
    const writing = storage
      .write(write(1, { hardState: hard(1, "a") }))
      .then(() => (isDone = true));
    await settle();
    expect(isDone).toBe(false);
    release();
    await writing;
    expect((await reopenAfterCrash()).state.hardState).toEqual(hard(1, "a"));
  });

  test("rule 4: only one record is written at a time, and waiting writes are combined into the next one", async () => {
    holdRecords();
    const writes = [storage.write(write(1, { entries: [command(1)] }))];
    await settle();
    for (let n = 2; n <= 50; n += 1)
      writes.push(storage.write(write(n, { entries: [command(n)] })));
    await settle();
    expect(records).toBe(1);
    release();
    await Promise.all(writes);
    expect(records).toBe(2);
  });

  test("a write with the wrong sequence number is rejected", async () => {
    await expect(storage.write(write(2, {}))).rejects.toMatchObject({ code: "RAFT_INTERNAL" });
  });

  test.each([
    ["a missing entry", { entries: [command(5)] }],
    ["an entry with a lower term than the one before", { entries: [command(4, 1), command(5, 0)] }],
    ["a changed vote in the same term (rule 11)", { hardState: hard(2, "b") }],
    ["a lower current term (rule 1)", { hardState: hard(1, "a") }],
    ["a truncation of entries in the snapshot (rule 27)", { truncateFrom: 2 }],
    ["a compaction beyond the snapshot (rule 52)", { compactTo: { term: 1, index: 3 } }],
    ["a compaction with the wrong term", { compactTo: { term: 2, index: 2 } }],
  ])("a write with %s is rejected and stops the storage", async (_, fields) => {
    await storage.write(write(1, { hardState: hard(2, "a"), entries: commands(1, 3) }));
    await switchTo(2, snapshotAt(2, 1));
    await expect(storage.write(write(3, fields))).rejects.toMatchObject({ code: "RAFT_INTERNAL" });
    await expect(storage.write(write(4, {}))).rejects.toMatchObject({
      code: "RAFT_STORAGE_FAILED",
    });
    const { state } = await reopen();
    expect([state.hardState, state.lastIndex]).toEqual([hard(2, "a"), 3]);
  });

  test("one invalid write rejects all writes in its record, and nothing is written", async () => {
    await storage.write(write(1, { entries: commands(1, 3) }));
    records = 0;
    const together = [
      storage.recordBootstrap(bootstrapRecord),
      storage.write(write(2, { entries: [command(4)] })),
      storage.write(write(3, { entries: [command(9)] })),
    ];
    const outcomes = await Promise.allSettled(together);
    const codes = outcomes.map(
      (outcome) => outcome.status === "rejected" && (outcome.reason as RaftError).code,
    );
    expect(codes).toEqual(["RAFT_INTERNAL", "RAFT_INTERNAL", "RAFT_INTERNAL"]);
    expect(records).toBe(0);
    const { state, bootstrap } = await reopen();
    expect([state.lastIndex, bootstrap]).toEqual([3, undefined]);
  });

  test("identical writes produce identical files", async () => {
    expect(await filesAfterWrites()).toBe(await filesAfterWrites());
  });
});

describe("a failed write of a log storage", () => {
  test.each([
    ["EIO", false],
    ["EIO", true],
    ["ENOSPC", false],
    ["ENOSPC", true],
  ] as const)(
    "rules 3 and 72: after %s the storage rejects all calls and repeats no write (data written: %s)",
    async (code, isApplied) => {
      await storage.write(write(1, { hardState: hard(1, "a"), entries: commands(1, 3) }));
      records = 0;
      decide((call) => (isRecord(call) ? { type: "fails", code, isApplied } : undefined));
      const failing = storage.write(write(2, { entries: [command(4)] }));
      const merged = storage.write(write(3, { entries: [command(5)] }));
      await expect(failing).rejects.toMatchObject({
        code: "RAFT_STORAGE_FAILED",
        message: expect.stringContaining(code),
      });
      await expect(merged).rejects.toMatchObject({ code: "RAFT_STORAGE_FAILED" });

      const calls = [
        () => storage.write(write(4, { entries: [command(6)] })),
        () => storage.readEntries({ from: 1, to: 1, maxBytes: 1 }),
        () => storage.stageChunk("s", 0, Buffer.from("x")),
        () => storage.readChunk("s", 0),
        () => storage.recordBootstrap(bootstrapRecord),
      ];
      for (const call of calls) {
        await expect(call()).rejects.toMatchObject({
          code: "RAFT_STORAGE_FAILED",
          cause: expect.anything(),
        });
      }
      await storage.close();
      expect(records).toBe(1);
      decide(() => undefined);
      const { state } = await reopenAfterCrash();
      expect(state.hardState).toEqual(hard(1, "a"));
      // The failed write may be there, but only as a whole.
      expect(isApplied ? [5] : [3, 5]).toContain(state.lastIndex);
    },
  );

  test("rule 3: a vote is rejected if the guard cannot be saved", async () => {
    decide(({ name }) => (name === "guard" ? { type: "fails", code: "EIO" } : undefined));
    await expect(storage.write(write(1, { hardState: hard(1, "a") }))).rejects.toMatchObject({
      code: "RAFT_STORAGE_FAILED",
    });
    await expect(storage.write(write(2, {}))).rejects.toMatchObject({
      code: "RAFT_STORAGE_FAILED",
    });
  });

  test("rule 3: a guard that cannot be saved stops the storage, also without a new vote", async () => {
    decide(({ name }) => (name === "guard" ? { type: "fails", code: "EIO" } : undefined));
    const writes = Array.from({ length: 300 }, (_, n) =>
      write(n + 1, { entries: [command(n + 1)] }),
    );
    const failing = (async () => {
      for (const each of writes) await storage.write(each);
    })();
    await expect(failing).rejects.toMatchObject({ code: "RAFT_STORAGE_FAILED" });
  });

  test("rule 3: a chunk that cannot be written stops the storage", async () => {
    decide(({ name, type }) =>
      name.includes("snapshot") && type === "write" ? { type: "fails", code: "EIO" } : undefined,
    );
    const failed = { code: "RAFT_STORAGE_FAILED" };
    await expect(storage.stageChunk("s", 0, Buffer.from("x"))).rejects.toMatchObject(failed);
    await expect(storage.write(write(1, {}))).rejects.toMatchObject(failed);
  });

  test("a chunk for which the disk has no room fails alone", async () => {
    decide(({ name, type }) =>
      name.includes("snapshot") && type === "write" ? { type: "fails", code: "ENOSPC" } : undefined,
    );

    const staged = storage.stageChunk("s", 0, Buffer.from("x"));

    await expect(staged).rejects.toMatchObject({ code: "RAFT_NO_SPACE" });
    await storage.dropSnapshot("s");
    await storage.write(write(1, { hardState: hard(1, "a"), entries: commands(1, 3) }));
    expect(await storage.readEntries({ from: 1, to: 3, maxBytes: 1000 })).toHaveLength(3);
  });
});

describe("the guard of a log storage", () => {
  test("rule 71: a log that has lost an acknowledged vote is rejected", async () => {
    const end = endOfRecords();
    await storage.write(write(1, { hardState: hard(7, "b") }));
    disk.crash("power");
    disk.bytesOf("log/segment-00000000000001").fill(0, end);
    renew();
    await expect(storage.open(identity)).rejects.toMatchObject({
      code: "RAFT_CORRUPT",
      message: expect.stringContaining("lost"),
    });
  });

  test("rule 74: a log that has lost an acknowledged bootstrap record is rejected", async () => {
    const end = endOfRecords();
    await storage.recordBootstrap(bootstrapRecord);
    disk.crash("power");
    disk.bytesOf("log/segment-00000000000001").fill(0, end);
    renew();
    await expect(storage.open(identity)).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
  });

  test("rule 71: a log that has lost its newest segments in a crash is rejected", async () => {
    for (let n = 1; filesWith("segment").length < 3; n += 1) {
      await storage.write(write(n, { entries: [command(n, 1, "x".repeat(5000))] }));
      await settle();
    }
    disk.crash("power");
    const [first, ...others] = filesWith("segment");
    expect([first, others.length]).toEqual(["log/segment-00000000000001", 2]);
    for (const name of others) disk.remove(name);
    renew();
    await expect(storage.open(identity)).rejects.toMatchObject({
      code: "RAFT_CORRUPT",
      message: expect.stringContaining("lost"),
    });
  });

  test("rule 71: the guard is at most 300 records behind, and exact after a close", async () => {
    const ends: number[] = [];
    for (let n = 1; n <= 80; n += 1) {
      await storage.write(write(n, { entries: [command(n)] }));
      ends.push(endOfRecords());
    }
    const name = "log/segment-00000000000001";
    const resultWithout = async (lost: number): Promise<string> => {
      const copy = disk.copy();
      copy.bytesOf(name).fill(0, ends.at(-1 - lost));
      const other = new LogStorage(copy.folder(), { segmentBytes: SEGMENT_BYTES });
      const code = await other.open(identity).then(
        () => "opened",
        (error: unknown) => (error as RaftError).code,
      );
      await other.close();
      return code;
    };
    expect(await resultWithout(1)).toBe("opened");
    await storage.close();
    expect(await resultWithout(0)).toBe("opened");
    expect(await resultWithout(1)).toBe("RAFT_CORRUPT");
  });

  test("rule 71: a torn save of the guard leaves the record before it", async () => {
    await storage.write(write(1, { hardState: hard(1, "a") }));
    await storage.write(write(2, { hardState: hard(2, "a") }));
    await storage.close();
    for (const slot of [0, 4096]) {
      const copy = disk.copy();
      copy.bytesOf("guard").fill(7, slot + 8, slot + 100);
      const other = new LogStorage(copy.folder(), { segmentBytes: SEGMENT_BYTES });
      await expect(other.open(identity)).resolves.toMatchObject({
        state: { hardState: hard(2, "a") },
      });
      await other.close();
    }
  });

  test("rule 71: a vote that was read after a kill is not lost unnoticed in a power failure", async () => {
    for (let seed = 1; seed <= 50; seed += 1) {
      disk = new FaultyDisk(seededRandom(seed));
      renew();
      await storage.open(identity);
      const end = endOfRecords();
      crashOnSave("kill");
      await expect(storage.write(write(1, { hardState: hard(1, "a") }))).rejects.toThrow("crashed");
      decide(() => undefined);
      renew();
      // From now on, other members may rely on the vote.
      expect((await storage.open(identity)).state.hardState).toEqual(hard(1, "a"));
      disk.crash("power");
      disk.bytesOf("log/segment-00000000000001").fill(0, end);
      renew();
      await expect(storage.open(identity), `seed ${seed}`).rejects.toMatchObject({
        code: "RAFT_CORRUPT",
      });
    }
  });

  test("a kill and a power failure during the first saves of the guard do not damage it", async () => {
    for (let seed = 1; seed <= 400; seed += 1) {
      disk = new FaultyDisk(seededRandom(seed));
      renew();
      crashOnSave("kill");
      await expect(storage.open(identity)).rejects.toThrow("crashed");
      decide(() => undefined);
      renew();
      await storage.open(identity);
      crashOnSave("power");
      await expect(storage.write(write(1, { hardState: hard(1, "a") }))).rejects.toThrow("crashed");
      decide(() => undefined);
      renew();
      await expect(storage.open(identity), `seed ${seed}`).resolves.toBeDefined();
    }
  });

  test("rule 43: a guard without a log, a log without a guard, and the guard of another log are rejected", async () => {
    await storage.write(write(1, { entries: commands(1, 3) }));
    await storage.close();
    const other = new FaultyDisk(seededRandom(2));
    const another = new LogStorage(other.folder(), { segmentBytes: SEGMENT_BYTES });
    await another.open({ ...identity, newStorageId: "store-2" });
    await another.close();
    const changes: ((copy: FaultyDisk) => void)[] = [
      (copy) => filesWith("segment").forEach((name) => copy.remove(name)),
      (copy) => copy.remove("guard"),
      (copy) => other.bytesOf("guard").copy(copy.bytesOf("guard")),
    ];
    for (const change of changes) {
      const copy = disk.copy();
      change(copy);
      const damaged = new LogStorage(copy.folder(), { segmentBytes: SEGMENT_BYTES });
      await expect(damaged.open(identity)).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
    }
  });

  test("a first open that a crash has interrupted starts again", async () => {
    for (let calls = 1; calls <= 25; calls += 1) {
      disk = new FaultyDisk(seededRandom(calls));
      disk.decide = ({ nth }) =>
        nth === calls ? { type: "crash", how: "power" } : { type: "done" };
      renew();
      await storage.open(identity).catch(() => undefined);
      disk.decide = () => ({ type: "done" });
      const { state } = await reopenAfterCrash();
      expect(state.lastIndex).toBe(0);
    }
  });
});

describe("reads during writes", () => {
  test("a read of entries that are being replaced is rejected until the write has ended", async () => {
    await storage.write(write(1, { entries: commands(1, 9) }));
    holdRecords();
    const writing = storage.write(write(2, { truncateFrom: 5, entries: commands(5, 6, 2) }));
    await settle();
    const before = await storage.readEntries({ from: 3, to: 9, maxBytes: 9999 });
    expect(before.map(({ index, term }) => [index, term])).toEqual([
      [3, 1],
      [4, 1],
    ]);
    const range = { from: 5, to: 9, maxBytes: 9999 };
    await expect(storage.readEntries(range)).rejects.toMatchObject({ code: "RAFT_COMPACTED" });
    release();
    await writing;
    expect((await storage.readEntries(range)).map(({ index, term }) => [index, term])).toEqual([
      [5, 2],
      [6, 2],
    ]);
  });

  test("rule 31: reading entries that are being compacted returns them or rejects with RAFT_COMPACTED", async () => {
    for (let n = 1; n <= 50; n += 1) await storage.write(write(n, { entries: commands(n, n) }));
    await storage.stageChunk("s", 0, Buffer.from("x"));
    for (let lead = 0; lead < 40; lead += 1) {
      const reading = storage.readEntries({ from: 1, to: 50, maxBytes: 99_999 });
      if (lead === 20) {
        const compactTo = { term: 1, index: 49 };
        void storage.write(write(51, { snapshot: snapshotAt(49, 1, "s"), compactTo }));
      }
      const result = await reading.then(
        (entries) => entries.length,
        (error: unknown) => (error as RaftError).code,
      );
      expect([50, "RAFT_COMPACTED"]).toContain(result);
    }
    await settle();
    const late = storage.readEntries({ from: 1, to: 50, maxBytes: 99_999 });
    await expect(late).rejects.toMatchObject({ code: "RAFT_COMPACTED" });
  });

  test("reading after the last entry rejects with RAFT_COMPACTED", async () => {
    await storage.write(write(1, { entries: commands(1, 3) }));
    await expect(storage.readEntries({ from: 4, to: 9, maxBytes: 9 })).rejects.toMatchObject({
      code: "RAFT_COMPACTED",
    });
  });

  test("rule 71: an entry of another term at the place of an entry is reported when it is read", async () => {
    await storage.write(write(1, { entries: commands(1, 3) }));
    const name = "log/segment-00000000000001";
    const former = Buffer.from(disk.bytesOf(name));
    const end = endOfRecords();
    await storage.write(write(2, { truncateFrom: 1, entries: commands(1, 3, 2) }));
    // The later entries are overwritten by the earlier ones, which have the same length.
    const [from, length] = [
      former.indexOf("command 1") - 33,
      end - former.indexOf("command 1") + 33,
    ];
    former.copy(
      disk.bytesOf(name),
      disk.bytesOf(name).lastIndexOf("command 1") - 33,
      from,
      from + length,
    );
    await expect(storage.readEntries({ from: 1, to: 3, maxBytes: 9999 })).rejects.toMatchObject({
      code: "RAFT_CORRUPT",
      message: expect.stringContaining("entry 1 is missing"),
    });
  });
});

describe("snapshots of a log storage", () => {
  test("rule 55: files that a crash has left are removed by the next open, and no others", async () => {
    await storage.write(write(1, { entries: commands(1, 40) }));
    await storage.stageChunk("before", 0, Buffer.from("x"));
    await switchTo(2, snapshotAt(40, 1), { compactTo: { term: 1, index: 40 } });
    await storage.stageChunk("after", 0, Buffer.from("x"));
    expect(filesWith("snapshot")).toHaveLength(3);
    await reopenAfterCrash();
    await settle();
    expect(filesWith("snapshot")).toHaveLength(1);
    await expect(storage.readChunk("snapshot-40", 0)).resolves.toBeDefined();
  });

  test("rule 55: the file of a dropped or restarted snapshot is removed", async () => {
    for (const chunk of [0, 1, 2]) await storage.stageChunk("s", chunk, Buffer.from("x"));
    await storage.stageChunk("s", 0, Buffer.from("anew"));
    await settle();
    expect(filesWith("snapshot")).toHaveLength(1);
    await storage.dropSnapshot("s");
    await settle();
    expect(filesWith("snapshot")).toHaveLength(0);
  });

  test("a snapshot that is dropped while it is written and read leaves no file", async () => {
    await storage.stageChunk("s", 0, Buffer.from("x"));
    decide(({ name }) => (name.includes("snapshot") ? { type: "held" } : undefined));
    const calls = [storage.stageChunk("s", 1, Buffer.from("x")), storage.readChunk("s", 0)];
    await settle();
    await storage.dropSnapshot("s");
    expect(await storage.readChunk("s", 0)).toBeUndefined();
    release();
    await Promise.all(calls);
    await settle();
    expect(filesWith("snapshot")).toHaveLength(0);
  });

  test("the current snapshot and its successor cannot be dropped during the switch", async () => {
    await storage.write(write(1, { entries: commands(1, 9) }));
    await switchTo(2, snapshotAt(2, 1));
    await storage.stageChunk("next", 0, Buffer.from("x"));
    holdRecords();
    const switching = storage.write(write(3, { snapshot: snapshotAt(5, 1, "next") }));
    await settle();
    for (const id of ["snapshot-2", "next"]) {
      await expect(storage.dropSnapshot(id)).rejects.toMatchObject({ code: "RAFT_INTERNAL" });
    }
    release();
    await switching;
    await storage.dropSnapshot("snapshot-2");
    await expect(storage.readChunk("next", 0)).resolves.toBeDefined();
  });

  test("a snapshot that was never staged has no chunks, and allows compaction", async () => {
    await storage.write(write(1, { entries: commands(1, 9) }));
    await switchTo(2, snapshotAt(2, 1));
    const snapshot = snapshotAt(7, 1);
    await storage.write(write(3, { snapshot, compactTo: { term: 1, index: 5 } }));
    await storage.dropSnapshot("snapshot-2");
    const { state } = await reopen();
    expect(state).toMatchObject({ snapshot, compacted: { term: 1, index: 5 } });
    expect(await storage.readChunk(snapshot.id, 0)).toBeUndefined();
    expect(filesWith("snapshot")).toHaveLength(0);
  });

  test("rule 54: a chunk that does not follow the last one is rejected", async () => {
    await storage.stageChunk("s", 0, Buffer.from("x"));
    await expect(storage.stageChunk("s", 2, Buffer.from("x"))).rejects.toMatchObject({
      code: "RAFT_INTERNAL",
    });
  });
});

describe("the end of a log storage", () => {
  test("a close waits for all calls, and calls of a closed storage reject", async () => {
    holdRecords();
    const asked = [
      storage.recordBootstrap(bootstrapRecord),
      storage.write(write(1, { entries: commands(1, 9) })),
      storage.write(write(2, { truncateFrom: 5, hardState: hard(2) })),
    ];
    const closing = storage.close();
    await settle();
    release();
    await Promise.all([...asked, closing]);
    expect(disk.openFiles).toBe(0);
    await expect(storage.write(write(3, {}))).rejects.toMatchObject({ code: "RAFT_STOPPED" });
    await expect(storage.open(identity)).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
    renew();
    const { state, bootstrap } = await storage.open(identity);
    expect([state.lastIndex, state.hardState, bootstrap]).toEqual([4, hard(2), bootstrapRecord]);
  });

  test("a close continues after errors and reports the first one", async () => {
    await storage.write(write(1, { entries: commands(1, 1) }));
    decide(({ name }) => (name === "guard" ? { type: "fails", code: "EIO" } : undefined));
    await expect(storage.close()).rejects.toMatchObject({
      code: "RAFT_STORAGE_FAILED",
      message: expect.stringContaining("EIO"),
    });
    expect(disk.openFiles).toBe(0);
    decide(() => undefined);
    renew();
    await storage.open(identity);
  });

  test("a storage that is closed before or while it is opened unlocks its disk", async () => {
    await storage.close();
    renew();
    const opening = storage.open(identity);
    const closing = storage.close();
    await expect(opening).rejects.toMatchObject({ code: "RAFT_STOPPED" });
    await closing;
    renew();
    await storage.close();
    await expect(storage.open(identity)).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
    renew();
    await storage.open(identity);
  });
});
