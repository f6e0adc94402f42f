/** Decides as the leader when a tick is due, and how much work it allows (see `state/budget.ts`). */

import type { StoreCommand } from "../protocol/commands.ts";
import type { StoreState } from "../state/store.ts";
import type { OverdueReads } from "../keys/member/overdue-reads.ts";
import type { ExtendedCluster } from "../../raft/interfaces/hooks/announcer.ts";

/** Maximum time between two commands in milliseconds while something can expire. */
const MAX_IDLE_MS = 60_000;

/** Maximum budget of a tick, as a multiple of `duePerTick`. */
const MAX_GROWTH = 32;

export class Ticks {
  readonly #state: StoreState;
  readonly #reads: OverdueReads;
  /** The counters of the budget when the latest tick of a series was planned, and the growth of `added` since the plan before. */
  #plan: Readonly<Record<"ticks" | "added" | "growth", number>> | undefined;
  #turns = 0;

  constructor(state: StoreState, reads: OverdueReads) {
    this.#state = state;
    this.#reads = reads;
  }

  /** Returns a tick, or the `other` command that is due. They take turns while much is due, because only a tick renews the budget. */
  commandDue(
    { time, wallTime, callSoon }: Pick<ExtendedCluster, "time" | "wallTime" | "callSoon">,
    idleMs: number,
    other: () => StoreCommand | undefined,
  ): StoreCommand | undefined {
    const { budget, expiry, tables } = this.#state;
    if (budget.busyChores === 0) {
      this.#plan = undefined;
      const isDue =
        expiry.isDue(time, wallTime ?? -1) || (idleMs >= MAX_IDLE_MS && expiry.hasDeadlines);
      return other() ?? (isDue ? { type: "tick" } : undefined);
    }
    callSoon?.();
    // Every third turn goes to the other command. An index build takes every second turn, so an even period could starve one of the two.
    const command = (this.#turns += 1) % 3 === 0 ? other() : undefined;
    if (command !== undefined) return command;
    const { duePerTick } = tables.bounds;
    const { ticks, added } = budget;
    // The plan is kept until a tick is applied, because `IndexSteps` can propose its own command instead of this tick.
    if (this.#plan?.ticks !== ticks)
      this.#plan = { ticks, added, growth: added - (this.#plan?.added ?? added) };
    // Things must end faster than clients add them, or the backlog would grow forever.
    const limit = Math.min(
      Math.ceil(duePerTick / budget.busyChores) + this.#plan.growth,
      MAX_GROWTH * duePerTick,
    );
    return { type: "tick", limit, wallTime, keys: this.#reads.awaitedKeys(duePerTick) };
  }
}
