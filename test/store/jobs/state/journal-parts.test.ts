/** Tests of the stored form of journals. */

import { expect, test } from "vitest";
import { partCodec } from "../../../../src/store/jobs/state/journals.ts";

const started = { kind: "step", name: "", type: "started" } as const;
const step = { kind: "step", name: "a", type: "done", value: "0", tookMs: 0 } as const;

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
