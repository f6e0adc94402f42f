/**
 * Lets the duties that are rarely needed sleep, such as bootstrap, verification, repair and the transfers of snapshots. A turn that only
 * replicates commands or answers reads then skips them. They sleep and wake together, because one can give work to another.
 *
 * They wake at their earliest deadline, and after `wake`. They also wake when the role, the term, the leader, the members, the snapshot or
 * the grace for a slow leader changes, and when the wall clock jumps. The driver's timer calls `wake`, too, so a missed event only delays a duty.
 */

import { assert } from "../../core/assert.ts";
import type { RaftState } from "../../core/state.ts";
import type { Clock } from "../interfaces/clock.ts";

export interface Sleeper {
  /** The time until which only an event can give it work: `Infinity` without a deadline, and `BUSY` if it needs each turn. */
  readonly idleUntil: number;
}

export const BUSY: number = -Infinity;

/** The wall clock can gain this many milliseconds unnoticed. A deadline that depends on it must be earlier by as much. */
export const JUMP_MS = 10;

type Situation = Pick<
  RaftState,
  "role" | "currentTerm" | "leader" | "configurations" | "snapshot" | "graceMs"
>;

export class Sleep {
  readonly #state: Readonly<RaftState>;
  readonly #clock: Pick<Clock, "wallTime">;
  readonly #sleepers: Sleeper[] = [];
  /** The state of the core when the sleep began. */
  #seen: Situation | undefined;
  /** The wall clock minus the monotonic clock at that time. */
  #offset = 0;
  #until = BUSY;
  #isWoken = false;

  constructor(state: Readonly<RaftState>, clock: Pick<Clock, "wallTime">) {
    this.#state = state;
    this.#clock = clock;
  }

  /** Whether the sleepers must be called now. */
  get isOver(): boolean {
    return this.#isWoken || this.#state.now >= this.#until;
  }

  add(...sleepers: readonly Sleeper[]): void {
    this.#sleepers.push(...sleepers);
  }

  /** Reports an event. It starts no turn, but the next one calls the sleepers. */
  wake(): void {
    this.#isWoken = true;
  }

  /** Call it in each turn, after the steps of the core and before the sleepers. */
  onSteps(): void {
    const state = this.#state;
    const seen = this.#seen;
    const offset = this.#clock.wallTime() - state.now;
    const isSame =
      Math.abs(offset - this.#offset) < JUMP_MS &&
      state.role === seen?.role &&
      state.currentTerm === seen.currentTerm &&
      state.leader === seen.leader &&
      state.configurations === seen.configurations &&
      state.snapshot === seen.snapshot &&
      state.graceMs === seen.graceMs;
    if (this.#isWoken || !isSame) this.#until = BUSY;
    this.#isWoken = false;
    if (this.isOver) this.#offset = offset;
    else if (state.options.invariants === "all")
      assert(state.now < this.#deadline, "an event wakes a duty that has work");
  }

  /** Call it at the end of each turn. */
  onTurnEnded(): void {
    const { role, currentTerm, leader, configurations, snapshot, graceMs, now } = this.#state;
    if (now < this.#until) return;
    this.#seen = { role, currentTerm, leader, configurations, snapshot, graceMs };
    this.#until = this.#deadline;
  }

  get #deadline(): number {
    let at = Infinity;
    for (const { idleUntil } of this.#sleepers) at = Math.min(at, idleUntil);
    return at;
  }
}
