/**
 * Calls that go straight to a member, at moments that real clients rarely hit.
 * `fresh-confirmed-reads`: a read with a true confirmation misses no earlier commit.
 */

import type { StartedMember, WorkloadWorld } from "../../cluster/application.ts";

const PROBE_EVERY_MS = 100;

export class Probes {
  readonly #world: WorkloadWorld<never>;

  constructor(world: WorkloadWorld<never>) {
    this.#world = world;
  }

  onStarted(member: StartedMember): void {
    const { node, clock, isForeign } = member;
    if (isForeign) return;
    node.once("leader", () => clock.setTimer(0, () => this.#sleep(member)));
    node.on(
      "role",
      () => node.isLeader && clock.setTimer(0, () => this.#readWithConfirmation(member)),
    );
  }

  /** Gives each member a query that sleeps when a snapshot arrives (`queries-wake`). */
  #sleep({ node }: StartedMember): void {
    const query = { type: "dead-letters", queue: "unused", after: 0, wait: true };
    node.submitRead(query, { completed: () => undefined, failed: () => undefined }, 0, "local");
  }

  /** Reads whenever a leader is behind: it is new, slow or deposed. Each member confirms it. */
  #readWithConfirmation(member: StartedMember): void {
    const { schedule, scheduler, nodeAt, ghost } = this.#world;
    const { node, clock, slot } = member;
    if (!node.isLeader || scheduler.nowUs >= 1000 * schedule.durationMs) return;
    clock.setTimer(PROBE_EVERY_MS, () => this.#readWithConfirmation(member));
    const committed = ghost().golden.lastIndex;
    for (let at = 0; at < schedule.nodes && node.state.lastApplied < committed; at += 1) {
      const other = nodeAt(at)?.state;
      if (other === undefined) continue;
      const confirmation = { id: other.options.id, term: other.currentTerm };
      const completed = (_: number, index: number): void => {
        const text = `a read with the confirmation ${confirmation.id} of term ${confirmation.term} shows index ${index}`;
        if (index < committed)
          ghost().report("fresh-confirmed-reads", `${text}, but ${committed} was committed`, slot);
      };
      const handler = { completed, failed: () => undefined };
      if ((at + committed) % 2 === 0) node.submitBarrier(handler, 0, confirmation);
      else node.submitConfirmed({ type: "get", key: "k0" }, handler, 0, confirmation);
    }
  }
}
