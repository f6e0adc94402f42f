/** The clock of one process among several. A test can pause the process, as a blocked event loop does. */

import type { Clock, Timer } from "../../../src/raft/interfaces/clock.ts";

export class ProcessClock implements Clock {
  readonly #clock: Clock;
  readonly #timers = new Set<Timer>();
  /** Callbacks that wait for the end of a pause. */
  #late: { readonly timers: (() => void)[]; readonly events: (() => void)[] } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Number of pending timers. */
  get timers(): number {
    return this.#timers.size;
  }

  pause(): void {
    this.#late ??= { timers: [], events: [] };
  }

  /** First runs the timers that are overdue, then handles what has arrived. */
  resume(): void {
    const { timers = [], events = [] } = this.#late ?? {};
    this.#late = undefined;
    for (const callback of [...timers, ...events]) callback();
  }

  /** Calls back when the process can handle an event of the network. */
  onEvent(callback: () => void): void {
    if (this.#late === undefined) callback();
    else this.#late.events.push(callback);
  }

  now(): number {
    return this.#clock.now();
  }

  wallTime(): number {
    return this.#clock.wallTime();
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const fire = (): void => {
      if (!this.#timers.delete(timer)) return;
      callback();
    };
    const armed = this.#clock.setTimer(delayMs, () => {
      if (this.#late === undefined) fire();
      else this.#late.timers.push(fire);
    });
    const timer = {
      cancel: () => {
        armed.cancel();
        this.#timers.delete(timer);
      },
    };
    this.#timers.add(timer);
    return timer;
  }

  defer(callback: () => void): void {
    this.#clock.defer(() => this.onEvent(callback));
  }

  soon(callback: () => void): void {
    this.#clock.soon(callback);
  }
}
