/** Tests of the encoding of fields. */

import { expect, onTestFinished, test, vi } from "vitest";
import { fields, natural, pack, unpack } from "../../../src/raft/codec/rules.ts";
import { optional } from "../../../src/raft/util/check-options.ts";

const earlier = fields({ a: natural });
const later = fields({ a: natural, b: optional(natural) });

test("a record without the appended field is the same in both versions", () => {
  expect(pack(later, { a: 1 })).toEqual(pack(earlier, { a: 1 }));
  expect(unpack(later, [1])).toEqual({ a: 1 });
});

test("only the later version reads the appended field, and no version an empty one", () => {
  expect(unpack(later, pack(later, { a: 1, b: 2 }))).toEqual({ a: 1, b: 2 });
  expect(() => unpack(earlier, [1, 2])).toThrow("list of fields");
  expect(() => unpack(later, [1, undefined])).toThrow("list of fields");
});

const resultsOf = () => {
  const rule = fields({
    'odd "name': optional(natural),
    inner: fields({ a: natural }),
    last: optional(later),
  });
  const packed = pack(rule, { inner: { a: 1 }, other: 2 });
  return [packed, unpack(rule, packed), rule("it", { inner: {} })];
};

test("a process that forbids generated code packs, unpacks and checks fields", () => {
  const forbidden = vi.fn<() => never>(function () {
    throw new EvalError("Code generation from strings disallowed for this context");
  });
  vi.stubGlobal("Function", forbidden);
  onTestFinished(() => void vi.unstubAllGlobals());

  expect(resultsOf()).toStrictEqual([
    [undefined, [1]],
    { 'odd "name': undefined, inner: { a: 1 }, last: undefined },
    [expect.stringMatching(/^a must be/)],
  ]);
  expect(forbidden).not.toHaveBeenCalled();
});
