/** Finds the steps of a membership change, which can trigger faults. */

import type { Configurations } from "../../../src/core/membership.ts";
import type { Configuration, LogIndex } from "../../../src/core/types.ts";
import type { TriggerEvent } from "../schedule/schedule.ts";

/** The steps that a member has taken by appending the entries from `first` on. */
export function eventsOfAppend(
  configurations: Configurations,
  first: LogIndex,
): readonly TriggerEvent[] {
  const steps = configurations
    .filter(({ index }) => index >= first)
    .map(({ configuration }): TriggerEvent => {
      if (configuration.votersOutgoing.length > 0) return "appends-joint";
      return configuration.change?.state === "pending" ? "adds-members" : "appends-final";
    });
  return first === 1 ? ["first-entry", ...steps] : steps;
}

/** The steps that were committed after `before`, up to `index`. */
export function eventsOfCommit(
  configurations: Configurations,
  before: LogIndex,
  index: LogIndex,
): readonly TriggerEvent[] {
  return configurations
    .filter((each) => each.index > before && each.index <= index)
    .filter(({ configuration }) => isJoint(configuration) || !isPending(configuration))
    .map(({ configuration }) => (isJoint(configuration) ? "commits-joint" : "commits-final"));
}

function isJoint({ votersOutgoing }: Configuration): boolean {
  return votersOutgoing.length > 0;
}

function isPending({ change }: Configuration): boolean {
  return change?.state === "pending";
}
