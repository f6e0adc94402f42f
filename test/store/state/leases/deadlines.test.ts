import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Tables } from "../../../../src/raft/interfaces/tables.ts";
import { Deadlines } from "../../../../src/store/state/deadlines.ts";
import type { Deadline } from "../../../../src/store/state/deadlines.ts";
import { memoryTables } from "../../../../src/raft/tables/memory.ts";

/** Removes up to two deadlines. */
async function takeDue(deadlines: Deadlines, time: number): Promise<readonly Deadline[]> {
  const [first, second, third] = await deadlines.takeDue(time, 3);
  const due = [first ?? [], second ?? []].flat();
  for (const each of due) deadlines.delete(each);
  if (third !== undefined) deadlines.putBack(third);
  return due;
}

async function open(tables: Tables = memoryTables()): Promise<Deadlines> {
  const deadlines = Deadlines.in(tables, "deadlines");
  await deadlines.load();
  return deadlines;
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

test("store rule 3: Deadlines returns what is due in the same order as a sorted array", async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(action, { maxLength: 40 }), async (actions) => {
      let tables = memoryTables();
      let deadlines = await open(tables);
      const model = new NaiveDeadlines();
      for (const step of actions) {
        if (step.type === "take") {
          expect(await takeDue(deadlines, step.time)).toEqual(model.takeDue(step.time));
        } else if (step.type === "restore") {
          const restored = memoryTables();
          const copy = Deadlines.in(restored, "deadlines");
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
    }),
    { numRuns: 500 },
  );
});

test("store rule 7: without deadlines, the next one is never", async () => {
  const deadlines = await open();
  expect(deadlines.next).toBe(Infinity);
  const only = { time: 5, id: "1" } as const;
  deadlines.set(only);
  deadlines.delete(only);
  expect(await takeDue(deadlines, 5)).toEqual([]);
  expect(deadlines.next).toBe(Infinity);
});

test("Deadlines finds the next one in restored tables when it is loaded", async () => {
  const tables = memoryTables();
  Deadlines.in(tables, "deadlines").set({ time: 5, id: "k" });
  const restored = memoryTables();
  const deadlines = Deadlines.in(restored, "deadlines");
  await restored.restore(tables.snapshot());
  await deadlines.load();
  expect(deadlines.next).toBe(5);
});

test("a deadline that is added while others are taken is found by the next search", async () => {
  const deadlines = await open();
  deadlines.set({ time: 5, id: "2" });
  const taking = takeDue(deadlines, 5);
  deadlines.set({ time: 5, id: "1" });
  expect(await taking).toEqual([{ time: 5, id: "2" }]);
  expect(await takeDue(deadlines, 5)).toEqual([{ time: 5, id: "1" }]);
});
