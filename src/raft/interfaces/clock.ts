/** Time and timers. All code in `src` uses a `Clock`, so that the simulator can replace it. */

/** A pending callback. */
export interface Timer {
  /** Cancels the timer. Has no effect if the callback has already run. */
  cancel(): void;
}

/** The source of time and timers for members and clients. Tests can replace it. */
export interface Clock {
  /**
   * Returns monotonic time in milliseconds since an arbitrary moment, possibly with a fraction. Unlike the wall clock, it never goes back.
   */
  now(): number;
  /**
   * Returns the wall-clock time in milliseconds since 1970, like `Date.now`. This time can be wrong, and can jump in both directions. Use
   * it only for comparisons with a date that a user has chosen, never to measure a duration.
   */
  wallTime(): number;
  /** Calls back once after about `delayMs`, which may exceed 2^31 - 1. A pending timer keeps the process alive. */
  setTimer(delayMs: number, callback: () => void): Timer;
  /** Calls back once, after the I/O events that are due now, like `setImmediate`. */
  defer(callback: () => void): void;
  /** Calls back once, right after the running code, like `queueMicrotask`. */
  soon(callback: () => void): void;
}

/** The methods of a `Clock`. */
export const clockMethods: readonly (keyof Clock)[] = [
  "now",
  "wallTime",
  "setTimer",
  "defer",
  "soon",
];

/** Maximum delay of Node's `setTimeout`. With a longer delay, the timer fires at once. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

class SystemClock implements Clock {
  now(): number {
    return performance.now();
  }

  wallTime(): number {
    return Date.now();
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    let handle: NodeJS.Timeout;
    const arm = (remainingMs: number): void => {
      const step = Math.min(remainingMs, MAX_TIMEOUT_MS);
      handle = setTimeout(() => (remainingMs > step ? arm(remainingMs - step) : callback()), step);
    };
    arm(Math.max(0, delayMs));
    return { cancel: () => clearTimeout(handle) };
  }

  defer(callback: () => void): void {
    setImmediate(callback);
  }

  soon(callback: () => void): void {
    // Faster than queueMicrotask, which also tracks each call.
    void NOW.then(callback);
  }
}

const NOW: Promise<void> = Promise.resolve();

/** The clock of this host. */
export const systemClock: Clock = new SystemClock();
