import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Ring } from "../../../src/raft/util/ring.ts";

test("a ring contains the same values as a Map", async () => {
  const step = fc.record({ above: fc.nat(300), forget: fc.nat(40) });
  const start = fc.constantFrom(1, 2 ** 31 - 20, Number.MAX_SAFE_INTEGER - 100_000);
  await fc.assert(
    fc.property(start, fc.array(step, { maxLength: 100 }), (from, steps) => {
      const ring = new Ring<number>(from);
      const model = new Map<number, number>();
      let lowest = from;
      for (const [value, { above, forget }] of steps.entries()) {
        const number = lowest + above;
        expect(ring.get(number)).toBe(model.get(number));
        if (!model.has(number)) {
          ring.set(number, value);
          model.set(number, value);
        }
        lowest += forget;
        ring.forgetBelow(lowest);
        for (const known of model.keys()) if (known < lowest) model.delete(known);
        expect(ring.lowest).toBe(lowest);
        expect([...ring.entries()]).toEqual([...model].toSorted(([a], [b]) => a - b));
        expect(ring.get(lowest - 1)).toBeUndefined();
      }
    }),
  );
});

test("the lowest number of a ring never decreases, and a huge increase takes no time", () => {
  const ring = new Ring<string>(1);
  ring.set(3, "three");
  ring.forgetBelow(Number.MAX_SAFE_INTEGER);
  ring.forgetBelow(2);
  expect(ring.lowest).toBe(Number.MAX_SAFE_INTEGER);
  expect([...ring.entries()]).toEqual([]);
  ring.set(Number.MAX_SAFE_INTEGER, "last");
  expect([...ring.entries()]).toEqual([[Number.MAX_SAFE_INTEGER, "last"]]);
});

test("deleting the lowest number of a ring moves on to the next one that has a value", async () => {
  const action = fc.oneof(
    { weight: 3, arbitrary: fc.constant("add" as const) },
    { weight: 2, arbitrary: fc.nat(300) },
  );
  await fc.assert(
    fc.property(fc.array(action, { maxLength: 400 }), (actions) => {
      const ring = new Ring<string>(0);
      const model = new Map<number, string>();
      let end = 0;
      for (const step of actions) {
        if (step === "add") {
          ring.set(ring.end, `value ${end}`);
          model.set(end, `value ${end}`);
          end += 1;
        } else {
          expect(ring.get(step)).toBe(model.get(step));
          ring.delete(step);
          model.delete(step);
        }
        expect(ring.end).toBe(end);
        expect([...ring.entries()]).toHaveLength(model.size);
        expect(ring.lowest).toBe([...model.keys()][0] ?? end);
      }
      expect([...ring.entries()]).toEqual([...model]);
    }),
  );
});
