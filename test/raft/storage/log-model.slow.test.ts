/** Compares a log storage with a simple model, on a disk with faults and damage. */

import assert from "node:assert/strict";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Entry } from "../../../src/core/types.ts";
import { RaftError } from "../../../src/raft/errors.ts";
import { HEADER_BYTES, recordAt, seedOf } from "../../../src/raft/storage/log/format.ts";
import type { FaultyDisk } from "../../support/faulty-disk.ts";
import { seededRandom } from "../../support/random.ts";
import { LogWorld, perform, steps, worlds } from "./log-world.ts";
import { CYCLE } from "./log-model.support.ts";

test("rules 4, 40, 53 and 55: a log storage has the state of a simple model after any writes, faults and restarts", async () => {
  const property = fc.property(worlds, steps, async (options, sequence) => {
    const world = new LogWorld(options);
    await world.open();
    for (const step of sequence) await perform(world, step);
    await world.finish();
  });
  // The rejection contains the seed and the path that reproduce the failure.
  await expect(fc.assert(property, { numRuns: 250 })).resolves.toBeUndefined();
});

/** Steps without faults, so that the storage can be closed at the end. */
const calmSteps = steps.map((sequence) =>
  sequence.filter(({ type }) => type !== "crash" && type !== "trouble"),
);

test("any flipped bit in a closed log is detected or changes nothing", async () => {
  const FLIPS = 25;
  const results = { rejected: 0, unchanged: 0 };
  const property = fc.property(worlds, calmSteps, async (options, sequence) => {
    const world = new LogWorld(options);
    await world.open();
    for (const step of sequence) await perform(world, step);
    await world.reopen();
    await world.storage.close();
    const random = seededRandom(options.seed);
    for (let nth = 0; nth < FLIPS; nth += 1) {
      const disk = world.disk.copy();
      flipAny(disk, random);
      results[await resultOn(world, disk)] += 1;
    }
  });
  await expect(fc.assert(property, { numRuns: 15 })).resolves.toBeUndefined();
  expect(results.rejected).toBeGreaterThan(50);
  expect(results.unchanged).toBeGreaterThan(10);
});

/** Flips a bit in the used part of a file: most of a segment is empty. */
function flipAny(disk: FaultyDisk, random: () => number): void {
  const names = [...disk.files.keys()].filter((name) => endOf(disk.bytesOf(name)) > 0);
  const name = names[Math.floor(random() * names.length)] ?? "";
  disk.flip(name, Math.floor(random() * endOf(disk.bytesOf(name)) * 8));
}

/** Opens a storage on a damaged disk, and compares everything that it returns with the model. */
async function resultOn(world: LogWorld, disk: FaultyDisk): Promise<"rejected" | "unchanged"> {
  const storage = world.newStorage(disk);
  try {
    await world.check(storage);
    return "unchanged";
  } catch (error) {
    assert.ok(error instanceof RaftError && error.code === "RAFT_CORRUPT", String(error));
    return "rejected";
  } finally {
    await storage.close();
    assert.equal(disk.openFiles, 0, "all files are closed");
  }
}

/** Returns a closed log, and the names of its segments with records. */
async function closedLog(segmentBytes: number, cycles: number) {
  const world = new LogWorld({ seed: 1, segmentBytes });
  await world.open();
  for (let cycle = 0; cycle < cycles; cycle += 1)
    for (const step of CYCLE) await perform(world, step);
  // Entries that are not compacted keep a further segment.
  for (const step of CYCLE.slice(0, 2)) await perform(world, step);
  await world.reopen();
  await world.storage.close();
  const segments = [...world.disk.files.keys()]
    .filter((name) => name.startsWith("log/segment-"))
    .toSorted();
  return { world, segments };
}

test("a closed log without one of its files is rejected, unless nothing in the file is needed", async () => {
  const { world, segments } = await closedLog(8192, 5);
  expect(segments.length).toBeGreaterThan(2);
  const hasEntries = (name: string): boolean =>
    world.model.entries.some(
      (entry) =>
        entry.kind === "command" && world.disk.bytesOf(name).includes(Buffer.from(entry.payload)),
    );
  for (const name of world.disk.files.keys()) {
    const disk = world.disk.copy();
    disk.remove(name);
    // The last segment is prepared for later records. The entries of the first one can be compacted.
    const isUnused = name === segments.at(-1) || (name === segments[0] && !hasEntries(name));
    expect(await resultOn(world, disk), name).toBe(isUnused ? "unchanged" : "rejected");
  }
});

test("a log that has lost any record but the last is rejected after a crash, also without all records before it", async () => {
  const world = new LogWorld({ seed: 1, segmentBytes: 8192 });
  await world.open();
  for (let nth = 0; nth < 6; nth += 1) {
    await perform(world, { type: "vote", votedFor: "a" });
    await world.wait();
    await perform(world, { type: "append", count: 1, newTerm: false, change: false, size: 1500 });
    await world.wait();
  }
  const crashed = world.disk.copy();
  const records = recordsOn(crashed);
  expect(new Set(records.map(({ name }) => name)).size).toBeGreaterThan(2);
  for (const nth of records.slice(0, -1).keys()) {
    for (const lost of [records.slice(nth, nth + 1), records.slice(0, nth + 1)]) {
      const disk = crashed.copy();
      for (const { name, from, to } of lost) disk.bytesOf(name).fill(0, from, to);
      expect(await resultOn(world, disk)).toBe("rejected");
    }
  }
  expect(await resultOn(world, crashed)).toBe("unchanged");
});

