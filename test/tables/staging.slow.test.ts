/** Tests durable tables whose changes exceed their memory, against a map. */

import assert from "node:assert/strict";
import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { systemClock } from "../../src/raft/interfaces/clock.ts";
import type { StateTable, Tables } from "../../src/raft/interfaces/tables.ts";
import { durableTables } from "../../src/tables/durable.ts";
import { loadWhenOpen } from "../../src/tables/load-when-open.ts";
import { memoryTables } from "../../src/tables/memory.ts";
import { BOUNDS } from "../../src/raft/util/bounds.ts";
import { DurableJournal } from "../support/durable-journal.ts";
import { numberCodec, TestDisk } from "./support.ts";

const KEYS = ["a", "b", "c", "d", "e", "f", "g", "~", "😀", "\uffff"].toSorted();
const NAMES = ["left", "right"] as const;

type Name = (typeof NAMES)[number];

/** The values by table and key. */
type Model = ReadonlyMap<`${Name}/${string}`, number>;

type Step =
  | { readonly type: "write"; readonly name: Name; readonly key: string; readonly value?: number }
  | { readonly type: "spill" | "flush" | "range" | "restore" };

const write = fc.record(
  {
    type: fc.constant("write" as const),
    name: fc.constantFrom(...NAMES),
    key: fc.constantFrom(...KEYS),
    value: fc.nat(99),
  },
  { requiredKeys: ["type", "name", "key"] },
);
const other = fc.record({
  type: fc.constantFrom(...(["spill", "spill", "spill", "flush", "range", "restore"] as const)),
});
const steps = fc.array<Step>(fc.oneof(write, write, other), { maxLength: 50, size: "max" });

class Member {
  readonly all: Tables;
  readonly tables: Record<Name, StateTable<number>>;

  constructor(all: Tables) {
    this.all = all;
    this.tables = { left: all.table("left", numberCodec), right: all.table("right", numberCodec) };
  }

  /** Each change exceeds the memory of these tables. */
  static on(disk: TestDisk): Member {
    return new Member(durableTables(disk.store(), systemClock, { ...BOUNDS, changedBytes: 1 }));
  }

  /** Begins to read the tables in all ways. The function finishes this, and compares the results with the model. */
  startReading(model: Model): () => Promise<void> {
    const ranges = NAMES.flatMap((name) =>
      [{}, { reverse: true }, { start: "c", end: "~" }].map((range) => {
        const keys = "start" in range ? KEYS.slice(2, 7) : KEYS;
        const all = (range.reverse ? keys.toReversed() : keys).map((key) => {
          const value = model.get(`${name}/${key}`);
          return [key, value] as const;
        });
        const entries = this.tables[name].range(range);
        const expected = all.filter(([, value]) => value !== undefined);
        return { expected, entries, first: entries.next() };
      }),
    );
    return async () => {
      for (const { expected, entries, first } of ranges) {
        const found = [];
        for (let step = await first; step.done !== true; step = await entries.next())
          found.push(step.value);
        assert.deepEqual(found, expected);
      }
    };
  }

  get content(): Model {
    const entries = NAMES.flatMap((name) =>
      KEYS.map((key) => [`${name}/${key}`, this.tables[name].get(key)] as const),
    );
    return new Map(entries.filter(([, value]) => value !== undefined)) as Model;
  }
}

/** Runs the steps. Flushes go on during later steps, and have the number of their state in `flushed` as their index. */
async function run(disk: TestDisk, all: readonly Step[], flushed: Model[], onFlush = () => {}) {
  const member = Member.on(disk);
  const { durable, memory } = member.all;
  const model = new Map(flushed[0]);
  let flushing: Promise<void> | undefined;
  let finishReading: (() => Promise<void>) | undefined;
  await durable?.open("log");
  for (const step of all) {
    if (step.type === "write") {
      const { name, key, value } = step;
      if (value === undefined) member.tables[name].delete(key);
      else member.tables[name].set(key, value);
      if (value === undefined) model.delete(`${name}/${key}`);
      else model.set(`${name}/${key}`, value);
    } else if (step.type === "spill") await memory?.spill();
    else if (step.type === "flush") {
      await flushing;
      flushing = durable?.flush(flushed.push(new Map(model)) - 1, []).then(onFlush);
    } else {
      await finishReading?.();
      if (step.type === "restore") {
        const copy = new Member(memoryTables());
        await copy.all.restore(member.all.snapshot());
        await member.all.restore(copy.all.snapshot());
      }
      finishReading = member.startReading(model);
    }
    expect(member.content).toEqual(model);
  }
  await Promise.all([flushing, finishReading?.()]);
}

test("tables show their staged changes to all reads, also while a flush moves them", async () => {
  await fc.assert(
    fc.property(steps, async (all) => {
      await expect(run(new TestDisk(), all, [new Map()])).resolves.toBeUndefined();
    }),
    { numRuns: 150 },
  );
});

/** Crashes at the step of the disk with this number. Resolves with whether `act` has got that far. */
function crashAt(disk: TestDisk, nth: number, kept: number, act: () => Promise<unknown>) {
  return new Promise<boolean>((resolve, reject) => {
    let count = 0;
    disk.onStep = (step) => {
      if (!step.includes("the ") || (count += 1) !== nth) return;
      disk.crash(Math.floor(kept * disk.records.unsynced));
      resolve(true);
    };
    act().then(() => resolve(false), reject);
  }).finally(() => (disk.onStep = () => undefined));
}

