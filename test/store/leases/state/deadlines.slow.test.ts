import { setImmediate } from "node:timers/promises";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Tables } from "../../../../src/raft/interfaces/tables.ts";
import { Deadlines, type Deadline } from "../../../../src/store/state/deadlines.ts";
import { keyOnlyCodec } from "../../../../src/store/state/record-codecs.ts";
import { memoryTables } from "../../../../src/tables/memory.ts";

/** Removes up to two deadlines. */
async function takeDue(deadlines: Deadlines, time: number): Promise<readonly Deadline[]> {
  const [first, second, third] = await deadlines.takeDue(time, 3);
  const due = [first ?? [], second ?? []].flat();
  for (const each of due) deadlines.delete(each);
  if (third !== undefined) deadlines.putBack(third);
  return due;
}

function listIn(tables: Tables = memoryTables(), maxLength: number = 1000): Deadlines {
  return new Deadlines(tables.table("deadlines", keyOnlyCodec), maxLength);
}

/** The table as an array. */
class NaiveDeadlines {
  all: Deadline[] = [];

  set(deadline: Deadline): void {
    this.delete(deadline);
    this.all.push(deadline);
  }

  delete({ time, id }: Deadline): void {
    this.all = this.all.filter((one) => one.time !== time || one.id !== id);
  }

  takeDue(time: number): Deadline[] {
    const due = this.all
      .filter((one) => one.time <= time)
      .toSorted((a, b) => a.time - b.time || (a.id < b.id ? -1 : 1))
      .slice(0, 2);
    for (const one of due) this.delete(one);
    return due;
  }
}

const time = fc.constantFrom(0, 1, 9, 10, 99, 1e9, 1e15);
const deadline: fc.Arbitrary<Deadline> = fc.record({
  time,
  id: fc.constantFrom("1", "10", "2", "a/b", "", "\0", "ü"),
});
const action = fc.oneof(
  { weight: 4, arbitrary: fc.record({ type: fc.constant("set" as const), deadline }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("delete" as const), deadline }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("take" as const), time }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("restore" as const) }) },
);

test("Deadlines returns what is due in the same order as a sorted array", async () => {
  await fc.assert(
    fc.property(
      fc.array(action, { maxLength: 40, size: "max" }),
      fc.nat(120),
      async (actions, maxLength) => {
        let tables = memoryTables();
        let deadlines = listIn(tables, maxLength);
        const model = new NaiveDeadlines();
        for (const step of actions) {
          if (step.type === "take") {
            expect(await takeDue(deadlines, step.time)).toEqual(model.takeDue(step.time));
          } else if (step.type === "restore") {
            const restored = memoryTables();
            const copy = listIn(restored, maxLength);
            await restored.restore(tables.snapshot());
            await copy.load();
            [tables, deadlines] = [restored, copy];
          } else {
            deadlines[step.type](step.deadline);
            model[step.type](step.deadline);
          }
          const earliest = Math.min(...model.all.map((one) => one.time));
          expect(deadlines.next).toBeLessThanOrEqual(earliest);
          if (step.type === "restore") expect(deadlines.next).toBe(earliest);
        }
      },
    ),
    { numRuns: 500 },
  );
});

test("without deadlines, the next one is never", async () => {
  const deadlines = listIn();
  expect(deadlines.next).toBe(Infinity);
  const only = { time: 5, id: "1" } as const;
  deadlines.set(only);
  deadlines.delete(only);
  expect(await takeDue(deadlines, 5)).toEqual([]);
  expect(deadlines.next).toBe(Infinity);
});

test("Deadlines finds the next one in restored tables when it is loaded", async () => {
  const tables = memoryTables();
  listIn(tables).set({ time: 5, id: "k" });
  const restored = memoryTables();
  const deadlines = listIn(restored);
  await restored.restore(tables.snapshot());
  await deadlines.load();
  expect(deadlines.next).toBe(5);
});

test("a deadline that is added while others are taken is found by the next search", async () => {
  const deadlines = listIn();
  deadlines.set({ time: 5, id: "2" });
  const taking = takeDue(deadlines, 5);
  deadlines.set({ time: 5, id: "1" });
  expect(await taking).toEqual([{ time: 5, id: "2" }]);
  expect(await takeDue(deadlines, 5)).toEqual([{ time: 5, id: "1" }]);
});

test("a deadline whose deletion was undone in the table is still found", async () => {
  const table = memoryTables().table("deadlines", keyOnlyCodec);
  const deadlines = new Deadlines(table, 1000);
  deadlines.set({ time: 5, id: "k" });
  for await (const [key] of table.range()) {
    deadlines.delete({ time: 5, id: "k" });
    table.set(key, true);
  }
  expect(await takeDue(deadlines, 5)).toEqual([{ time: 5, id: "k" }]);
});

/** Returns 1,000 deadlines at the times from 0 on, of which 600 fit into memory. A read of their table waits until `endReads` is called. */
function withSlowReads(): { deadlines: Deadlines; endReads: (error?: Error) => Promise<void> } {
  const table = memoryTables().table("deadlines", keyOnlyCodec);
  const range = table.range.bind(table);
  const waiting: ((error?: Error) => void)[] = [];
  table.range = async function* (keys) {
    const ended = new Promise<Error | undefined>((resolve) => waiting.push(resolve));
    for await (const record of range(keys)) {
      const error = await ended;
      if (error !== undefined) throw error;
      yield record;
    }
  };
  const deadlines = new Deadlines(table, 600 * 18);
  for (let at = 0; at < 1000; at += 1) deadlines.set({ time: at, id: "k" });
  const endReads = (error?: Error): Promise<void> => {
    for (const end of waiting.splice(0)) end(error);
    return setImmediate();
  };
  return { deadlines, endReads };
}

test.each([undefined, new Error("failed")])(
  "no search waits for the table or misses a change, if the first read ends with %s",
  async (error) => {
    const { deadlines, endReads } = withSlowReads();

    for (let at = 0; at < 1000; at += 1) {
      if (at === 350) {
        for (const added of [700, 900]) deadlines.set({ time: added, id: "n" });
        deadlines.delete({ time: 701, id: "k" });
      }
      if (at % 100 === 0) await endReads(at === 400 ? error : undefined);

      expect(await takeDue(deadlines, at)).toHaveLength({ 700: 2, 701: 0, 900: 2 }[at] ?? 1);
    }
  },
);

test("a search that overtakes the read in the background waits for it", async () => {
  const { deadlines, endReads } = withSlowReads();
  for (let at = 0; at < 500; at += 1) await takeDue(deadlines, at);
  deadlines.set({ time: 700, id: "n" });

  const taking = deadlines.takeDue(650, 1000);
  await endReads();

  expect(await taking).toHaveLength(151);
});
