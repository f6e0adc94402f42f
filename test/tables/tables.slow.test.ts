/** Properties of tables against a naive model: a `Map` for each table. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { systemClock } from "../../src/raft/interfaces/clock.ts";
import type { KeyRange, StateTable, Tables } from "../../src/raft/interfaces/tables.ts";
import { durableTables } from "../../src/tables/durable.ts";
import { levelTables } from "../../src/tables/leveldb/level.ts";
import { memoryTables } from "../../src/tables/memory.ts";
import { numberCodec, TestDisk } from "./support.ts";

const NAMES = ["a", "a-b", "b"] as const;
// The order of the last two differs between UTF-8 and UTF-16.
const KEYS = ["", "/", "a", "b", "ba", "c", "\u{1f600}", "\ue000"];

const which = fc.constantFrom(...NAMES);
const key = fc.constantFrom(...KEYS);
const bound = fc.option(key, { nil: undefined });
const range = fc.record({ start: bound, end: bound, reverse: fc.boolean() });
const action = fc.oneof(
  { weight: 6, arbitrary: fc.record({ type: fc.constant("set" as const), which, key }) },
  { weight: 3, arbitrary: fc.record({ type: fc.constant("delete" as const), which, key }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("range" as const), which, range }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("read" as const), nth: fc.nat(3) }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("flush" as const) }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("wait" as const) }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("snapshot" as const) }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("restore" as const), nth: fc.nat(3) }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("restart" as const) }) },
);
type Action = typeof action extends fc.Arbitrary<infer Each> ? Each : never;

type State = ReadonlyMap<string, ReadonlyMap<string, number>>;

interface Opened {
  readonly tables: Tables;
  readonly each: ReadonlyMap<string, StateTable<number>>;
}

function opened(tables: Tables): Opened {
  return { tables, each: new Map(NAMES.map((name) => [name, tables.table(name, numberCodec)])) };
}

function copyOf(state: State): Map<string, Map<string, number>> {
  return new Map([...state].map(([name, table]) => [name, new Map(table)]));
}

function select(table: ReadonlyMap<string, number>, { start, end, reverse }: KeyRange) {
  const found = [...table]
    .filter(([each]) => (start === undefined || each >= start) && (end === undefined || each < end))
    .toSorted(([left], [right]) => (left < right ? -1 : 1));
  return reverse === true ? found.toReversed() : found;
}

async function contentOf({ each }: Opened): Promise<State> {
  const found = new Map<string, Map<string, number>>();
  for (const [name, table] of each) {
    const entries = new Map<string, number>();
    for await (const [entry, value] of table.range()) entries.set(entry, value);
    found.set(name, entries);
  }
  return found;
}

/** Runs the actions. `reopen` returns the tables after a restart, and the index of their state. */
async function follow(
  actions: readonly Action[],
  first: Opened,
  reopen?: () => Promise<Opened & { readonly index: number }>,
): Promise<void> {
  let current = first;
  let model = new Map<string, Map<string, number>>(NAMES.map((name) => [name, new Map()]));
  /** The states that can be found after a restart, by index. */
  let flushed = new Map<number, State>([[0, copyOf(model)]]);
  let flushing: Promise<void> | undefined;
  const readers: { entries: AsyncIterator<unknown>; expected: unknown[] }[] = [];
  const snapshots: { chunks: AsyncIterable<Uint8Array>; expected: State }[] = [];
  const flush = async (index: number): Promise<void> => {
    await flushing;
    flushed.set(index, copyOf(model));
    flushing = current.tables.durable?.flush(index, []).then(() => {
      flushed = new Map([...flushed].filter(([each]) => each >= index));
    });
  };

  for (const [at, step] of actions.entries()) {
    const index = at + 1;
    if (step.type === "set" || step.type === "delete") {
      const table = current.each.get(step.which);
      if (step.type === "set") {
        if (model.get(step.which)?.has(step.key) === false) table?.markMissing?.(step.key);
        table?.set(step.key, at);
        model.get(step.which)?.set(step.key, at);
      } else {
        table?.delete(step.key);
        model.get(step.which)?.delete(step.key);
      }
    } else if (step.type === "range") {
      const entries = current.each.get(step.which)?.range(step.range);
      if (entries === undefined) continue;
      const expected = select(model.get(step.which) ?? new Map(), step.range);
      // The first step captures the entries.
      expect((await entries.next()).value).toEqual(expected.shift());
      readers.push({ entries, expected });
    } else if (step.type === "read") {
      const reader = readers[step.nth];
      if (reader !== undefined)
        expect((await reader.entries.next()).value).toEqual(reader.expected.shift());
    } else if (step.type === "flush") {
      await flush(index);
    } else if (step.type === "wait") {
      await flushing;
    } else if (step.type === "snapshot") {
      const chunks = current.tables.snapshot()[Symbol.asyncIterator]();
      const captured = chunks.next();
      // The tables may be closed before the snapshot is used.
      captured.catch(() => undefined);
      const whole = async function* (): AsyncGenerator<Uint8Array> {
        for (let each = await captured; each.done !== true; each = await chunks.next())
          yield each.value;
      };
      snapshots.push({ chunks: whole(), expected: copyOf(model) });
    } else if (step.type === "restore") {
      const [snapshot] = snapshots.splice(step.nth, 1);
      if (snapshot === undefined) continue;
      await current.tables.restore(snapshot.chunks);
      model = copyOf(snapshot.expected);
      await flush(index);
    } else if (reopen !== undefined) {
      readers.length = 0;
      snapshots.length = 0;
      flushing = undefined;
      const next = await reopen();
      expect([...flushed.keys()]).toContain(next.index);
      model = copyOf(flushed.get(next.index) ?? new Map());
      flushed = new Map([[next.index, copyOf(model)]]);
      current = next;
    }
    for (const [name, table] of current.each)
      for (const each of KEYS) expect(table.get(each)).toBe(model.get(name)?.get(each));
  }
  expect(await contentOf(current)).toEqual(model);
  await flushing;
}

