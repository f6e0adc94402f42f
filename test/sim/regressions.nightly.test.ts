/** Runs the long schedules in `regressions/`. */

import { expect, test } from "vitest";
import { LONG, run } from "./regressions.support.ts";

for (const name of LONG)
  test(`the schedule ${name} violates no property`, async () => {
    expect((await run(name)).violation).toBeUndefined();
  });
