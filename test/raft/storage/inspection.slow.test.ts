/** Tests that the inspection of a log shows everything that is intact, and finds all damage. */

import assert from "node:assert/strict";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Entry } from "../../../src/core/types.ts";
import { isRaftError } from "../../../src/raft/errors.ts";
import type { LogFolder } from "../../../src/raft/storage/log/folder.ts";
import { LogInspection } from "../../../src/raft/storage/log/inspection.ts";
import { nameOf } from "../../../src/raft/storage/log/segments.ts";
import { LogStorage } from "../../../src/raft/storage/log/storage.ts";
import { encodeEntries } from "../../../src/raft/codec/log-entries.ts";
import { FaultyDisk } from "../../support/faulty-disk.ts";
import { seededRandom } from "../../support/random.ts";
import { LogWorld, perform, steps, worlds } from "./log-world.ts";
import { commands, hard, identity, write } from "./support.ts";

const calmSteps = steps.map((sequence) =>
  sequence.filter(({ type }) => type !== "crash" && type !== "trouble"),
);

/** Returns the files of a disk. Changes have no effect, as with `readOnlyFolder`. */
async function frozen(disk: FaultyDisk): Promise<LogFolder> {
  const folder = disk.folder();
  await folder.open();
  const openFile: LogFolder["openFile"] = async (name) => ({
    ...(await folder.openFile(name)),
    write: ignore,
  });
  return { ...folder, openFile, create: ignore, rename: ignore, remove: ignore, sync: ignore };
}

async function ignore(): Promise<void> {}

async function inspect(folder: LogFolder): Promise<LogInspection> {
  const log = new LogInspection(folder);
  await log.read();
  return log;
}

function textOf(entry: Entry): string {
  const payload = entry.kind === "command" ? Buffer.from(entry.payload).toString() : "";
  return `${entry.index}:${entry.term} ${entry.kind} ${payload}`;
}

test("an inspection of an intact log finds the state that a start finds, and no damage", async () => {
  const property = fc.property(worlds, calmSteps, async (options, sequence) => {
    const world = new LogWorld(options);
    await world.open();
    for (const step of sequence) await perform(world, step);
    await world.reopen();
    await world.storage.close();
    const { model } = world;

    const log = await inspect(await frozen(world.disk.copy()));
    assert.equal(await log.verify(), undefined);
    const { hardState, snapshot, compacted } = log.state;
    assert.deepEqual(log.damage, []);
    assert.equal(log.header.name, identity.name);
    assert.deepEqual([hardState, snapshot.meta], [model.hardState, model.snapshot]);
    assert.deepEqual(compacted, model.compacted);
    const found = await log.entries(1, Infinity);
    assert.deepEqual(found.map(textOf), model.entries.map(textOf));
  });
  await expect(fc.assert(property, { numRuns: 100 })).resolves.toBeUndefined();
});

test("an inspection finds each flipped bit that prevents a start or damages the snapshot", async () => {
  let found = 0;
  const property = fc.property(worlds, calmSteps, async (options, sequence) => {
    const world = new LogWorld(options);
    await world.open();
    for (const step of sequence) await perform(world, step);
    await world.reopen();
    await world.storage.close();
    const random = seededRandom(options.seed);
    for (let nth = 0; nth < 10; nth += 1) {
      const disk = world.disk.copy();
      const names = [...disk.files.keys()];
      const name = names[Math.floor(random() * names.length)] ?? "";
      const used = disk.bytesOf(name).findLastIndex((byte) => byte !== 0) + 1;
      disk.flip(name, Math.floor(random() * used * 8));
      const folder = await frozen(disk);
      const log = await inspect(folder);
      const isFound = (await log.verify()) !== undefined || log.damage.length > 0;
      await folder.close();
      const storage = world.newStorage(disk);
      const failure = await world.check(storage).catch((error: unknown) => error as Error);
      await storage.close();
      assert.equal(disk.openFiles, 0, "all files are closed");
      if (failure === undefined) continue;
      assert.ok(isRaftError(failure, "RAFT_CORRUPT"), String(failure));
      assert.ok(isFound, `${name}: ${failure.message}`);
      found += 1;
    }
  });
  await expect(fc.assert(property, { numRuns: 30 })).resolves.toBeUndefined();
  expect(found).toBeGreaterThan(50);
});

