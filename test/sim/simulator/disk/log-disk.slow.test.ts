/** Tests of the simulated disk with the files of a log. */

import { describe, expect, test } from "vitest";
import type { RaftError } from "../../../../src/raft/errors.ts";
import { LogStorage } from "../../../../src/raft/storage/log/storage.ts";
import type { Damage } from "../../../../sim/simulator/engine/trace.ts";
import { DurableLog, isSegment } from "../../../../sim/simulator/disk/durable-log.ts";
import { contentOf } from "../../../../sim/simulator/disk/files.ts";
import { Rng } from "../../../../sim/simulator/util/random.ts";
import type { DamagedRecords, DamageKind } from "../../../../sim/simulator/schedule/action.ts";
import { DAMAGE_KINDS } from "../../../../sim/simulator/schedule/action.ts";
import { commands, hard, identity, snapshotAt, write } from "../../../raft/storage/support.ts";
import { FaultyDisk } from "../../../support/faulty-disk.ts";
import { seededRandom } from "../../../support/random.ts";
import { begin, crash, done, MODEL, rig, type Life, type Rig } from "../../support/disk-rig.ts";

const always = (): boolean => true;

/** Returns the fields of a write that appends the entry `index` in a term of its own. */
const entryAt = (index: number) => ({
  entries: commands(index, index, index),
  hardState: hard(index, "n1"),
});

async function fill(each: Rig, life: Life, from: number, to: number): Promise<void> {
  for (let index = from; index <= to; index += 1) await done(each, life.save(entryAt(index)), 3000);
}

/** Makes a snapshot with three chunks the current one, and compacts the log up to the entry `index`. */
async function takeSnapshot(each: Rig, { storage, save }: Life, index: number): Promise<string> {
  const snapshot = snapshotAt(index, index);
  const chunks = [Buffer.alloc(128 * 1024, 1), Buffer.alloc(128 * 1024, 2), Buffer.from("end")];
  for (const [chunk, bytes] of chunks.entries())
    await done(each, storage.stageChunk(snapshot.id, chunk, bytes));
  await done(each, save({ snapshot, compactTo: snapshot.lastIncluded }));
  return snapshot.id;
}

const stateOf = ({ disk: { durable } }: Rig): unknown => ({
  ...durable.hardState,
  snapshot: durable.snapshot,
  storageId: durable.storageId,
  terms: Array.from({ length: durable.lastIndex + 1 }, (_, index) => durable.termAt(index)),
});

describe("writes", () => {
  test("an acknowledged write survives every crash, and a write in flight is completely kept or lost", async () => {
    const found = new Set<number>();
    for (let seed = 1; seed <= 20; seed += 1) {
      const each = rig(seed);
      const life = await begin(each);
      await fill(each, life, 1, 20);
      void life.save({ entries: commands(21, 40, 21) });
      await each.scheduler.run(each.scheduler.nowUs + 50);
      crash(each, life);
      const { storage } = await begin(each);
      // Opening the log has made durable what was only in the page cache.
      const { lastIndex } = each.disk.durable;
      found.add(lastIndex);
      const read = await done(
        each,
        storage.readEntries({ from: 1, to: lastIndex, maxBytes: 100_000 }),
      );
      expect(read).toHaveLength(lastIndex);
    }
    expect(found).toEqual(new Set([20, 40]));
  });

  test("a write that only the page cache has kept becomes durable when the next process opens the log", async () => {
    let inCache = 0;
    for (let seed = 1; seed <= 120; seed += 1) {
      const each = rig(seed);
      const life = await begin(each);
      await fill(each, life, 1, 3);
      void life.save(entryAt(4));
      await each.scheduler.run(each.scheduler.nowUs + 50);
      crash(each, life);
      const { lastIndex } = each.disk.durable;
      await begin(each);
      if (each.disk.durable.lastIndex > lastIndex) inCache += 1;
    }
    expect(inCache).toBeGreaterThan(2);
  });

  test.each(["kept", "lost", "dropped"] as const)(
    "failNext makes a write fail, with its data %s",
    async (kind) => {
      const each = rig();
      const life = await begin(each);
      await fill(each, life, 1, 3);
      each.disk.device.failNext({ code: "EIO", batch: kind });
      await expect(done(each, life.save(entryAt(4)))).rejects.toThrow(/EIO/);
      expect(each.faults).toEqual(["failure"]);
      if (kind !== "lost") expect(each.disk.durable.lastIndex).toBe(kind === "kept" ? 4 : 3);
    },
  );

  test("a write on a full disk fails only if it needs another file", async () => {
    const each = rig();
    const life = await begin(each);
    await fill(each, life, 1, 3);
    each.disk.device.fillUntil(1_000_000_000);
    await expect(fill(each, life, 4, 100)).rejects.toThrow(/ENOSPC/);
    expect(each.disk.durable.lastIndex).toBeGreaterThan(10);
  });

  test("the write of a dead process never settles, and another process can open the log", async () => {
    const each = rig();
    const life = await begin(each);
    const writing = life.save(entryAt(1));
    crash(each, life);
    await expect(done(each, writing)).rejects.toThrow("not yet");
    await begin(each);
    await expect(begin(each)).rejects.toMatchObject({ code: "RAFT_DATA_IN_USE" });
  });

  test("a write waits for a stalled disk, and takes longer on a slow disk", async () => {
    const each = rig();
    const { save } = await begin(each);
    const { scheduler, disk } = each;
    disk.device.stalledUntilUs = scheduler.nowUs + 5000;
    await expect(done(each, save(entryAt(1)), 4900)).rejects.toThrow("not yet");
    await scheduler.run(scheduler.nowUs + 5000);
    disk.device.slowness = 100;
    const writing = save(entryAt(2));
    await expect(done(each, writing, 99 * MODEL.syncMinUs)).rejects.toThrow("not yet");
    await done(each, writing);
  });
});

