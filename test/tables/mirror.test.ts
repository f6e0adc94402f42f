/** Compares the mirror of tables on disk with a map. */

import * as fc from "fast-check";
import { assert, expect, test } from "vitest";
import { systemClock } from "../../src/raft/interfaces/clock.ts";
import { durableTables } from "../../src/tables/durable.ts";
import { Mirror } from "../../src/tables/mirror.ts";
import { BOUNDS } from "../../src/raft/util/bounds.ts";
import { numberCodec, TestDisk } from "./support.ts";

const KEYS = ["a", "b", "c", "\uffff", "😀"];

async function setUp(mirrorBytes: number) {
  const [disk, bounds, board] = [
    new TestDisk(),
    { ...BOUNDS, mirrorBytes, mirrorKeys: 6 },
    { writes: 0, isOutdated: false },
  ];
  const tables = durableTables(disk.store(), systemClock, bounds);
  const table = tables.table("values", numberCodec);
  await tables.durable?.open("store");
  const feed = tables.feed?.(
    ["values"],
    () => true,
    (writes) => (board.writes = writes),
  );
  assert(feed !== undefined && tables.durable !== undefined);
  const mirror = new Mirror({
    store: disk.store(),
    bounds,
    writes: () => board.writes,
    onOutdated: () => (board.isOutdated = true),
    pause: () => Promise.resolve(),
  });
  return {
    table,
    durable: tables.durable,
    feed,
    board,
    mirror,
    read: mirror.table("values", numberCodec),
  };
}

const key = fc.constantFrom(...KEYS);
const step = fc.oneof(
  fc.record({ type: fc.constantFrom("set", "set", "delete", "get"), key }),
  fc.record({ type: fc.constantFrom("flush", "update", "update", "lost update") }),
);

test("a mirror shows the state at its last complete update, or says that it is outdated", async () => {
  let answered = 0;
  const steps = fc.array(step, { minLength: 30, maxLength: 30 });
  const property = fc.property(steps, fc.constantFrom(1, 1000), async (all, maxBytes) => {
    const { table, durable, feed, mirror, read, board } = await setUp(maxBytes);
    const model = new Map<string, number>();
    let [shown, flushing] = [new Map(model), Promise.resolve()];
    for (const [at, each] of all.entries()) {
      if (each.type === "flush") {
        await flushing;
        flushing = durable.flush(at + 1, []);
      } else if (each.type === "lost update") feed.take(mirror.last?.number, false);
      else if (!("key" in each)) {
        const update = feed.take(mirror.last?.number, false);
        if (update !== undefined) mirror.apply(update, () => undefined);
        shown = new Map(model);
      } else if (each.type === "get") table.get(each.key);
      else if (each.type === "set") table.set(each.key, model.set(each.key, at).get(each.key) ?? 0);
      else if (model.delete(each.key)) table.delete(each.key);
      if (mirror.last?.isComplete !== true) continue;
      board.isOutdated = false as boolean;
      const entries = [];
      for await (const entry of read.range()) entries.push(entry);
      const found = [entries, KEYS.map((name) => read.get(name))];
      if (board.isOutdated) continue;
      const sorted = [...shown.keys()].toSorted().map((name) => [name, shown.get(name)]);
      expect(found).toEqual([sorted, KEYS.map((name) => shown.get(name))]);
      answered += 1;
    }
  });

  await fc.assert(property, { numRuns: 40 });

  expect(answered).toBeGreaterThan(100);
});

test("damage counts only if the database has not changed since the mirror has found it", async () => {
  const { durable, feed } = await setUp(1000);
  const writes = feed.take(undefined, false)?.writes ?? 0;
  await durable.flush(1, []);

  feed.onDamage("old", writes);

  expect(() => feed.onDamage("new", writes + 1)).toThrow("new");
  expect([durable.damage?.()?.message, feed.take(undefined, false)]).toEqual(["new", undefined]);
});

test("a rare reader only starts if one update has all changes", async () => {
  const { table, feed } = await setUp(100);
  table.set("a", 1);
  expect(feed.take(undefined, true)).toMatchObject({ isComplete: true });

  for (const name of KEYS) table.set(name, 2);

  expect(feed.take(undefined, true)).toBeUndefined();
  expect(feed.take(undefined, false)).toMatchObject({ isComplete: false });
});
