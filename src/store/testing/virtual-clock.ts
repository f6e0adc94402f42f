/** Time that passes only when a test says so. The clocks of `testCluster` and those of the project's own tests share it. */

import type { Clock, Timer } from "../../raft/interfaces/clock.ts";

/** Minimum of a positive delay. A shorter one could be rounded away, and code that waits for the rest of a time would never end. */
const MIN_DELAY_MS = 0.001;

interface Pending {
  readonly at: number;
  readonly delayMs: number;
  readonly callback: () => void;
}

/** Keeps the time and the timers. A subclass decides when they fire, and when deferred callbacks run. */
export abstract class VirtualClock implements Clock {
  readonly #timers = new Set<Pending>();
  #now = 0;

  abstract wallTime(): number;

  abstract defer(callback: () => void): void;

  now(): number {
    return this.#now;
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const at = this.#now + (delayMs > 0 ? Math.max(MIN_DELAY_MS, delayMs) : 0);
    const timer = { at, delayMs, callback };
    this.#timers.add(timer);
    return { cancel: () => void this.#timers.delete(timer) };
  }

  soon(callback: () => void): void {
    void Promise.resolve().then(callback);
  }

  /** Number of pending timers. */
  get timers(): number {
    return this.#timers.size;
  }

  /** Time in milliseconds until the next timer is due, or `Infinity`. */
  get idleMs(): number {
    return (this.#first()?.at ?? Infinity) - this.#now;
  }

  /** Simulates a paused process: advances the time by `ms` without running anything. Many timers may be due afterwards. */
  leap(ms: number): void {
    this.#now += ms;
  }

  /** Advances the time to the next timer and fires it. Returns false instead if no timer is due by the time `end`. */
  protected fireBy(end: number): boolean {
    const timer = this.#first();
    if (timer === undefined || timer.at > end) return false;
    this.#timers.delete(timer);
    this.leapTo(timer.at);
    timer.callback();
    return true;
  }

  /** Returns the time at which the oldest timer with at most this delay is due. */
  protected endOfDelayUpTo(maxMs: number): number | undefined {
    return [...this.#timers].find(({ delayMs }) => delayMs <= maxMs)?.at;
  }

  /** Like `leap`, but without a rounding error. The time never goes back. */
  protected leapTo(time: number): void {
    this.#now = Math.max(this.#now, time);
  }

  #first(): Pending | undefined {
    let first: Pending | undefined;
    for (const timer of this.#timers) if (timer.at < (first?.at ?? Infinity)) first = timer;
    return first;
  }
}
