/**
 * Heals a state that a check has found damaged, but that still works.
 *
 * To stop and start with an empty state would be simpler. But the member would then count on the votes and the states of the others, which
 * can be leaving or be damaged, too. So it hands over the leadership and repairs itself. It keeps voting, and keeps its state until another
 * one has arrived.
 */

import type { Progress } from "../core/progress.ts";
import type { Input } from "../core/ready.ts";
import type { RaftState } from "../core/state.ts";
import { successorOf } from "../core/transfer.ts";
import type { Logger } from "../interfaces/logger.ts";

/** The pause after an attempt, in election timeouts. It doubles each time, and resets if no damage is found within the longest pause. */
const FIRST_PAUSE = 2;
const MAX_PAUSE = 1200;

export class Damage {
  /** Whether the present state is known to be damaged. */
  isFound = false;
  readonly #logger: Logger;
  readonly #state: Readonly<RaftState>;
  #attempts = 0;
  #triedAt = -Infinity;

  constructor(logger: Logger, state: Readonly<RaftState>) {
    this.#logger = logger;
    this.#state = state;
  }

  /** Whether this damaged leader may be about to hand over. A new leader does not know yet who has a state. */
  get mayHandOver(): boolean {
    const { startedAt } = this.#state.leadership ?? {};
    if (!this.isFound || startedAt === undefined) return false;
    return this.#since(Math.max(startedAt, this.#triedAt)) < FIRST_PAUSE;
  }

  onFound(where: string): void {
    if (!this.isFound && this.#since(this.#triedAt) >= MAX_PAUSE) this.#attempts = 0;
    this.isFound = true;
    this.#logger.error(
      `its state is damaged in ${where}, but not its log. Keep the data folder: it replaces the state as soon as an intact member can send one`,
    );
  }

  /** Returns the next attempt, if one is due. */
  nextStep(isRepairing: boolean): Input | "repair" | undefined {
    if (!this.isFound) return undefined;
    const { leadership, leader, now } = this.#state;
    if (isRepairing) this.#triedAt = now;
    const pause = Math.min(MAX_PAUSE, FIRST_PAUSE * 2 ** (this.#attempts - 1));
    if (leader === undefined || this.#since(this.#triedAt) < pause) return undefined;
    const target = leadership && successorOf(this.#state, leadership, hasState)?.id;
    if (leadership && (target === undefined || leadership.transfer)) return undefined;
    this.#attempts += 1;
    this.#triedAt = now;
    return leadership === undefined ? "repair" : { type: "transfer", target };
  }

  #since(time: number): number {
    return (this.#state.now - time) / this.#state.options.electionTimeoutMs;
  }
}

/** A member that has lost its state stores entries as usual, and reports the loss only in its response to a heartbeat. */
function hasState({ mode, round }: Progress): boolean {
  return mode === "replicate" && round > 0;
}
