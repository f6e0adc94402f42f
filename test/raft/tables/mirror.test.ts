/** Compares the mirror of tables on disk with a map. */

import * as fc from "fast-check";
import { assert, expect, test } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { durableTables } from "../../../src/raft/tables/durable.ts";
import { Mirror } from "../../../src/raft/tables/mirror.ts";
import { BOUNDS } from "../../../src/raft/util/bounds.ts";
import { numberCodec, TestDisk } from "./support.ts";

const KEYS = ["a", "b", "c", "\uffff", "😀"];

async function setUp(mirrorBytes: number) {
  const [disk, bounds, board] = [new TestDisk(), { ...BOUNDS, mirrorBytes }, { writes: 0 }];
  const tables = durableTables(disk.store(), systemClock, bounds);
  const table = tables.table("values", numberCodec);
  await tables.durable?.open("store");
  const feed = tables.feed?.(
    ["values"],
    () => true,
    (writes) => (board.writes = writes),
  );
  assert(feed !== undefined && tables.durable !== undefined);
  const mirror = new Mirror(
    disk.store(),
    () => board.writes,
    bounds,
    () => Promise.resolve(),
  );
  return {
    table,
    durable: tables.durable,
    feed,
    mirror,
    read: mirror.table("values", numberCodec),
  };
}

const key = fc.constantFrom(...KEYS);
const step = fc.oneof(
  fc.record({ type: fc.constantFrom("set", "set", "delete", "get"), key }),
  fc.record({ type: fc.constantFrom("flush", "update", "update", "lost update") }),
);

test("a mirror shows the state at its last complete update, or refuses to read @slow", async () => {
  let answered = 0;
  const steps = fc.array(step, { minLength: 30, maxLength: 30 });
  const property = fc.asyncProperty(steps, fc.constantFrom(1, 1000), async (all, maxBytes) => {
    const { table, durable, feed, mirror, read } = await setUp(maxBytes);
    const model = new Map<string, number>();
    let [shown, flushing] = [new Map(model), Promise.resolve()];
    for (const [at, each] of all.entries()) {
      if (each.type === "flush") {
        await flushing;
        flushing = durable.flush(at + 1, []);
      } else if (each.type === "lost update") feed.take(mirror.last?.number);
      else if (!("key" in each)) {
        const update = feed.take(mirror.last?.number);
        if (update !== undefined) mirror.apply(update, () => undefined);
        shown = new Map(model);
      } else if (each.type === "get") table.get(each.key);
      else if (each.type === "set") table.set(each.key, model.set(each.key, at).get(each.key) ?? 0);
      else if (model.delete(each.key)) table.delete(each.key);
      if (mirror.last?.isComplete !== true) continue;
      const found = await (async () => {
        const entries = [];
        for await (const entry of read.range()) entries.push(entry);
        return [entries, KEYS.map(read.get)];
      })().catch((error: { code: string }) => error.code);
      if (found === "RAFT_OVERLOADED") continue;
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
  const writes = feed.take(undefined)?.writes ?? 0;
  await durable.flush(1, []);

  feed.onDamage("old", writes);

  expect(() => feed.onDamage("new", writes + 1)).toThrow("new");
  expect([durable.damage?.()?.message, feed.take(undefined)]).toEqual(["new", undefined]);
});
