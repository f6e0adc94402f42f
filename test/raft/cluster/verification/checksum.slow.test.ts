/** The checksum of a state, and the ranges of keys in which two states differ. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compareText } from "../../../../src/raft/codec/text.ts";
import { MAX_PARTS } from "../../../../src/raft/codec/verification.ts";
import type { Checksum, StateRecord } from "../../../../src/raft/interfaces/verification.ts";
import {
  ChecksumBuilder,
  differencesOf,
  totalOf,
} from "../../../../src/raft/cluster/verification/checksum.ts";

function checksumOf(records: Iterable<StateRecord>): Checksum {
  const builder = new ChecksumBuilder();
  for (const record of [...records].toSorted(([a], [b]) => compareText(a, b))) builder.add(record);
  return builder.finish();
}

function stateOf(size: number): Map<string, string> {
  return new Map(
    Array.from({ length: size }, (_, at) => [`${"abc"[at % 3]}/${keyAt(at)}`, `v${at}`]),
  );
}

const tables = (count: number) =>
  Array.from({ length: count }, (_, at): StateRecord => [`${at}/k`, ""]);

function keyAt(at: number): string {
  return String(at).padStart(6, "0");
}

test("the computation never changes, because members of different versions compare its result", () => {
  expect(totalOf(checksumOf(stateOf(1000)))).toMatchInlineSnapshot(`
    {
      "checksum": "001f1b6107a3d",
      "records": 1000,
    }
  `);
});

test("each changed, missing or additional record lies in a range that is reported", async () => {
  const change = fc.record({
    table: fc.constantFrom("a", "b", "c", "new"),
    at: fc.nat(3000),
    isDeleted: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.nat(3000), fc.array(change, { maxLength: 40 }), (size, changes) => {
      const [right, wrong] = [stateOf(size), stateOf(size)];
      for (const { table, at, isDeleted } of changes)
        if (isDeleted) wrong.delete(`${table}/${keyAt(at)}`);
        else wrong.set(`${table}/${keyAt(at)}`, "wrong");
      const paths = [...new Set([...right.keys(), ...wrong.keys()])].filter(
        (path) => right.get(path) !== wrong.get(path),
      );
      const [ours, theirs] = [checksumOf(wrong), checksumOf(right)];
      expect(totalOf(ours).checksum === totalOf(theirs).checksum).toBe(paths.length === 0);
      const ranges = differencesOf(ours, theirs);
      expect(ranges.length === 0).toBe(paths.length === 0);
      const isReported = ([name, key = ""]: readonly string[]): boolean =>
        ranges.some(
          ({ table, first = "", last = "" }) => table === name && first <= key && key <= last,
        );
      expect(paths.filter((path) => !isReported(path.split("/")))).toEqual([]);
    }),
    { numRuns: 60 },
  );
});

test("one wrong record among 100,000 is narrowed down to less than 2 % of them, in a message of bounded size", () => {
  const [right, wrong] = [stateOf(100_000), stateOf(100_000)];
  wrong.delete(`a/${keyAt(51_000)}`);
  const checksum = checksumOf(wrong);
  expect(checksum.parts.length).toBeLessThanOrEqual(MAX_PARTS);
  const ranges = differencesOf(checksum, checksumOf(right));
  expect(ranges.map(({ table }) => table)).toEqual(["a"]);
  expect((Number(ranges[0]?.last) - Number(ranges[0]?.first)) / 3).toBeLessThan(2000);
});

test("two keys that exchange their values change the checksum", () => {
  const totals = Array.from({ length: 200 }, (_, at) => {
    const [a, b] = [`t/${keyAt(at)}`, `t/${keyAt(at + 1)}`];
    const one = totalOf(
      checksumOf([
        [a, "1"],
        [b, "2"],
      ]),
    );
    const other = totalOf(
      checksumOf([
        [a, "2"],
        [b, "1"],
      ]),
    );
    return one.checksum === other.checksum;
  });
  expect(totals).not.toContain(true);
});

test("long and odd keys are cut, and too many tables are an error", () => {
  const [range] = differencesOf(checksumOf([[`t/${"x".repeat(199)}😀`, ""]]), checksumOf([]));
  expect(range?.first).toBe(`${"x".repeat(199)}\ufffd`);
  expect(totalOf(checksumOf(tables(256))).records).toBe(256);
  expect(() => checksumOf(tables(257))).toThrow("at most 256 tables");
});

test("an empty value has the same checksum, however it was made", () => {
  const values = ["", new Uint8Array(0), new TextEncoder().encode("")];
  const totals = values.map((value) => totalOf(checksumOf([["t/k", value]])).checksum);
  expect(new Set(totals).size).toBe(1);
});
