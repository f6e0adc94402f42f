/** Tests of `parserFor` with the answers of schemas that people write themselves. */

import { expect, test } from "vitest";
import { parserFor } from "../../../src/raft/util/schemas.ts";

function parseWith(verdict: unknown): unknown {
  return parserFor({ "~standard": { version: 1, validate: () => verdict } })("the row", 1);
}

test.each([undefined, null, false])(
  "a schema that answers issues: %s accepts the data",
  (issues) => {
    expect(parseWith({ value: 2, issues })).toBe(2);
  },
);

test.each([
  [{ issues: [{ message: "too small", path: null }] }, "does not fit its schema: too small"],
  [{ issues: [] }, "does not fit its schema, which has answered with an empty list of issues"],
  [{ issues: ["too small"] }, "must return { value } or { issues: [{ message }] }"],
  [{ issues: "too small" }, "must return { value } or { issues: [{ message }] }"],
  [{ issues: null }, "must return { value } or { issues: [{ message }] }"],
  [true, "must return { value } or { issues: [{ message }] }"],
  [undefined, "must return { value } or { issues: [{ message }] }"],
])("the answer %j of a schema is a refusal that names the cause", (verdict, text) => {
  expect(() => parseWith(verdict)).toThrow(
    expect.objectContaining({
      code: "RAFT_INVALID_COMMAND",
      message: expect.stringContaining(text),
    }),
  );
});
