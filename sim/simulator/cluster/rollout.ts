/** Chooses the code of each member while the next version of a definition is released. `withRollout` plans the restarts. */

import type { AnyDefinition } from "../../../src/replicate/definition/definition.ts";
import type { Ghost } from "../safety/ghost.ts";
import { isRolledOut } from "../schedule/deployment.ts";
import type { MemberPlace } from "./application.ts";

/** Returns the definition for a member that starts now. */
export function codeFor(
  next: AnyDefinition,
  place: MemberPlace,
  ghost: Ghost | undefined,
): AnyDefinition {
  const { schedule, slot, scheduler } = place;
  if (next.previous === undefined) return next;
  const isNew =
    isRolledOut(schedule, slot, scheduler.nowUs) && ghost !== undefined && hasBegun(ghost);
  return isNew ? next : next.previous;
}

/** A new cluster begins with the version of its first leader, which must be the old one. */
function hasBegun({ golden }: Ghost): boolean {
  for (let at = 1; at <= golden.lastIndex; at += 1)
    if (golden.at(at)?.entry.kind === "command") return true;
  return false;
}
