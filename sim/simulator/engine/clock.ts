/**
 * The clock of a simulated process. It never goes back, but it has an offset, drifts, can jump forward, and goes on
 * while the process is paused.
 *
 * A deferred callback runs a few microseconds later, never in the same microsecond. A callback of `soon` runs together
 * with the promises of the current event, as on a real host.
 *
 * Unlike the `VirtualClock` of tests, it has no time of its own: its timers are events of the scheduler, next to packets and writes.
 */

import type { Clock, Timer } from "../../../src/raft/interfaces/clock.ts";
import { MILLION, type Rng } from "../util/random.ts";
import { KIND, type Actor, type Scheduler, type SimEvent } from "./scheduler.ts";

/** The hardware clock of a node. The clocks of all its incarnations and services use it. */
export class Oscillator {
  /** `undefined` for a client. */
  readonly slot: number | undefined;
  readonly #scheduler: Scheduler;
  #listeners: readonly { readonly actor: Actor; readonly listener: () => void }[] = [];
  #driftPpm: number;
  #sinceUs = 0;
  #localUs: number;

  constructor(scheduler: Scheduler, offsetUs: number, driftPpm: number, slot?: number) {
    this.slot = slot;
    this.#scheduler = scheduler;
    this.#localUs = offsetUs;
    this.#driftPpm = driftPpm;
  }

  /** The time that the clock shows, in microseconds. */
  get localUs(): number {
    const elapsed = this.#scheduler.nowUs - this.#sinceUs;
    return this.#localUs + elapsed + Math.floor((elapsed * this.#driftPpm) / MILLION);
  }

  /** Returns the true time until the clock shows `localUs`, in microseconds. */
  untilUs(localUs: number): number {
    const remaining = localUs - this.localUs;
    return Math.max(0, Math.ceil((remaining * MILLION) / (MILLION + this.#driftPpm)));
  }

  /** Sets the speed of the clock: `ppm` parts per million too fast, or too slow if negative. */
  drift(ppm: number): void {
    this.#settle();
    this.#driftPpm = ppm;
    for (const { listener } of this.#listeners) listener();
  }

  /** Moves the clock forward. */
  jump(byUs: number): void {
    this.#settle();
    this.#localUs += byUs;
    for (const { listener } of this.#listeners) listener();
  }

  /** Calls `listener` after each jump and each change of the speed. Drops the listeners of dead actors, which hold their whole nodes. */
  onChange(actor: Actor, listener: () => void): void {
    this.#listeners = [
      ...this.#listeners.filter((each) => each.actor.isAlive),
      { actor, listener },
    ];
  }

  #settle(): void {
    this.#localUs = this.localUs;
    this.#sinceUs = this.#scheduler.nowUs;
  }
}

/** A timer that is set. */
interface Armed {
  readonly dueUs: number;
  readonly callback: () => void;
  event: SimEvent | undefined;
}

export class SimClock implements Clock {
  /** Duration of a turn of the event loop in microseconds. The process runs nothing else during this time. */
  turnCostUs = 0;
  readonly #scheduler: Scheduler;
  readonly #oscillator: Oscillator;
  readonly #actor: Actor;
  readonly #rng: Rng;
  readonly #armed = new Set<Armed>();
  /** The time of this clock in microseconds at which the last blocking code has ended. */
  #blockedUntilUs = -Infinity;

  constructor(scheduler: Scheduler, oscillator: Oscillator, actor: Actor, rng: Rng) {
    this.#scheduler = scheduler;
    this.#oscillator = oscillator;
    this.#actor = actor;
    this.#rng = rng;
    oscillator.onChange(actor, () => this.#rearm());
  }

  /** Number of timers that are set. */
  get timers(): number {
    return this.#armed.size;
  }

  now(): number {
    return this.#localUs / 1000;
  }

  /** Simulates code that blocks the event loop: the rest of this event sees a later time, and all other events wait until then. */
  block(durationMs: number): void {
    this.#blockedUntilUs = this.#localUs + Math.ceil(durationMs * 1000);
    const endUs = this.#scheduler.nowUs + this.#oscillator.untilUs(this.#blockedUntilUs);
    this.#actor.gateUs = Math.max(this.#actor.gateUs, endUs);
  }

  get #localUs(): number {
    return Math.max(this.#oscillator.localUs, this.#blockedUntilUs);
  }

  wallTime(): number {
    return this.#scheduler.wallMsOf(this.#oscillator.slot);
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const dueUs = this.#localUs + Math.ceil(Math.max(0, delayMs) * 1000);
    const armed: Armed = { dueUs, callback, event: undefined };
    this.#armed.add(armed);
    this.#arm(armed);
    return {
      cancel: () => {
        this.#armed.delete(armed);
        if (armed.event !== undefined) armed.event.run = undefined;
      },
    };
  }

  defer(callback: () => void): void {
    const delayUs = 1 + this.#rng.below(8);
    this.#scheduler.after(delayUs, KIND.turn, this.#actor, () => {
      if (this.turnCostUs > 0) this.#actor.gateUs = this.#scheduler.nowUs + this.turnCostUs;
      callback();
    });
  }

  soon(callback: () => void): void {
    this.#scheduler.soon(this.#actor, callback);
  }

  #rearm(): void {
    if (!this.#actor.isAlive) return;
    for (const armed of this.#armed) {
      if (armed.event !== undefined) armed.event.run = undefined;
      this.#arm(armed);
    }
  }

  #arm(armed: Armed): void {
    const delayUs = Math.max(1, this.#oscillator.untilUs(armed.dueUs));
    armed.event = this.#scheduler.after(delayUs, KIND.timer, this.#actor, () => {
      this.#armed.delete(armed);
      armed.callback();
    });
  }
}
