import { expect, test } from "vitest";
import { SimulationError } from "../../../sim/simulate/failure.ts";
import { NEVER } from "../../../sim/simulate/settles.ts";

function hintOf(property: string, text: string = "something is wrong"): string | undefined {
  const violation = { property, text, node: undefined, step: 1, timeUs: 1 };
  const { message } = new SimulationError({ seed: 1, violation, story: "", cause: undefined });
  return /^ {2}hint: {3}(.+)$/m.exec(message)?.[1];
}

const OF_USERS =
  "workload invariant digest atEnd endless determinism effect S0 S13 S14 S17 S18 S19 S27 L2 L3";

test.each(OF_USERS.split(" "))(
  "the error for %s says what to look for in the user's code",
  (property) => {
    expect(hintOf(property)).toMatch(/`|look for/);
  },
);

test("the error for a property of the library asks the user to report it", () => {
  expect(hintOf("S4")).toContain("please report it");
});

test("the error for a machine that waits forever mentions timers and I/O for any property", () => {
  expect(hintOf("S13", `its machine waits for ${NEVER}`)).toContain("a timer or I/O");
});