describe("tables are ordered maps that change together", () => {
  test("tables in memory", async () => {
    const actions = fc.array(action, { maxLength: 60 });
    await fc.assert(
      fc.property(actions, async (steps) => {
        await expect(follow(steps, opened(memoryTables()))).resolves.toBeUndefined();
      }),
      { numRuns: 200 },
    );
  });

  test("durable tables on a disk that loses unsynced batches", async () => {
    const actions = fc.array(action, { maxLength: 60 });
    await fc.assert(
      // Without `minLength`, most iterators of fast-check 5.0.1 end after a few values.
      fc.property(actions, fc.iterator(fc.nat(5), { minLength: Infinity }), async (steps, kept) => {
        const disk = new TestDisk();
        const open = async (): Promise<Opened & { readonly index: number }> => {
          const next = opened(durableTables(disk.store(), systemClock));
          return { ...next, index: (await next.tables.durable?.open("log")) ?? -1 };
        };
        const reopen = (): ReturnType<typeof open> => {
          disk.crash(Math.min(kept.next().value ?? 0, disk.records.unsynced));
          return open();
        };
        await expect(follow(steps, await open(), reopen)).resolves.toBeUndefined();
      }),
      { numRuns: 200 },
    );
  });

  test("tables in LevelDB", async () => {
    const actions = fc.array(action, { minLength: 40, maxLength: 100 });
    await fc.assert(
      fc.property(actions, async (steps) => {
        const folder = mkdtempSync(join(tmpdir(), "quorate-"));
        let current: Tables | undefined;
        const open = async (): Promise<Opened & { readonly index: number }> => {
          await current?.durable?.close();
          const next = opened(levelTables(folder));
          current = next.tables;
          return { ...next, index: (await next.tables.durable?.open("log")) ?? -1 };
        };
        await expect(follow(steps, await open(), open)).resolves.toBeUndefined();
        await current?.durable?.close();
        rmSync(folder, { recursive: true });
      }),
      { numRuns: 10 },
    );
  });
});

test.each(["é", "€", "\u{1f600}"])(
  "tables in LevelDB find a key of many characters %s after shorter ones",
  async (character) => {
    const folder = mkdtempSync(join(tmpdir(), "quorate-tables-"));
    const tables = levelTables(folder);
    const table = tables.table("a", numberCodec);
    const lengths = [1, 50, 100, 200, 400, 800];
    const keyOf = (length: number): string => "a".repeat(length % 7) + character.repeat(length);
    await tables.durable?.open("store");
    for (const length of lengths) table.set(keyOf(length), length);
    await tables.durable?.flush(1, []);

    const found = lengths.map((length) => table.get(keyOf(length)));

    await tables.durable?.close();
    rmSync(folder, { recursive: true });
    expect(found).toEqual(lengths);
  },
);