test("failNextRead and failNextGuard make one operation fail", async () => {
  const each = rig();
  const { storage, save } = await begin(each);
  await done(each, save(entryAt(1)));
  const read = () => done(each, storage.readEntries({ from: 1, to: 1, maxBytes: 1 }));
  each.disk.device.failNextRead();
  await expect(read()).rejects.toThrow("EIO");
  expect(await read()).toHaveLength(1);
  each.disk.device.failNextGuard();
  // The record is written, but its term is not in the guard.
  await expect(done(each, save(entryAt(2)))).rejects.toThrow("EIO");
  expect(each.disk.durable.lastIndex).toBe(2);
});

describe("the durable state", () => {
  test("decoding one record after the other gives the same state as decoding all files", async () => {
    const each = rig();
    const life = await begin(each);
    for (let index = 1; index <= 200; index += 1) {
      await fill(each, life, index, index);
      if (index % 40 === 0) await takeSnapshot(each, life, index - 5);
    }
    await done(each, life.save({ truncateFrom: 199, entries: commands(199, 210, 300) }));
    const before = stateOf(each);
    crash(each, life);
    expect(stateOf(each)).toEqual(before);
    expect(each.disk.durable.lastIndex).toBe(210);
    expect(each.reached.get("segmentsMade")).toBeGreaterThan(3);
    expect(each.reached.get("segmentsGivenUp")).toBeGreaterThan(3);
  });

  test("removing a segment that is still needed loses its entries", async () => {
    const disk = new FaultyDisk(seededRandom(1));
    const storage = new LogStorage(disk.folder(), { segmentBytes: 8192 });
    await storage.open(identity);
    for (let index = 1; index <= 150; index += 1) await storage.write(write(index, entryAt(index)));
    const names = [...disk.files.keys()].toSorted();
    const without = (gone: string | undefined) =>
      new Map(
        names.filter((name) => name !== gone).map((name) => [name, contentOf(disk.bytesOf(name))]),
      );
    const segments = names.filter(isSegment);
    expect(segments.length).toBeGreaterThan(3);
    for (const gone of segments.slice(0, 3)) {
      const log = new DurableLog();
      expect(log.readAll(without(undefined)).lostFrom).toBeUndefined();
      expect(log.state.termAt(150)).toBe(150);
      const lostFrom = log.onNames(without(gone))?.lostFrom ?? Infinity;
      expect(lostFrom).toBeLessThanOrEqual(150);
      expect(log.state.holds({ term: lostFrom - 1, index: lostFrom - 1 })).toBe(true);
      expect(log.state.holds({ term: lostFrom, index: lostFrom })).toBe(false);
    }
    await storage.close();
  });
});

test("bit rot changes the result of one of the next reads, but not the stored entries", async () => {
  const each = rig();
  const { storage, save } = await begin(each);
  await done(each, save(entryAt(1)));
  const read = () => done(each, storage.readEntries({ from: 1, to: 1, maxBytes: 1 }));
  each.disk.rotNext();
  const readAgainAndAgain = async (): Promise<void> => {
    for (let nth = 0; nth < 20; nth += 1) expect(await read()).toHaveLength(1);
  };
  await expect(readAgainAndAgain()).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
  await readAgainAndAgain();
  expect(each.faults).toEqual(["rot"]);
});

const CASES = ["log", "state", "snapshot", "guard"].flatMap((records) =>
  DAMAGE_KINDS.map((how) => [how, records] as [DamageKind, DamagedRecords]),
);

