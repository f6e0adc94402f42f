/** Tests the reader for commands against msgpackr, and its limits. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { decodeResult, encodeResult } from "../../../src/raft/protocol/encoded-result.ts";
import { isVerdict } from "../../../src/raft/errors.ts";
import {
  MAX_DATA_DEPTH,
  MAX_DEPTH,
  MAX_VALUES,
  readData,
  readValue,
} from "../../../src/raft/codec/msgpack-reader.ts";
import { decode, encode } from "../../../src/raft/codec/msgpack.ts";

const text = fc.oneof(fc.string({ unit: "binary" }), fc.string({ minLength: 250, maxLength: 300 }));
const { value } = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 4 },
    fc.constantFrom(null, undefined, true, false),
    fc.integer(),
    fc.double().map((number) => number + 0),
    text,
    fc.uint8Array({ maxLength: 300 }),
    text.map((json) => ({ json })),
    fc.array(tie("value"), { maxLength: 17 }),
  ),
}));

/** Returns data in which all bytes are lists, and numbers have no negative zero. */
function comparable(data: unknown): unknown {
  if (data instanceof Uint8Array) return { bytes: [...data] };
  if (typeof data === "number") return data + 0;
  return Array.isArray(data) ? data.map(comparable) : data;
}

function nested(depth: number): unknown {
  return depth === 0 ? 1 : [nested(depth - 1)];
}

test("the reader returns each value that msgpackr has encoded", async () => {
  const property = fc.property(value, (given) => {
    expect(comparable(readValue(encode(given)))).toEqual(comparable(given));
  });
  await fc.assert(property, { numRuns: 300 });
});

test("the reader either refuses changed bytes, or returns the same as msgpackr", async () => {
  const code = fc.oneof(fc.nat(255), fc.integer({ min: 0xc0, max: 0xdf }));
  const edit = fc.tuple(fc.nat(), fc.nat(2), fc.array(code, { maxLength: 9 }));
  const property = fc.property(value, edit, (given, [at, removed, added]) => {
    const original = [...encode(given)];
    const bytes = Uint8Array.from(original.toSpliced(at % original.length, removed, ...added));
    let read: unknown;
    try {
      read = readValue(bytes);
    } catch (error) {
      return isVerdict(error);
    }
    expect(comparable(read)).toEqual(comparable(decode(bytes)));
    return true;
  });
  await fc.assert(property, { numRuns: 2000 });
});

const halves = (count: number) => [Array(count - 2 - 500).fill(0), Array(500).fill(0)];

const reading = (data: unknown) => () => readValue(encode(data));

test("the limits of nesting and of the number of values are exact", () => {
  expect(reading(nested(MAX_DEPTH))).not.toThrow();
  expect(reading(nested(MAX_DEPTH + 1))).toThrow("more than 8 nested arrays");
  expect(reading(halves(MAX_VALUES))).not.toThrow();
  expect(reading(halves(MAX_VALUES + 1))).toThrow("more than 100000 values");
});

test("the reader of queries and results returns the same as msgpackr for all that it encodes", async () => {
  const odd = fc.constantFrom(
    "\ud83d",
    "\uFFFD",
    `\uFEFF${"x".repeat(70)}`,
    2n ** 40n,
    -(2n ** 40n),
  );
  const any = fc.anything({
    withMap: false,
    withSet: true,
    key: fc.stringMatching(/^[a-c\d]{0,4}$/),
  });
  const map = fc
    .dictionary(fc.nat().map(String), value)
    .map((each) => new Map(Object.entries(each)));
  const date = fc.date({ noInvalidDate: true });
  const property = fc.property(fc.oneof(any, value, odd, map, date), (given) => {
    expect(readData(encode([given]))).toEqual(decode(encode([given])));
  });
  await fc.assert(property, { numRuns: 300 });
});

test("the reader tells apart names that begin alike, also if it has seen one of them before", () => {
  const names = ["", "ab", "abc", "abd", "abé", "abcd", "a".repeat(31), "a".repeat(32)];
  const list = [...names, ...names.toReversed()].map((name) => ({ [name]: 1 }));

  expect(readData(encode(list))).toEqual(list);
  expect(() => readData(encode({ abcd: 1 }).subarray(0, 5))).toThrow("truncated");
});

test("a result with a method toJSON is measured in the form in which it is sent", () => {
  class Row {
    readonly table = { rows: [this] };
    json: unknown = "row";
    toJSON = () => this.json;
  }

  expect(decodeResult(encodeResult([new Row()]))).toEqual({ value: ["row"] });
  expect(encodeResult(Object.assign(new Row(), { json: nested(501) }))).toMatch("not plain");
});

test("the reader of queries and results has an exact depth, and keeps a field __proto__", () => {
  expect(readData(encode(nested(MAX_DATA_DEPTH)))).toEqual(nested(MAX_DATA_DEPTH));
  expect(() => readData(encode(nested(MAX_DATA_DEPTH + 1)))).toThrow("more than 500 levels");
  const read = readData(encode(JSON.parse('{"__proto__":{"a":1}}'))) as object;
  expect(Object.entries(read)).toEqual([["__proto__", { a: 1 }]]);
});