test("after a crash at any batch, the tables have the whole state of one flush, also if they crash again while they are opened", async () => {
  const kept = fc.constantFrom(0, 0.5, 1);
  const property = fc.property(steps, kept, fc.nat(9), async (all, share, again) => {
    for (let [nth, hasCrashed] = [1, true]; hasCrashed; nth += 1) {
      const [disk, flushed] = [new TestDisk(), [new Map()]];
      let confirmed = 0;
      const onFlush = (): void => void (confirmed += 1);
      hasCrashed = await crashAt(disk, nth, share, () => run(disk, all, flushed, onFlush));
      await crashAt(disk, again, share, async () => Member.on(disk).all.durable?.open("log"));

      const member = Member.on(disk);
      const index = (await member.all.durable?.open("log")) ?? -1;

      expect(index).toBeGreaterThanOrEqual(confirmed);
      const { content } = member;
      expect(content).toEqual(flushed[index]);
      // A staged change that is left would come back with the next stage.
      member.tables.left.set("a", 0);
      await member.all.memory?.spill();
      await member.startReading(new Map(content).set("left/a", 0))();
    }
  });
  await fc.assert(property, { numRuns: 12 });
});

test("after a flush has failed to move its staged changes, no later change joins them", async () => {
  const disk = new TestDisk();
  const { all, tables } = Member.on(disk);
  await all.durable?.open("log");
  tables.left.set("a", 1);
  await all.memory?.spill();
  disk.onStep = (step) => assert(step !== "read", "EIO");

  const flush = all.durable?.flush(1, []);
  tables.left.set("a", 2);
  const outcomes = await Promise.allSettled([flush, all.memory?.spill()]);
  outcomes.push(...(await Promise.allSettled([all.durable?.flush(2, [])])));
  await all.durable?.close();

  disk.onStep = () => undefined;
  const next = Member.on(disk);
  expect([await next.all.durable?.open("log"), next.tables.left.get("a")]).toEqual([1, 1]);
  expect(outcomes.map(({ status }) => status)).toEqual(["rejected", "rejected", "rejected"]);
});

test("tables are full when their changes exceed one and a half times the limit, and need a flush after a spill", async () => {
  const tables = durableTables(new TestDisk().store(), systemClock, {
    ...BOUNDS,
    changedBytes: 1000,
  });
  const table = tables.table("sized", { ...numberCodec, sizeOf: (size) => size });
  await tables.durable?.open("log");

  table.set("k", 1500 - 33);
  expect(tables.memory?.isFull).toBe(false);
  table.set("k", 1500 - 32);
  expect(tables.memory?.isFull).toBe(true);
  await tables.memory?.spill();

  expect([tables.memory?.isFull, tables.durable?.unflushedBytes?.(0)]).toEqual([false, Infinity]);
  await tables.durable?.flush(1, []);
  expect(tables.durable?.unflushedBytes?.(0)).toBe(0);
});

test("a table remembers only a limited number of missing keys that never get a record", async () => {
  const disk = new TestDisk();
  const { all, tables } = Member.on(disk);
  await all.durable?.open("log");

  for (let key = 0; key < 4000; key += 1) tables.left.markMissing?.(`${key}`);
  for (let key = 0; key < 4000; key += 1) tables.left.delete(`${key}`);

  // The deletion of a key that is known to be missing takes no memory.
  expect(all.durable?.unflushedBytes?.(0)).toBeGreaterThanOrEqual(2000 * 32);
});

test.each([
  ["a spill", (all: Tables) => all.memory?.spill(), [0, undefined]],
  ["the move of staged changes", (all: Tables) => all.durable?.flush(7, []), [7, 1]],
  ["a discard", (all: Tables) => all.durable?.discard?.(), [0, undefined]],
])("an interrupt ends %s, and the next start finds a whole state", async (name, work, expected) => {
  const disk = new TestDisk();
  const { all, tables } = Member.on(disk);
  await all.durable?.open("store");
  tables.left.set("a", 1);
  await all.memory?.spill();
  tables.left.set("b", 1);

  all.durable?.interrupt?.();

  await expect(work(all)).rejects.toMatchObject({ code: "RAFT_STOPPED" });
  if (name === "a spill") await expect(all.durable?.flush(7, [])).rejects.toThrow("stopped");
  await all.durable?.close();
  const next = Member.on(disk);
  expect([await next.all.durable?.open("store"), next.tables.left.get("a")]).toEqual(expected);
});

test("a wrapper of a durable state offers discard only if the state has it", () => {
  const { durable } = new DurableJournal({ saved: undefined });
  expect(loadWhenOpen(durable, () => undefined).discard).toBeUndefined();
});

test("a table looks for a missing key only once, and still finds its later record", async () => {
  const store = new TestDisk().store();
  const { all, tables } = new Member(durableTables(store, systemClock));
  await all.durable?.open("log");
  const reads = vi.spyOn(store, "get");

  expect([tables.left.get("a"), tables.left.get("a")]).toEqual([undefined, undefined]);
  expect(reads).toHaveBeenCalledOnce();

  tables.left.set("a", 1);
  await all.durable?.flush(1, []);
  expect(tables.left.get("a")).toBe(1);
});
