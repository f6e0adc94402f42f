/** Tests of `deepEqual`, which the checks of answers and messages use. */

import { isDeepStrictEqual } from "node:util";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { deepEqual } from "../../../../sim/simulator/util/deep-equal.ts";

test.each<[unknown, unknown]>([
  [
    { a: 1, b: { c: "x" } },
    { b: { c: "x" }, a: 1 },
  ],
  [{ a: 1, b: undefined }, { a: 1 }],
  [{ a: 1 }, { b: undefined, a: 1 }],
  [{ a: undefined }, {}],
])("%j equals %j", (a, b) => {
  expect(deepEqual(a, b)).toBe(true);
  expect(deepEqual(b, a)).toBe(true);
});

test.each<[unknown, unknown]>([
  [{ a: 1 }, { a: 2 }],
  [{ a: 1 }, { a: 1, b: 1 }],
  [{ a: 1 }, { b: 1 }],
  [
    { a: 1, b: undefined },
    { a: undefined, b: 1 },
  ],
  [{ a: { b: [1, 2] } }, { a: { b: [1, 2, 3] } }],
  [{ a: null }, {}],
  [{}, undefined],
])("%j does not equal %j", (a, b) => {
  expect(deepEqual(a, b)).toBe(false);
  expect(deepEqual(b, a)).toBe(false);
});

test("deepEqual agrees with isDeepStrictEqual of Node on plain data", async () => {
  const leaf = fc.constantFrom<unknown>(0, 1, "", "x", null, true);
  const { value } = fc.letrec<{ value: unknown }>((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      leaf,
      fc.dictionary(fc.constantFrom("a", "b", "c"), tie("value"), { noNullPrototype: true }),
    ),
  }));
  await fc.assert(
    fc.property(value, value, (a, b) => {
      expect(deepEqual(a, b)).toBe(isDeepStrictEqual(a, b));
      expect(deepEqual(a, structuredClone(a))).toBe(true);
    }),
  );
});
