/** Runs the schedules in `regressions/`. Each of them once ended in the violation that its field `violated` describes. */

import { readdirSync } from "node:fs";
import { expect, test } from "vitest";
import { REGRESSIONS_FOLDER } from "../../sim/simulator/report/explain.ts";
import { LONG, run } from "./regressions.support.ts";

for (const name of readdirSync(REGRESSIONS_FOLDER).filter((each) => !LONG.includes(each)))
  test(`the schedule ${name} violates no property`, async () => {
    expect((await run(name)).violation).toBeUndefined();
  });
