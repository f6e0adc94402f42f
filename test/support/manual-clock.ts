/**
 * A clock whose time advances only while a test waits for something. Timers and deferred callbacks run one at a time and in
 * order. All promise callbacks that one of them causes run before the next one.
 */

import type { Clock, Timer } from "../../src/raft/interfaces/clock.ts";

interface Scheduled {
  readonly at: number;
  readonly order: number;
  readonly callback: () => void;
}

export class ManualClock implements Clock {
  /** The time of the wall clock when `now` is 0. By default, a day in the year 2030. */
  wallStart = 1_900_000_000_000;
  #now = 0;
  #order = 0;
  #deferred: (() => void)[] = [];
  readonly #timers: Scheduled[] = [];

  now(): number {
    return this.#now;
  }

  wallTime(): number {
    return this.wallStart + this.#now;
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const timer = { at: this.#now + Math.max(0, delayMs), order: this.#order++, callback };
    let at = this.#timers.findIndex((other) => other.at > timer.at);
    if (at === -1) at = this.#timers.length;
    this.#timers.splice(at, 0, timer);
    return {
      cancel: () => {
        const place = this.#timers.indexOf(timer);
        if (place !== -1) this.#timers.splice(place, 1);
      },
    };
  }

  defer(callback: () => void): void {
    this.#deferred.push(callback);
  }

  soon(callback: () => void): void {
    queueMicrotask(callback);
  }

  /** Advances the time by `ms`, and runs everything that is due until then. */
  async advance(ms: number): Promise<void> {
    const end = this.#now + ms;
    await this.#runWhile(() => (this.#timers[0]?.at ?? Infinity) <= end);
    this.#now = end;
  }

  /** Like `advance`, but runs only the timers, and does not wait for what they cause. */
  advanceSync(ms: number): void {
    const end = this.#now + ms;
    while ((this.#timers[0]?.at ?? Infinity) <= end) this.#runNextTimer();
    this.#now = end;
  }

  /** Simulates a paused process: advances the time by `ms` without running anything. Many timers may be due afterwards. */
  leap(ms: number): void {
    this.#now += ms;
  }

  /** Time until the next timer is due, or `undefined` without a timer. */
  get next(): number | undefined {
    const [timer] = this.#timers;
    return timer && timer.at - this.#now;
  }

  /** Number of pending timers. */
  get timers(): number {
    return this.#timers.length;
  }

  /** Advances the time until `condition` returns true. Throws after `limitMs` of virtual time. */
  async until(condition: () => boolean, limitMs = 60_000): Promise<void> {
    const end = this.#now + limitMs;
    await this.#runWhile(() => (this.#timers[0]?.at ?? Infinity) <= end, condition);
    if (!condition())
      throw new Error(`the condition did not become true within ${limitMs} ms of virtual time`);
  }

  /** Runs all deferred callbacks and those of promises, but no timer. */
  settle(): Promise<void>;
  /** Advances the time until the promise settles. Returns its result. */
  settle<T>(promise: Promise<T>, limitMs?: number): Promise<T>;
  async settle(promise?: Promise<unknown>, limitMs = 60_000): Promise<unknown> {
    if (promise === undefined) return this.#runWhile(() => false);
    let settled = false;
    const mark = (): void => void (settled = true);
    promise.then(mark, mark);
    await this.until(() => settled, limitMs);
    return promise;
  }

  async #runWhile(timersWanted: () => boolean, done: () => boolean = () => false): Promise<void> {
    await drain();
    while (!done()) {
      const deferred = this.#deferred.shift();
      if (deferred !== undefined) {
        deferred();
      } else {
        if (this.#timers.length === 0 || !timersWanted()) return;
        this.#runNextTimer();
      }
      await drain();
    }
  }

  #runNextTimer(): void {
    const timer = this.#timers.shift();
    if (timer === undefined) return;
    this.#now = Math.max(this.#now, timer.at);
    timer.callback();
  }
}

/** A clock for tests with real sockets. Only its timers are manual: deferred callbacks run as on a real clock. */
export class ManualTimers extends ManualClock {
  override defer(callback: () => void): void {
    setImmediate(callback);
  }
}

/** Resolves when all pending promise callbacks have run. */
function drain(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
