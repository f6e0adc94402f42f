/** Runs a schedule in `regressions/`. */

import { join } from "node:path";
import { runProfile } from "../../sim/simulator/profiles/run.ts";
import { REGRESSIONS_FOLDER } from "../../sim/simulator/report/explain.ts";
import { scheduleIn } from "../../sim/simulator/schedule/schedule-file.ts";
import { PROGRAM_TYPES } from "../../sim/simulator/store/features/features.ts";

/** The schedules that take too long for each commit. */
export const LONG = ["nothing-left-over-seed-210.json"];

export const run = (name: string) =>
  runProfile(scheduleIn(join(REGRESSIONS_FOLDER, name), PROGRAM_TYPES));
