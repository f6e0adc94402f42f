/** Tells the operator why this member has given up its leadership, and which followers make no progress. */

import { nameOf } from "../core/founding.ts";
import { isStalled } from "../core/health.ts";
import type { RaftState, Resignation } from "../core/state.ts";
import type { NodeId } from "../core/types.ts";
import type { Logger } from "../interfaces/logger.ts";

const CAUSES = "Check whether the network loses large packets (MTU), and whether a disk hangs";

export class HealthLog {
  readonly #logger: Logger;
  #resignation: Resignation | undefined;
  /** The time of the leader's next check. Followers only become stalled at a check. */
  #checkAt = 0;
  #stalled: readonly NodeId[] = [];

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  onTurn(state: Readonly<RaftState>): void {
    const { resignation, leadership, options } = state;
    if (resignation !== undefined && !isSame(resignation, this.#resignation))
      this.#logger.warn(describeResignation(options.id, resignation));
    this.#resignation = resignation;
    if (leadership === undefined || leadership.quorumCheckDeadline === this.#checkAt) return;

    this.#checkAt = leadership.quorumCheckDeadline;
    const stalled = [...leadership.progress.values()].filter((peer) => isStalled(state, peer));
    for (const { id, matchIndex } of stalled) {
      if (this.#stalled.includes(id)) continue;
      this.#logger.warn(
        `${nameOf(id)} responds to ${nameOf(options.id)}, but stores no entries after ${matchIndex}. ${CAUSES}`,
      );
    }
    this.#stalled = stalled.map(({ id }) => id);
  }
}

/** Explains why the member has stepped down, as long as no election has followed. */
export function whyNoLeader({
  resignation,
  currentTerm,
  leader,
  options,
}: Readonly<RaftState>): string | undefined {
  const isCurrent = resignation?.term === currentTerm && leader === undefined;
  return isCurrent ? describeResignation(options.id, resignation) : undefined;
}

function describeResignation(id: NodeId, { term, reason, members }: Resignation): string {
  const names = members.map(nameOf).join(", ");
  const start = `${nameOf(id)} has given up the leadership of term ${term}, because`;
  switch (reason) {
    case "silence":
      return `${start} no majority responds: it has not heard from ${names}`;
    case "stall":
      return `${start} its entries make no progress: it gets responses from ${names}, but no acknowledgements. ${CAUSES}`;
    case "disk":
      return `${start} a write to its disk takes longer than the election timeout`;
    case "apply":
      return `${start} its state machine is stuck at commands that ${names} has applied`;
  }
}

/** A leader repeats a handover that has failed. */
function isSame(one: Resignation, other: Resignation | undefined): boolean {
  return one.term === other?.term && one.reason === other.reason;
}
