/** Measures the memory of values of many shapes. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { plainFrom } from "../../../src/store/protocol/plain-data.ts";
import { valueToJson } from "../../../src/store/protocol/values.ts";
import type { PlainValue } from "../../../src/store/protocol/values.ts";
import { NOISE, WAYS, memoryOf } from "./value-memory.support.ts";

const FACTOR = 50;

/** Size in bytes of the JSON of one measurement, and the noise that a measurement can have. */
const BYTES = 12_000;

const name = fc.oneof(
  fc.nat(40).map(String),
  fc.nat(6000).map(String),
  fc.constantFrom("a", "", "-1", "1.5", "4294967294", "$bytes", "$Map", "__proto__"),
);
const { value: anyValue } = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 4 },
    fc.constantFrom(0, 1.5, "", null, new Uint8Array(1), new Date(0)),
    fc.array(tie("value"), { maxLength: 3 }),
    fc.array(fc.tuple(name, tie("value")), { maxLength: 4 }).map(Object.fromEntries),
  ),
}));

const nested = (wrap: (part: unknown) => unknown): unknown =>
  Array.from({ length: 20 }).reduce(wrap, 0);

const EXAMPLES = [
  { 1000: 1 },
  { 0: 1, 1000: 1, 2000: 1 },
  { $bytes: 1, $Map: 1, 1000: 1 },
  { 4: 1, 20: 1, 36: 1, 52: 1 },
  nested((part) => [part]),
  nested((part) => ({ 4: part })),
  nested((part) => ({ 9: part })),
];

test.each(Object.entries(WAYS))(
  "%s needs at most 50 times the memory of its JSON",
  async (way, convert) => {
    const property = fc.property(anyValue, async (value) => {
      // A snapshot has a longer text than the JSON.
      const text = valueToJson(value as PlainValue);
      const bytes =
        text.length + 1 + (way === "a snapshot" ? 12 * (text.split("[").length - 1) : 0);
      const list = Array.from({ length: Math.ceil(BYTES / 4 / bytes) }, () => plainFrom(text));
      const all = () => Promise.all([1, 2, 3, 4].map(async () => await convert(list)));

      expect(await memoryOf(all)).toBeLessThan(FACTOR * 4 * list.length * bytes + NOISE);
    });
    const examples = EXAMPLES.map((each): [unknown] => [each]);
    await fc.assert(property, { numRuns: examples.length + 6, examples, endOnFailure: true });
  },
);
