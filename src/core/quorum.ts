/**
 * Quorums: a majority of `voters`, and in a joint configuration also a majority of `votersOutgoing`
 * (section 6). Learners never count.
 */

import type { Configuration, Member, NodeId } from "./types.ts";

/** Returns the number of voters that is a majority of `count` voters. Any two majorities have a voter in common. */
export function majority(count: number): number {
  return Math.floor(count / 2) + 1;
}

/**
 * Returns the highest value that a quorum has reached, for example the commit index from the match indexes of the
 * voters (figure 2). Returns 0 if there are no voters.
 */
export function quorumValue(configuration: Configuration, valueOf: (id: NodeId) => number): number {
  const incoming = majorityValue(configuration.voters, valueOf);
  if (configuration.votersOutgoing.length === 0) return incoming;
  return Math.min(incoming, majorityValue(configuration.votersOutgoing, valueOf));
}

/** Whether the voters for which `holds` returns true form a quorum. */
export function hasQuorum(configuration: Configuration, holds: (id: NodeId) => boolean): boolean {
  return quorumValue(configuration, (id) => (holds(id) ? 1 : 0)) === 1;
}

/** Returns the highest value that a majority of `voters` has reached. */
function majorityValue(voters: readonly Member[], valueOf: (id: NodeId) => number): number {
  if (voters.length === 0) return 0;
  const values = voters.map((voter) => valueOf(voter.id)).toSorted((a, b) => b - a);
  return values[majority(voters.length) - 1] ?? 0;
}
