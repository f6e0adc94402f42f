/** Runs a schedule with any application, including the liveness phase. */

import { runLiveness } from "./liveness.ts";
import { Simulation } from "./simulation.ts";
import type { Outcome, SimulationHooks } from "./outcome.ts";
import type { ClientOperation } from "../engine/trace.ts";
import type { Schedule } from "../schedule/schedule.ts";
import type { Application } from "./application.ts";

export async function runApplication<Operation extends ClientOperation>(
  application: Application<Operation>,
  schedule: Schedule,
  hooks: SimulationHooks = {},
): Promise<Outcome<Operation>> {
  return new Simulation(application, schedule, hooks).run(runLiveness);
}
