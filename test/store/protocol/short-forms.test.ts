/** Tests of the short forms of the ends of jobs and of the entries of journals. */

import { expect, test } from "vitest";
import { pack, unpackChecked } from "../../../src/raft/codec/rules.ts";
import type { Rule } from "../../../src/raft/util/check-options.ts";
import { jobCommands } from "../../../src/store/protocol/jobs.ts";
import { entryRule } from "../../../src/store/protocol/journals.ts";
import { partCodec } from "../../../src/store/state/jobs/journals.ts";

const { item: endRule } = jobCommands.finish.fields.ends.parts as { item: Rule };
const { types } = endRule.parts as { types: Record<"done" | "record", object> };
const { fields } = entryRule.parts as { fields: object };

const started = { kind: "step", name: "", type: "started" } as const;
const step = { kind: "step", name: "a", type: "done", value: "0", tookMs: 0 } as const;
const done = { type: "done", claim: 1, operations: [] };
const record = { ...done, type: "record", after: 0, entries: [step], isProgress: false };

const CASES = [
  ["a step that starts", entryRule, started, fields, [false, ""]],
  ["a step that is done", entryRule, step, fields, [true, "a", "0", 0]],
  ["a job that is done", endRule, done, types.done, [1]],
  [
    "the last step",
    endRule,
    { ...done, result: "1", entry: started },
    types.done,
    [1, "1", [false, ""]],
  ],
  ["a record", endRule, record, types.record, [1, 0, [[true, "a", "0", 0]], false]],
] as const;

test.for(CASES)("%s is packed as a short list", ([, rule, value, , list]) => {
  expect(pack(rule, value)).toEqual(list);
  expect(unpackChecked<unknown>(rule, "value", list)).toEqual(value);
  expect(() => unpackChecked<unknown>(rule, "value", [...list, 1, 1, 1, 1])).toThrow(/value/);
});

test("an end without any value is packed as an empty list, which is refused", () => {
  const packed = pack(endRule, { type: "done", operations: [] });
  expect(() => unpackChecked(endRule, "end", packed)).toThrow(/end/);
});

// A short form that overlooked a new field would drop it.
test.for(CASES)("%s is invalid if any of its declared fields is", ([, rule, value, declared]) => {
  for (const name of Object.keys(declared))
    for (const wrong of [null, -1])
      expect(rule("it", { ...value, [name]: wrong }), name).not.toEqual([]);
});

test("a part of a journal has the same entries and bytes after it was read from the disk", () => {
  const others = [
    { ...step, value: undefined },
    { ...step, delayMs: 1 },
    { ...step, kind: "undo" as const },
  ];
  const entries = [started, step, ...others].map((entry, time) => ({ ...entry, time }));
  const stored = partCodec.encode({ entries, bytes: 7 });
  expect(partCodec.decode(stored)).toEqual({ entries, bytes: 7 });
  expect(partCodec.encode(partCodec.decode(stored))).toEqual(stored);
});
