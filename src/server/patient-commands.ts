/**
 * Delays commands that are not urgent until another one arrives, so that both are written to the log together. Each write costs every
 * member much more than another command in the same write.
 */

import type { Clock, Timer } from "../interfaces/clock.ts";

/** Maximum time in milliseconds that a command waits. */
const MAX_WAIT_MS = 20;

export class PatientCommands {
  readonly #clock: Clock;
  #waiting: (() => void)[] = [];
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls `submit` at the next `submitAll`, or after a short time. */
  add(submit: () => void): void {
    this.#waiting.push(submit);
    this.#timer ??= this.#clock.setTimer(MAX_WAIT_MS, () => this.submitAll());
  }

  /** Must be called with each command that does not wait. */
  submitAll(): void {
    if (this.#waiting.length === 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const submit of waiting) submit();
  }
}
