/** Runs the schedules in `regressions/`. Each of them once ended in the violation that its field `violated` describes. */
// @module-tag slow

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { runProfile } from "../../sim/simulator/profiles/run.ts";
import { REGRESSIONS_FOLDER } from "../../sim/simulator/report/explain.ts";
import { scheduleIn } from "../../sim/simulator/schedule/schedule-file.ts";
import { PROGRAM_TYPES } from "../../sim/simulator/store/features/features.ts";

const LONG = ["nothing-left-over-seed-210.json"];

for (const name of readdirSync(REGRESSIONS_FOLDER))
  test(`the schedule ${name} violates no property${LONG.includes(name) ? " @nightly" : ""}`, async () => {
    const { violation } = await runProfile(
      scheduleIn(join(REGRESSIONS_FOLDER, name), PROGRAM_TYPES),
    );
    expect(violation).toBeUndefined();
  });
