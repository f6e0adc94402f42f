/** Tests the limits of a storage, its ballast and the size of its files, on a disk whose space the test sets. */

import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import type { SpaceSettings } from "../../../src/raft/storage/log/disk-meter.ts";
import { withFile } from "../../../src/raft/storage/log/folder.ts";
import { LogStorage } from "../../../src/raft/storage/log/storage.ts";
import { MemoryDisk } from "../../../src/raft/storage/memory.ts";
import { MIB } from "../../support/disks.ts";
import { commands, identity, snapshotAt, write } from "./support.ts";

/** A disk of which other programs use `foreignMib`, and the state of the member `stateMib`. */
function diskOf(totalMib: number) {
  const memory = new MemoryDisk();
  const use = { foreignMib: 0, stateMib: 0, countMs: 0 };
  const open = async (settings: Partial<SpaceSettings> = {}) => {
    const folder = memory.folder();
    const sizeOf = (name: string): Promise<number> =>
      withFile(folder, name, async ({ size }) => size).catch(() => 0);
    const usedBytes = async (): Promise<number> => {
      const sizes = await Promise.all((await folder.list()).map(sizeOf));
      return sizes.reduce((sum, size) => sum + size, use.stateMib * MIB);
    };
    const space = async () => ({
      totalBytes: totalMib * MIB,
      freeBytes: Math.max(0, (totalMib - use.foreignMib) * MIB - (await usedBytes())),
    });
    const count = async (): Promise<number> => {
      const bytes = await usedBytes();
      if (use.countMs > 0) await delay(use.countMs);
      return bytes;
    };
    const gauge = {
      sizeOf: async (name: string) =>
        name === "log" ? (await usedBytes()) - use.stateMib * MIB : sizeOf(name),
      usedBytes: count,
      space,
    };
    const storage = new LogStorage({ ...folder, gauge }, { segmentBytes: 4 * MIB, ...settings });
    onTestFinished(() => storage.close());
    await storage.open(identity);
    return {
      storage,
      sizeOf,
      availableMib: () => (storage.diskUsage?.availableBytes ?? NaN) / MIB,
    };
  };
  return { use, open };
}

test.each([
  { totalMib: 120, foreignMib: 0, settings: {}, reserveMib: 40, limitMib: 45 },
  { totalMib: 120, foreignMib: 60, settings: {}, reserveMib: 40, limitMib: 20 },
  { totalMib: 10_000, foreignMib: 0, settings: {}, reserveMib: 256, limitMib: 4904 },
  { totalMib: 10_000, foreignMib: 9700, settings: {}, reserveMib: 256, limitMib: 44 },
  {
    totalMib: 900,
    foreignMib: 0,
    settings: { quotaBytes: 30 * MIB },
    reserveMib: 20,
    limitMib: 30,
  },
  { totalMib: 900, foreignMib: 800, settings: { reserveBytes: MIB }, reserveMib: 1, limitMib: 99 },
])(
  "of $totalMib MiB with $foreignMib MiB of other files, the data may take $limitMib MiB",
  async ({ totalMib, foreignMib, settings, reserveMib, limitMib }) => {
    const disk = diskOf(totalMib);
    Object.assign(disk.use, { foreignMib, stateMib: 10 });

    const { storage, availableMib } = await disk.open({ ...settings, segmentBytes: 64 * 1024 });

    expect(storage.diskUsage?.reserveBytes).toBe(reserveMib * MIB);
    expect(availableMib()).toBeCloseTo(limitMib - 10, 0);
  },
);

test("room that a compaction returns is noticed at the next measurement, also if counting the files is slow", async () => {
  const disk = diskOf(120);
  Object.assign(disk.use, { stateMib: 50, countMs: 500 });
  const { availableMib } = await disk.open({ segmentBytes: 64 * 1024 });
  const before = availableMib();

  disk.use.stateMib = 20;

  expect(before).toBeLessThan(0);
  await expect.poll(availableMib, { timeout: 8000 }).toBeGreaterThan(20);
});

test("the files of the log are smaller on a small disk", async () => {
  const { sizeOf } = await diskOf(40).open();

  expect(await sizeOf("log/segment-00000000000001")).toBe(MIB);
});

test.each(["while it runs", "at its next start"])(
  "if another program fills the disk, the storage removes its ballast %s",
  async (when) => {
    const disk = diskOf(120);
    let opened = await disk.open();
    await expect.poll(() => opened.sizeOf("log/ballast")).toBe(4 * MIB);
    const { sizeOf, storage } = opened;
    const logMib = (2 * (await sizeOf("log/segment-00000000000001"))) / MIB;

    if (when === "at its next start") await storage.close();
    disk.use.foreignMib = 120 - 4 - logMib;
    if (when === "at its next start") opened = await disk.open();
    else await expect.poll(() => sizeOf("log/ballast")).toBe(0);

    expect(await opened.sizeOf("log/ballast")).toBe(0);
    await opened.storage.write(write(1, { entries: commands(1, 1, 1, "delete") }));
  },
);

test("the ballast grows when the state is large enough for a large write buffer", async () => {
  const disk = diskOf(300);
  const { sizeOf } = await disk.open({ segmentBytes: MIB });
  await expect.poll(() => sizeOf("log/ballast")).toBe(MIB);

  disk.use.stateMib = 30;

  await expect.poll(() => sizeOf("log/ballast")).toBe(4 * MIB);
});

test("the files of compacted entries are removed without a further write if space is low", async () => {
  const { storage } = await diskOf(120).open({ segmentBytes: MIB });
  for (let index = 1; index <= 20; index += 1)
    await storage.write(write(index, { entries: commands(index, index, 1, "x".repeat(900_000)) }));
  await expect.poll(() => storage.diskUsage?.usedBytes).toBeGreaterThan(15 * MIB);

  const snapshot = snapshotAt(20, 1);
  await storage.write(write(21, { snapshot, compactTo: snapshot.lastIncluded }));

  await expect.poll(() => storage.diskUsage?.usedBytes, { timeout: 5000 }).toBeLessThan(6 * MIB);
});

test("a snapshot that is being written takes no room, because it replaces another one", async () => {
  const { storage, availableMib } = await diskOf(120).open({ segmentBytes: 64 * 1024 });
  const before = availableMib();

  for (let chunk = 0; chunk < 80; chunk += 1)
    await storage.stageChunk("next", chunk, new Uint8Array(MIB / 8));

  await expect.poll(() => storage.diskUsage?.usedBytes).toBeGreaterThan(10 * MIB);
  expect(availableMib()).toBeCloseTo(before, 0);
});
