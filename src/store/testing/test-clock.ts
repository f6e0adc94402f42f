/** The clocks of a test cluster. Each member and each client has one, and its time passes only when the cluster says so. */

import * as timers from "node:timers";
import { scheduler } from "node:timers/promises";
import type { Timer } from "../../raft/interfaces/clock.ts";
import { VirtualClock } from "./virtual-clock.ts";

// A test can replace the global functions, and also those of the module, by fake timers.
const { setTimeout, clearTimeout } = timers;

/**
 * Maximum delay in milliseconds of a timer that counts as a pause. Such timers delay a retry or collect a batch, so a call may be waiting
 * for them.
 */
const MAX_PAUSE_MS = 20;

/** Runs the deferred callbacks of all clocks, and fires their short timers (pauses) when there is nothing else to do. */
export class TestLoop {
  readonly clocks: Set<TestClock> = new Set();
  /** The time of all wall clocks in milliseconds since 1970. */
  wallTime = 0;
  /**
   * Whether short timers fire by themselves. Must be false while there is no leader, or calls would use up their time on futile retries.
   */
  endsPauses = false;
  /** Called when there is nothing else to do. It can defer callbacks. */
  onIdle: () => void = () => undefined;
  onPauseEnd: () => void = () => undefined;
  #deferred: (() => void)[] = [];
  #running: Promise<void> | undefined;

  defer(callback: () => void): void {
    this.#deferred.push(callback);
    void this.run();
  }

  /** Resolves when nothing is left to do until time passes or a client makes a call. */
  run(): Promise<void> {
    this.#running ??= this.#run();
    return this.#running;
  }

  async #run(): Promise<void> {
    try {
      do {
        // Like `setImmediate`, but fake timers leave it alone.
        await scheduler.yield();
        if (this.#deferred.length === 0) this.onIdle();
        if (this.#deferred.length === 0 && !this.#endPause()) return;
        for (const callback of this.#deferred.splice(0)) callback();
      } while (this.clocks.size > 0);
    } finally {
      this.#running = undefined;
    }
  }

  #endPause(): boolean {
    const hasEnded = this.endsPauses && [...this.clocks].some((clock) => clock.endPause());
    if (hasEnded) this.onPauseEnd();
    return hasEnded;
  }
}

export class TestClock extends VirtualClock {
  readonly #loop: TestLoop;
  #maxPauseMs: number;

  /** With `hasPauses`, short timers fire by themselves. This moves no other clock, so nothing expires because of it. */
  constructor(loop: TestLoop, hasPauses: boolean) {
    super();
    this.#loop = loop;
    this.#maxPauseMs = hasPauses ? MAX_PAUSE_MS : -Infinity;
    loop.clocks.add(this);
  }

  wallTime(): number {
    return this.#loop.wallTime;
  }

  override setTimer(delayMs: number, callback: () => void): Timer {
    if (delayMs <= this.#maxPauseMs) void this.#loop.run();
    // With fractions, a rounding error could leave a rest that never passes.
    return super.setTimer(Math.ceil(delayMs), callback);
  }

  defer(callback: () => void): void {
    if (this.#loop.clocks.has(this)) this.#loop.defer(callback);
  }

  /** Jumps ahead, and then fires the timers that are due. So a timer that repeats fires only once, as in a process that was paused. */
  pass(ms: number): void {
    this.#jumpTo(this.now() + ms);
  }

  /** Jumps to the end of a pending short timer (a pause) and fires it. Returns false if there is no such timer. */
  endPause(): boolean {
    const end = this.endOfDelayUpTo(this.#maxPauseMs);
    if (end !== undefined) this.#jumpTo(end);
    return end !== undefined;
  }

  /** Makes all timers fire by themselves from now on, as short timers do. */
  fastForward(): void {
    this.#maxPauseMs = Infinity;
  }

  /** Runs no further callbacks, as if the process had died. */
  stop(): void {
    this.#loop.clocks.delete(this);
  }

  #jumpTo(now: number): void {
    this.leapTo(now);
    while (this.fireBy(now));
  }
}

/** Resolves with false if the promise has not resolved within this number of real milliseconds. */
export function resolvesWithin(promise: Promise<void>, ms: number): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms, false);
    void promise.then(() => {
      clearTimeout(timer);
      resolve(true);
    });
  });
}
