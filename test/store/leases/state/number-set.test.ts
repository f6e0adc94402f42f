import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  hasNumber,
  withNumbers,
  withoutLowestGap,
} from "../../../../src/store/leases/state/leases.ts";
import type { NumberSet } from "../../../../src/store/leases/state/leases.ts";

const numbers = Array.from({ length: 20 }, (_, number) => number);

test("a number set has the same numbers as a Set, and as few ranges as possible", async () => {
  const range = fc.tuple(fc.nat(15), fc.integer({ min: 1, max: 4 }));
  await fc.assert(
    fc.property(fc.array(range, { maxLength: 12 }), (ranges) => {
      let set: NumberSet = [];
      const model = new Set<number>();
      for (const [start, length] of ranges) {
        set = withNumbers(set, start, start + length);
        for (let number = start; number < start + length; number += 1) model.add(number);
      }
      expect(numbers.filter((number) => hasNumber(set, number))).toEqual(
        numbers.filter((number) => model.has(number)),
      );
      expect(set).toEqual(numbers.filter((number) => model.has(number) !== model.has(number - 1)));
    }),
    { numRuns: 1000 },
  );
});

test("a number set without its lowest gap has all numbers of the gap", () => {
  expect(withoutLowestGap([0, 3, 5, 6, 8, 9])).toEqual([0, 6, 8, 9]);
});
