import { expect, test } from "vitest";
import { SimulationError } from "../../../sim/user-code/failure.ts";
import { NEVER } from "../../../sim/user-code/settles.ts";

function hintOf(property: string, text: string = "something is wrong"): string | undefined {
  const violation = { property, text, node: undefined, step: 1, timeUs: 1 };
  const { message } = new SimulationError({ seed: 1, violation, story: "", cause: undefined });
  return /^ {2}hint: {3}(.+)$/m.exec(message)?.[1];
}

const OF_USERS =
  "workload invariant digest atEnd endless determinism effect no-unexpected-stop same-state faithful-snapshots correct-results applied-once fresh-reads no-uncaught-error calls-answered members-converge";

test.each(OF_USERS.split(" "))(
  "the error for %s says what to look for in the user's code",
  (property) => {
    expect(hintOf(property)).toMatch(/`|look for/);
  },
);

test("the error for a property of the library asks the user to report it", () => {
  expect(hintOf("log-matching")).toContain("please report it");
});

test("the error for a state machine that waits forever mentions timers and I/O for any property", () => {
  expect(hintOf("same-state", `its state machine waits for ${NEVER}`)).toContain("a timer or I/O");
});
