/** Simulation of the key-value store. */

import type { Outcome, SimulationHooks } from "../cluster/outcome.ts";
import { Simulation } from "../cluster/simulation.ts";
import type { Schedule } from "../schedule/schedule.ts";
import type { KeyOperation } from "./clients/operation.ts";
import { kvApplication } from "./application.ts";
import { runApplication } from "../cluster/run.ts";
import { runStopwatch } from "./drills/stopwatch.ts";

/** Runs a schedule with the key-value store, including the liveness phase or the drills. */
export async function runSchedule(
  schedule: Schedule,
  hooks: SimulationHooks = {},
): Promise<Outcome<KeyOperation>> {
  if (schedule.drills !== undefined)
    return new Simulation(kvApplication, schedule, hooks).run(runStopwatch);
  return runApplication(kvApplication, schedule, hooks);
}
