/** Tests of the `Ledger`, which decides whether the kill loop has lost a write. */

import { describe, expect, test } from "vitest";
import { Ledger } from "./ledger.ts";

function problemsIn(state: Record<string, string>): readonly string[] {
  const ledger = new Ledger();
  ledger.put("kept", "a", "acknowledged");
  ledger.put("perhaps", "b", "unknown");
  ledger.put("refused", "c", "rejected");
  ledger.append("list", 1, "acknowledged");
  ledger.append("list", 2, "unknown");
  ledger.append("list", 3, "rejected");
  ledger.append("list", 4, "acknowledged");
  return ledger.problemsOf(new Map(Object.entries(state)));
}

describe("a valid state", () => {
  test.each([
    ["with the unknown writes", { kept: "a", perhaps: "b", list: "1;2;4;" }],
    ["without the unknown writes", { kept: "a", list: "1;4;" }],
  ])("the ledger accepts a state %s", (_, state) => {
    expect(problemsIn(state)).toEqual([]);
  });
});

describe("an invalid state", () => {
  const valid = { kept: "a", list: "1;4;" };
  test.each<[string, Record<string, string>, string]>([
    ["a missing acknowledged put", { list: "1;4;" }, "kept is missing"],
    ["a wrong value", { ...valid, kept: "z" }, "kept is z, expected a"],
    ["a wrong value of an unknown put", { ...valid, perhaps: "z" }, "perhaps is z"],
    ["an applied put that was rejected", { ...valid, refused: "c" }, "refused exists"],
    ["a key without a write", { ...valid, alien: "x" }, "alien exists although no client wrote it"],
    ["a missing acknowledged append", { kept: "a", list: "1;" }, "list: 4 is missing"],
    ["a missing list", { kept: "a" }, "list: 1 is missing"],
    [
      "an acknowledged append that was applied twice",
      { ...valid, list: "1;1;4;" },
      "1 was applied 2",
    ],
    ["an unknown append that was applied twice", { ...valid, list: "1;2;2;4;" }, "2 was applied 2"],
    ["an applied append that was rejected", { ...valid, list: "1;3;4;" }, "list: 3 exists"],
    [
      "an append without a write",
      { ...valid, list: "1;4;9;" },
      "9 exists although no client wrote it",
    ],
    ["appends in the wrong order", { ...valid, list: "4;1;" }, "before an earlier write"],
  ])("the ledger reports %s", (_, state, problem) => {
    expect(problemsIn(state).join()).toContain(problem);
  });
});
