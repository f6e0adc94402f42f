import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Tables } from "../../../../src/raft/interfaces/tables.ts";
import { Deadlines } from "../../../../src/store/state/deadlines.ts";
import type { Deadline } from "../../../../src/store/state/deadlines.ts";
import { memoryTables } from "../../../../src/raft/tables/memory.ts";

async function takeDue(deadlines: Deadlines, time: number): Promise<Deadline[]> {
  const due: Deadline[] = [];
  for await (const deadline of deadlines.takeDue(time)) due.push(deadline);
  return due;
}

async function open(tables: Tables = memoryTables()): Promise<Deadlines> {
  const deadlines = new Deadlines(tables);
  await deadlines.load();
  return deadlines;
}

function nameOf({ kind, id }: Deadline): string {
  return `${kind}/${id}`;
}

/** The table as an array. */
class NaiveDeadlines {
  all: Deadline[] = [];

  set(deadline: Deadline): void {
    this.delete(deadline);
    this.all.push(deadline);
  }

  delete({ time, kind, id }: Deadline): void {
    this.all = this.all.filter((one) => one.time !== time || one.kind !== kind || one.id !== id);
  }

  takeDue(time: number): Deadline[] {
    const due = this.all.filter((one) => one.time <= time);
    this.all = this.all.filter((one) => one.time > time);
    return due.toSorted((a, b) => a.time - b.time || (nameOf(a) < nameOf(b) ? -1 : 1));
  }
}

const time = fc.constantFrom(0, 1, 9, 10, 99, 1e9, 1e15);
const deadline: fc.Arbitrary<Deadline> = fc.record({
  time,
  kind: fc.constantFrom("key" as const, "lease" as const),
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
          const copy = new Deadlines(restored);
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
  const only = { time: 5, kind: "lease", id: "1" } as const;
  deadlines.set(only);
  deadlines.delete(only);
  expect(await takeDue(deadlines, 5)).toEqual([]);
  expect(deadlines.next).toBe(Infinity);
});

test("Deadlines finds the next one in restored tables when it is loaded", async () => {
  const tables = memoryTables();
  new Deadlines(tables).set({ time: 5, kind: "key", id: "k" });
  const restored = memoryTables();
  const deadlines = new Deadlines(restored);
  await restored.restore(tables.snapshot());
  await deadlines.load();
  expect(deadlines.next).toBe(5);
});

test("a deadline can be deleted or added while others are taken", async () => {
  const deadlines = await open();
  const [first, deleted, added] = ["1", "2", "3"].map(
    (id) => ({ time: 5, kind: "key", id }) as const,
  );
  if (first === undefined || deleted === undefined || added === undefined) throw new TypeError();
  deadlines.set(first);
  deadlines.set(deleted);
  const taken: Deadline[] = [];
  for await (const each of deadlines.takeDue(5)) {
    taken.push(each);
    if (each.id !== first.id) continue;
    deadlines.delete(deleted);
    deadlines.set(added);
  }
  expect(taken).toEqual([first, added]);
});
