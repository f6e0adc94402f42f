import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { KeyRange } from "../../src/raft/interfaces/tables.ts";
import { HashedRanges } from "../../src/tables/hashed-ranges.ts";
import { compareText } from "../../src/raft/codec/text.ts";

type Entries = readonly (readonly [string, number])[];

/** Few enough keys that some are overwritten, and enough that the map is divided several times. */
const key = fc.nat(3000).map((number) => (number === 0 ? "" : number.toString(36)));
const bound = fc.option(key, { nil: undefined });
const ranges = fc.record({ start: bound, end: bound, reverse: fc.boolean() });
const keys = fc.array(key, { maxLength: 1500, size: "max" });

function expectedIn(model: ReadonlyMap<string, number>, range: KeyRange): Entries {
  const { start = "", end, reverse = false } = range;
  const entries = [...model]
    .filter(([each]) => each >= start && (end === undefined || each < end))
    .toSorted(([left], [right]) => compareText(left, right));
  return reverse ? entries.toReversed() : entries;
}

test("a range contains the entries of its first moment in order, whatever is written during the iteration", async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(keys, keys, ranges), { maxLength: 6 }), (rounds) => {
      const map = new HashedRanges<number>(256);
      const model = new Map<string, number>();
      const readings: { found: Iterable<readonly [string, number]>; expected: Entries }[] = [];
      let value = 0;
      for (const [written, deleted, asked] of rounds) {
        for (const each of written) {
          value += 1;
          map.set(each, value);
          model.set(each, value);
        }
        for (const each of deleted) {
          map.delete(each);
          model.delete(each);
        }
        readings.push({ found: map.range(asked), expected: expectedIn(model, asked) });
      }

      for (const { found, expected } of readings) expect([...found]).toEqual(expected);
      for (const [each, last] of model) expect(map.get(each)).toBe(last);
      expect(map.size).toBe(model.size);
      expect(new Map(map)).toEqual(model);
    }),
    { numRuns: 50 },
  );
});

test("the successor of a map is empty and works like a new one", async () => {
  await fc.assert(
    fc.property(keys, keys, ranges, (former, written, asked) => {
      const first = new HashedRanges<number>(256);
      for (const each of former) first.set(each, 0);
      const map = first.successor();
      expect([...map]).toEqual([]);

      const model = new Map(written.map((each, at) => [each, at]));
      for (const [each, at] of model) map.set(each, at);

      expect([...map.range(asked)]).toEqual(expectedIn(model, asked));
    }),
    { numRuns: 50 },
  );
});
