/** Limits for how long the state machine blocks the event loop. No heartbeat leaves or is answered in that time. */

import type { Clock } from "../interfaces/clock.ts";
import { isPromise } from "../util/promises.ts";

/** Calls of `apply` stay this small while they take less than `CHEAP_MS`, because larger ones would save little. */
const FEW_COMMANDS = 16;
const CHEAP_MS = 0.5;

export class TimeSlice {
  /** Maximum number of commands for the next call of `apply`. */
  commands: number = FEW_COMMANDS;
  readonly #clock: Clock;
  readonly #sliceMs: number;
  /** Duration of the last call with a single command, or of a shorter one since. Smaller calls cannot save this time. */
  #singleMs = 0;
  #endsAt = 0;

  constructor(clock: Clock, heartbeatIntervalMs: number) {
    this.#clock = clock;
    this.#sliceMs = heartbeatIntervalMs / 2;
  }

  begin(): void {
    this.#endsAt = this.#clock.now() + this.#sliceMs;
  }

  get isOver(): boolean {
    return this.#clock.now() >= this.#endsAt;
  }

  /**
   * Measures a call of `apply` with `count` commands, and chooses the size of the next one. A fixed small size would fail, because each call
   * can have a high cost, such as a transaction. The speed alone would fail, because slow commands can follow fast ones. It is enough only
   * for a state machine that limits its own work (`stopsEarly`).
   */
  measure<Results>(count: number, stopsEarly: boolean, apply: () => Results): Results {
    const startedAt = this.#clock.now();
    const results = apply();
    const tookMs = this.#clock.now() - startedAt;
    this.#singleMs = count === 1 ? tookMs : Math.min(this.#singleMs, tookMs);
    const factor = (this.#sliceMs + this.#singleMs) / tookMs;
    // A small count must change, too, or it would never show whether the time depends on it.
    const fitting = factor < 1 ? Math.floor(count * factor) : Math.ceil(count * factor);
    const isCheap = tookMs < CHEAP_MS && !isPromise(results);
    const trusted = stopsEarly ? Infinity : Math.max(FEW_COMMANDS, isCheap ? 0 : 2 * count);
    this.commands = Math.max(1, Math.min(fitting, trusted));
    return results;
  }
}
