/** Tests of the rule with which a later version appends a field to a record. */

import { expect, test } from "vitest";
import { appended, fields, natural, pack, unpack } from "../../../src/raft/codec/rules.ts";

const earlier = fields({ a: natural });
const later = fields({ a: natural, b: appended(natural) });

test("a record without the appended field is the same in both versions", () => {
  expect(pack(later, { a: 1 })).toEqual(pack(earlier, { a: 1 }));
  expect(unpack(later, [1])).toStrictEqual({ a: 1 });
});

test("only the later version reads the appended field, and no version an empty one", () => {
  expect(unpack(later, pack(later, { a: 1, b: 2 }))).toEqual({ a: 1, b: 2 });
  expect(() => unpack(earlier, [1, 2])).toThrow("list of fields");
  expect(() => unpack(later, [1, undefined])).toThrow("list of fields");
});
