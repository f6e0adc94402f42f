/** Chooses the application of a run by its profile. */

import type { Outcome, SimulationHooks } from "../cluster/outcome.ts";
import { runApplication } from "../cluster/run.ts";
import { runSchedule } from "../store/run.ts";
import { raftApplication } from "../raft/application.ts";
import { DefinitionsApplication } from "../raft/definitions/application.ts";
import { MistakesApplication } from "../raft/mistakes.ts";
import type { Schedule } from "../schedule/schedule.ts";

/** Runs a schedule with the trivial state machine if its profile is `raft` or `platform`, with a definition for `definitions` and `mistakes`, and otherwise with the key-value store. */
export function runProfile(schedule: Schedule, hooks: SimulationHooks = {}): Promise<Outcome> {
  if (schedule.profile === "definitions")
    return runApplication(new DefinitionsApplication(schedule), schedule, hooks);
  if (schedule.profile === "mistakes")
    return runApplication(new MistakesApplication(schedule), schedule, hooks);
  return schedule.profile === "raft" || schedule.profile === "platform"
    ? runApplication(raftApplication, schedule, hooks)
    : runSchedule(schedule, hooks);
}
