/** The damage budget of a cluster: damage within it loses no committed entry and leaves a quorum of intact disks. */

import { damages as isLostBy, type Damage } from "../engine/trace.ts";
import type { NodeId } from "../../../src/core/types.ts";
import { isQuorum, type Ghost } from "../safety/ghost.ts";

/**
 * Whether these records of a member may be damaged. A quorum of the other disks must stay intact, and every committed entry
 * that the member loses must still be on a quorum of them.
 */
export function canSpare(
  ghost: Ghost,
  isIntact: (id: NodeId) => boolean,
  id: NodeId | undefined,
  damages: readonly Damage[],
): boolean {
  const { configuration, golden } = ghost;
  if (configuration === undefined) return true;
  if (!isQuorum(configuration, (other) => other !== id && isIntact(other))) return false;
  for (let index = golden.lastIndex; index > 0; index -= 1) {
    const entry = { term: golden.termAt(index) ?? 0, index };
    if (!damages.some((damage) => isLostBy(damage, entry))) continue;
    const holds = (other: NodeId): boolean =>
      other !== id && ghost.view(other)?.durable.holds(entry) === true;
    if (!isQuorum(configuration, holds)) return false;
  }
  return true;
}