/** Returns the places of all records, oldest first. */
function recordsOn(disk: FaultyDisk) {
  const records: { readonly name: string; readonly from: number; readonly to: number }[] = [];
  for (const name of [...disk.files.keys()].filter((each) => each.includes("segment")).toSorted()) {
    const bytes = disk.bytesOf(name);
    let from = HEADER_BYTES;
    let record = recordAt(bytes, from, seedOf(bytes));
    while (record !== undefined) {
      records.push({ name, from, to: record.next });
      from = record.next;
      record = recordAt(bytes, from, seedOf(bytes));
    }
  }
  return records;
}

test("a closed log that has lost its last bytes is rejected, however many they are", async () => {
  const { world, segments } = await closedLog(65_536, 2);
  const [name = ""] = segments;
  const end = endOf(world.disk.bytesOf(name));
  for (let lost = 1; lost < end - HEADER_BYTES; lost += 100) {
    const disk = world.disk.copy();
    disk.bytesOf(name).fill(0, end - lost, end);
    expect(await resultOn(world, disk)).toBe("rejected");
  }
});

/** Returns the position after the last byte that is not 0. */
function endOf(bytes: Uint8Array): number {
  let end = bytes.length;
  while (end > 0 && bytes[end - 1] === 0) end -= 1;
  return end;
}

test("a record of which only some sectors are on the disk is removed, whichever they are", async () => {
  const world = new LogWorld({ seed: 1, segmentBytes: 65_536 });
  await world.open();
  await perform(world, { type: "append", count: 3, newTerm: true, change: false, size: 100 });
  await world.wait();
  const { model } = world;
  const name = [...world.disk.files.keys()].find((each) => each.endsWith("1")) ?? "";
  const before = Buffer.from(world.disk.bytesOf(name));
  await perform(world, { type: "append", count: 1, newTerm: false, change: false, size: 2600 });
  await world.wait();
  const after = Buffer.from(world.disk.bytesOf(name));
  const first = Math.floor(endOf(before) / 512);
  const count = Math.ceil(endOf(after) / 512) - first;
  expect(count).toBeGreaterThan(4);
  // The process has crashed, so the guard does not have the number of the last record.
  for (let kept = 0; kept < 2 ** count; kept += 1) {
    const disk = world.disk.copy();
    for (let nth = 0; nth < count; nth += 1) {
      const source = (kept & (1 << nth)) === 0 ? before : after;
      const sector = (first + nth) * 512;
      source.copy(disk.bytesOf(name), sector, sector, sector + 512);
    }
    const storage = world.newStorage(disk);
    await world.check(storage, kept === 2 ** count - 1 ? world.model : model);
    await storage.close();
  }
});

test("a read that continues while segments are removed and reused returns the entries that were written", async () => {
  let held = 0;
  const property = fc.property(worlds, calmSteps, async (options, sequence) => {
    const world = new LogWorld(options);
    await world.open();
    const random = seededRandom(options.seed);
    const reads: {
      readonly expected: readonly Entry[];
      readonly found: Promise<readonly Entry[]>;
    }[] = [];
    const finishReads = async (): Promise<void> => {
      world.disk.decide = () => ({ type: "done" });
      world.disk.release();
      for (const { expected, found } of reads.splice(0)) {
        const texts = (await found).map(textOf);
        assert.deepEqual(texts, expected.slice(0, texts.length).map(textOf));
      }
    };
    for (const step of [...sequence, ...CYCLE, ...CYCLE, ...CYCLE]) {
      if (step.type === "wait" || step.type === "reopen") {
        await finishReads();
        await perform(world, step);
        const { entries } = world.model;
        const from = entries[Math.floor(random() * entries.length)]?.index;
        if (from === undefined) continue;
        world.disk.decide = ({ type }) => {
          if (type !== "read") return { type: "done" };
          held += 1;
          return { type: "held" };
        };
        const expected = entries.filter(({ index }) => index >= from);
        const range = { from, to: from + 20, maxBytes: 10_000 };
        reads.push({ expected, found: world.storage.readEntries(range) });
      } else await perform(world, step);
    }
    await finishReads();
    await world.finish();
  });
  await expect(fc.assert(property, { numRuns: 100 })).resolves.toBeUndefined();
  expect(held).toBeGreaterThan(250);
});

function textOf(entry: Entry): string {
  const payload = entry.kind === "command" ? Buffer.from(entry.payload).toString() : "";
  return `${entry.index}:${entry.term} ${entry.kind} ${payload}`;
}

test("a log needs at most three more segments than its entries, whatever was removed", async () => {
  const world = new LogWorld({ seed: 1, segmentBytes: 8192 });
  await world.open();
  for (let cycle = 0; cycle < 30; cycle += 1) {
    for (const step of CYCLE) await perform(world, step);
    const segments = [...world.disk.files.keys()].filter((name) => name.includes("segment"));
    expect(segments.length).toBeLessThan(6);
    const snapshots = [...world.disk.files.keys()].filter((name) => name.includes("snapshot"));
    expect(snapshots.length).toBeLessThanOrEqual(cycle + 1);
  }
  await world.finish();
});