describe("damage", () => {
  test.each(CASES)("damage of the kind %s to the %s is noticed", async (how, records) => {
    for (let seed = 1; seed <= 2; seed += 1) {
      const each = rig(seed);
      const first = await begin(each);
      await fill(each, first, 1, 80);
      const id = await takeSnapshot(each, first, 10);
      await fill(each, first, 81, 82);
      const before = stateOf(each);
      each.disk.damage(how, records, new Rng(seed, "damage"), always);
      crash(each, first);
      expect(each.faults).toEqual([]);
      const opening = begin(each).then(async ({ storage }) => {
        expect(each.disk.foundAtOpen).toBeUndefined();
        for (const chunk of [0, 1, 2]) await done(each, storage.readChunk(id, chunk));
      });
      await expect(opening).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
      if (records !== "snapshot") expect(each.disk.foundAtOpen).toBeDefined();
      expect(each.faults).toContain("damage");
      expect(new Set(each.faults).size).toBe(1);
      // The entries still count as written, but as damaged.
      expect(stateOf(each)).toEqual(before);
      expect(each.disk.durable.holds({ term: 82, index: 82 })).toBe(false);
    }
  });

  test("a record that is missing although later ones exist makes every attempt to open the log fail", async () => {
    const each = rig();
    const life = await begin(each);
    await fill(each, life, 1, 40);
    each.disk.loseBatch(new Rng(1, ""), always);
    crash(each, life);
    for (let nth = 1; nth <= 2; nth += 1) {
      await expect(begin(each)).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
      expect(each.disk.foundAtOpen).toContain("record");
      each.disk.crash();
    }
  });

  test("a damaged log cannot be opened, even if a crash has interrupted the removal of segments", async () => {
    for (let seed = 1; seed <= 50; seed += 1) {
      const each = rig(seed);
      const life = await begin(each);
      await fill(each, life, 1, 120);
      await takeSnapshot(each, life, 118);
      // This write makes several segments unnecessary.
      void life.save(entryAt(121));
      await each.scheduler.run(each.scheduler.nowUs + 20 * seed);
      const how = seed % 2 === 0 ? "gone" : "rot";
      each.disk.damage(how, "log", new Rng(seed, "damage"), always);
      crash(each, life);
      await expect(begin(each), `seed ${seed}`).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
    }
  });

  test("a log is not damaged if mayDamage forbids it, or if it has a single record", async () => {
    const each = rig();
    const asked: string[] = [];
    const forbid = ([damage]: readonly Damage[]): boolean => {
      asked.push(damage?.key ?? "");
      return false;
    };
    const first = await begin(each);
    each.disk.loseBatch(new Rng(1, ""), forbid);
    crash(each, first);
    const second = await begin(each);
    expect(asked).toEqual([]);
    await fill(each, second, 1, 2);
    each.disk.loseBatch(new Rng(1, ""), forbid);
    expect(each.disk.damage("rot", "guard", new Rng(1, ""), forbid)).toBeUndefined();
    crash(each, second);
    await begin(each);
    expect(asked).toEqual(["guard", expect.stringContaining("record")]);
  });

  test("a damaged guard is repaired when it is saved twice, and a damaged snapshot when it is replaced", async () => {
    const each = rig();
    const life = await begin(each);
    await fill(each, life, 1, 10);
    await takeSnapshot(each, life, 5);
    for (const records of ["guard", "snapshot"] as const)
      each.disk.damage("rot", records, new Rng(1, ""), always);
    expect(each.disk.durable.damaged.size).toBe(2);
    await takeSnapshot(each, life, 6);
    await fill(each, life, 11, 12);
    expect(each.disk.durable.damaged.size).toBe(0);
    crash(each, life);
    await begin(each);
    expect(each.faults).toEqual([]);
  });

  test("a damaged guard is only noticed if a crash has interrupted its repair before a slot was complete", async () => {
    const outcomes = new Set<string>();
    for (let seed = 1; seed <= 30; seed += 1) {
      const each = rig(seed);
      const first = await begin(each);
      await fill(each, first, 1, 10);
      each.disk.damage("rot", "guard", new Rng(seed, "damage"), always);
      void first.save(entryAt(11));
      // By then, the record is durable, and the guard is being saved.
      await each.scheduler.run(each.scheduler.nowUs + MODEL.syncMaxUs + 20);
      crash(each, first);
      const outcome = await begin(each).then(
        () => "started",
        ({ code }: RaftError) => code,
      );
      outcomes.add(outcome);
      const isStarted = outcome === "started";
      expect(each.disk.foundAtOpen, `seed ${seed}`).toBe(isStarted ? undefined : "guard");
      expect(each.faults, `seed ${seed}`).toEqual(isStarted ? [] : ["damage"]);
    }
    expect([...outcomes].toSorted()).toEqual(["RAFT_CORRUPT", "started"]);
  });

  test("a missing snapshot does not matter if a crash has interrupted its replacement after the record was complete", async () => {
    let replaced = 0;
    for (let seed = 1; seed <= 30; seed += 1) {
      const each = rig(seed);
      const first = await begin(each);
      await fill(each, first, 1, 10);
      await takeSnapshot(each, first, 5);
      each.disk.damage("gone", "snapshot", new Rng(seed, "damage"), always);
      const snapshot = snapshotAt(6, 6);
      await done(each, first.storage.stageChunk(snapshot.id, 0, Buffer.from("end")));
      void first.save({ snapshot });
      await each.scheduler.run(each.scheduler.nowUs + 50);
      crash(each, first);
      if (each.disk.durable.snapshotIndex !== 6) continue;
      replaced += 1;
      await begin(each);
      expect(each.disk.foundAtOpen, `seed ${seed}`).toBeUndefined();
      expect(each.faults, `seed ${seed}`).toEqual([]);
    }
    expect(replaced).toBeGreaterThan(0);
  });
});
