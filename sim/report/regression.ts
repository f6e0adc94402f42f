/** Generates a regression test from a schedule that ended in a violation. The test passes once the bug is fixed. */

import type { Schedule } from "../schedule/schedule.ts";
import type { Violation } from "../engine/trace.ts";

/** The folder for regression tests. Their imports are relative to it. */
export const REGRESSIONS_FOLDER = "test/sim/regressions";

export function regressionName({ seed }: Schedule, { property }: Violation): string {
  return `${property.toLowerCase()}-seed-${seed}`;
}

/** Returns the source code of the test, for a file in `REGRESSIONS_FOLDER`. */
export function regressionTest(schedule: Schedule, { property, text }: Violation): string {
  return `/** Once violated ${property}: ${text.replaceAll("*/", "* /").replaceAll("\n", " ")} */

import { expect, test } from "vitest";
import type { Schedule } from "../../../sim/schedule/schedule.ts";
import { runProfile } from "../../../sim/profiles/run.ts";

const schedule = ${JSON.stringify(schedule, undefined, 2)} as Schedule;

test(${JSON.stringify(`${property} holds, ${schedule.nodes} nodes, seed ${schedule.seed}`)}, async () => {
  const { violation } = await runProfile(schedule);
  expect(violation).toBeUndefined();
});
`;
}