/** Returns a closed log with the entries 1 to 8 in records of two, and the position of each record. */
async function smallLog() {
  const world = new LogWorld({ seed: 1, segmentBytes: 65_536 });
  await world.open();
  for (let nth = 0; nth < 4; nth += 1) {
    const entries = commands(2 * nth + 1, 2 * nth + 2);
    const { model } = world;
    const hardState = hard(1, "b", 2 * nth);
    world.write(
      { hardState, entries },
      { ...model, hardState, entries: [...model.entries, ...entries] },
    );
    await world.wait();
  }
  await world.storage.close();
  return world.disk;
}

test("an inspection shows the entries before and after a damaged record, and where it is", async () => {
  const disk = await smallLog();
  const name = nameOf(1);
  const position = disk.bytesOf(name).indexOf("command 3");
  disk.flip(name, 8 * position);
  const log = await inspect(await frozen(disk));
  const found = await log.entries(1, Infinity);
  expect(found.map(({ index }) => index)).toEqual([1, 2, 5, 6, 7, 8]);
  expect((await log.entries(2, 4)).map(({ index }) => index)).toEqual([2, 5]);
  expect(log.state.hardState).toEqual(hard(1, "b", 6));
  expect(log.damage).toEqual([
    {
      file: name,
      position: expect.any(Number) as number,
      text: expect.stringContaining("record 3 of the log is damaged") as string,
    },
  ]);
  const [damage] = log.damage;
  expect(damage?.position).toBeLessThan(position);
  expect(damage?.position).toBeGreaterThan(disk.bytesOf(name).indexOf("command 2"));
  expect(await log.verify()).toMatchObject({
    code: "RAFT_CORRUPT",
    message: expect.stringContaining("record 3 of the log is damaged") as string,
  });
});

test("an inspection reports acknowledged records that are missing at the end of the log", async () => {
  const disk = await smallLog();
  const bytes = disk.bytesOf(nameOf(1));
  bytes.fill(0, bytes.indexOf("command 7"));
  const log = await inspect(await frozen(disk));
  expect((await log.entries(1, Infinity)).at(-1)?.index).toBe(6);
  expect(await log.verify()).toMatchObject({
    message: expect.stringContaining("has lost acknowledged writes") as string,
  });
});

test("an inspection reports an entry that was damaged before it was written, although the member can start", async () => {
  const disk = new FaultyDisk(seededRandom(1));
  const storage = new LogStorage(disk.folder(), { segmentBytes: 65_536 });
  await storage.open(identity);
  const entries = commands(1, 2);
  encodeEntries(entries)[40] = 0;
  await storage.write(write(1, { entries }));
  await storage.close();
  const log = await inspect(await frozen(disk));
  expect(log.damage).toEqual([
    expect.objectContaining({ text: expect.stringMatching(/record 2 .* entry .* is damaged/) }),
  ]);
  expect(await log.verify()).toBeUndefined();
});

test("an inspection reports a missing snapshot as the reason why the member cannot start", async () => {
  const world = new LogWorld({ seed: 1, segmentBytes: 65_536 });
  await world.open();
  await perform(world, { type: "append", count: 3, newTerm: true, change: false, size: 10 });
  await perform(world, { type: "snapshot", at: 1, keep: 0 });
  await world.wait();
  await world.storage.close();
  world.disk.remove("log/snapshot-1");
  const log = await inspect(await frozen(world.disk));
  expect(await log.verify()).toMatchObject({
    code: "RAFT_CORRUPT",
    message: expect.stringContaining("is missing") as string,
  });
});
