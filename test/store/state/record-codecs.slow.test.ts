/** The codec of values has its own decoder for texts. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { versionedValueCodec } from "../../../src/store/state/record-codecs.ts";

test("a value and its log index are decoded unchanged, with each width of a length or a number", async () => {
  const text = fc
    .tuple(fc.string({ unit: "binary", maxLength: 2 }), fc.constantFrom(0, 29, 252, 65_532))
    .map(([head, length]) => head + "x".repeat(length));
  const value = fc.oneof(
    text,
    text.map((json) => ({ json })),
    fc.constant(`\uFEFF${"x".repeat(100)}`),
    fc.integer(),
    fc.uint8Array({ size: "medium" }),
  );
  const modifiedIndex = fc
    .tuple(fc.constantFrom(0, 5, 6, 7, 8, 16, 31, 32, 52), fc.integer({ min: -1, max: 1 }))
    .map(([bits, by]) => 2 ** bits + by);
  await fc.assert(
    fc.property(fc.record({ value, modifiedIndex }), (record) => {
      expect(versionedValueCodec.decode(versionedValueCodec.encode(record))).toEqual(record);
    }),
    { numRuns: 2000 },
  );
});
