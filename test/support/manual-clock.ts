/**
 * A clock whose time advances only while a test waits for something. Timers and deferred callbacks run one at a time and in
 * order. All promise callbacks that one of them causes run before the next one.
 */

import { VirtualClock } from "../../src/store/testing/virtual-clock.ts";

export class ManualClock extends VirtualClock {
  /** The time of the wall clock when `now` is 0. By default, a day in the year 2030. */
  wallStart = 1_900_000_000_000;
  readonly #deferred: (() => void)[] = [];

  wallTime(): number {
    return this.wallStart + this.now();
  }

  defer(callback: () => void): void {
    this.#deferred.push(callback);
  }

  /** Advances the time by `ms`, and runs everything that is due until then. */
  async advance(ms: number): Promise<void> {
    const end = this.now() + ms;
    await this.#runTo(end);
    this.leapTo(end);
  }

  /** Like `advance`, but runs only the timers, and does not wait for what they cause. */
  advanceSync(ms: number): void {
    const end = this.now() + ms;
    while (this.fireBy(end));
    this.leapTo(end);
  }

  /** Like `idleMs`, but `undefined` without a timer. */
  get next(): number | undefined {
    return this.timers === 0 ? undefined : this.idleMs;
  }

  /** Advances the time until `condition` returns true. Throws after `limitMs` of virtual time. */
  async until(condition: () => boolean, limitMs = 60_000): Promise<void> {
    await this.#runTo(this.now() + limitMs, condition);
    if (!condition())
      throw new Error(`the condition did not become true within ${limitMs} ms of virtual time`);
  }

  /** Runs all deferred callbacks and those of promises, but no timer. */
  settle(): Promise<void>;
  /** Advances the time until the promise settles. Returns its result. */
  settle<T>(promise: Promise<T>, limitMs?: number): Promise<T>;
  async settle(promise?: Promise<unknown>, limitMs = 60_000): Promise<unknown> {
    if (promise === undefined) return this.#runTo(-Infinity);
    let settled = false;
    const mark = (): void => void (settled = true);
    promise.then(mark, mark);
    await this.until(() => settled, limitMs);
    return promise;
  }

  /** Runs deferred callbacks, and the timers that are due by `end`, until `done` returns true. */
  async #runTo(end: number, done: () => boolean = () => false): Promise<void> {
    await drain();
    while (!done()) {
      const deferred = this.#deferred.shift();
      if (deferred !== undefined) deferred();
      else if (!this.fireBy(end)) return;
      await drain();
    }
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
