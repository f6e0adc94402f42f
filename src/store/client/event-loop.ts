/**
 * Shares the event loop between the code of the application and the renewals of leases. If ten handlers started together, or ten calls
 * resolved together, ten short pieces of blocking code would become one long block, and the process would lose its leases.
 *
 * So each piece of application code runs in its own callback. Once the pieces in one event loop turn have taken noticeable time, the
 * remaining pieces wait until timers and sockets have been served.
 */

import type { Clock } from "../../raft/interfaces/clock.ts";

/** Time in milliseconds after which no more application code is started in the same event loop turn. */
const SLICE_MS = 20;

/** Maximum time in milliseconds for which results from memory are returned without yielding to the event loop. */
const PASSING_MS = 2;

/**
 * Number of event loop turns for which application code pauses. A result needs two turns to reach the socket, and an overdue renewal needs
 * one.
 */
const BREAK_TURNS = 3;

/** Maximum time in milliseconds for which application code waits for a lease renewal. The cluster may be unavailable. */
const MAX_HOLD_MS = 1000;
const CHECK_AFTER_MS = 2;

/** Maximum number of deferred callbacks. A break wastes the pending ones, so deferring one per waiting piece would take quadratic time. */
const MAX_DEFERRED = 2048;

/** A lease that is in use. */
interface Renewed {
  /** Returns whether the lease could be lost if the process blocked for a third of its TTL now. */
  isBehind(now: number): boolean;
}

const loops = new WeakMap<Clock, EventLoop>();

/** Returns the loop that all clients with this clock share. */
export function loopOf(clock: Clock): EventLoop {
  return loops.getOrInsertComputed(clock, () => new EventLoop(clock));
}

class EventLoop {
  readonly leases: Set<Renewed> = new Set();
  readonly #clock: Clock;
  /** Queue of callbacks that resume application code. The callbacks from index `#next` on have not run yet. */
  #pieces: (() => void)[] = [];
  #next = 0;
  /** Number of deferred calls of `#startNext`. */
  #deferred = 0;
  /** The time at which the first piece of application code started in this event loop turn. */
  #sliceStart: number | undefined;
  /** Total duration of the past slices that took too long. */
  #blockedMs = 0;
  #isOnBreak = false;
  /** The time at which application code began to wait for a lease renewal. */
  #heldSince: number | undefined;
  /** The time at which the first result from memory was returned in this event loop turn. */
  #passingSince: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Total time in milliseconds for which application code has blocked the process. */
  get blockedMs(): number {
    const now = this.#clock.now();
    return this.#blockedMs + (this.#isSliceOver(now) ? now - (this.#sliceStart ?? now) : 0);
  }

  /**
   * Resolves with `value` when it is the caller's turn to run, in call order. Returns `value` directly if no lease is in use and no other
   * caller is waiting.
   */
  admit<Value>(value: Value): Value | Promise<Value> {
    return this.leases.size === 0 && this.#pieces.length === 0 ? value : this.#enqueue(value);
  }

  /** Like `admit`, for a result from memory. A loop of such calls would otherwise never let timers and sockets run. */
  pass<Value>(value: Value, now: number): Promise<Value> {
    if (this.#passingSince === undefined) {
      this.#passingSince = now;
      this.#clock.defer(() => (this.#passingSince = undefined));
    }
    return now < this.#passingSince + PASSING_MS ? Promise.resolve(value) : this.#enqueue(value);
  }

  #enqueue<Value>(value: Value): Promise<Value> {
    return new Promise((resolve) => {
      this.#pieces.push(() => resolve(value));
      if (!this.#isOnBreak) this.#deferMore();
    });
  }

  #deferMore(): void {
    const wanted = Math.min(MAX_DEFERRED, this.#pieces.length - this.#next);
    for (; this.#deferred < wanted; this.#deferred += 1) this.#clock.defer(this.#startNext);
  }

  /**
   * Starts the next piece of application code. The previous piece has ended, because Node runs all promise callbacks between two deferred
   * callbacks.
   */
  readonly #startNext = (): void => {
    this.#deferred -= 1;
    const piece = this.#pieces[this.#next];
    if (this.#isOnBreak || piece === undefined) return;
    const now = this.#clock.now();
    if (this.#isSliceOver(now)) return this.#takeBreak();
    if (this.#sliceStart === undefined) {
      // Once per slice is enough, because a slice is much shorter than the time that a lease has to spare.
      if (this.#mustHold(now)) return this.#takeBreak();
      this.#sliceStart = now;
      this.#clock.defer(this.#endSlice);
    }
    this.#next += 1;
    if (2 * this.#next >= this.#pieces.length) {
      this.#pieces = this.#pieces.slice(this.#next);
      this.#next = 0;
    }
    this.#deferMore();
    piece();
  };

  readonly #endSlice = (): void => {
    if (this.#isSliceOver(this.#clock.now())) this.#takeBreak();
    this.#blockedMs = this.blockedMs;
    this.#sliceStart = undefined;
  };

  #isSliceOver(now: number): boolean {
    return now - (this.#sliceStart ?? now) > SLICE_MS;
  }

  #mustHold(now: number): boolean {
    for (const lease of this.leases) {
      if (!lease.isBehind(now)) continue;
      this.#heldSince ??= now;
      return now < this.#heldSince + MAX_HOLD_MS;
    }
    this.#heldSince = undefined;
    return false;
  }

  #takeBreak(): void {
    if (this.#isOnBreak) return;
    this.#isOnBreak = true;
    // A renewal makes no progress while the process is blocked.
    if (this.#isSliceOver(this.#clock.now())) this.#heldSince = undefined;
    this.#resumeAfter(BREAK_TURNS);
  }

  #resumeAfter(turns: number): void {
    const clock = this.#clock;
    if (turns > 0) return clock.defer(() => this.#resumeAfter(turns - 1));
    const count = this.#pieces.length - this.#next;
    if (count > 0 && this.#mustHold(clock.now()))
      return void clock.setTimer(CHECK_AFTER_MS, () => this.#resumeAfter(0));
    this.#isOnBreak = false;
    this.#deferMore();
  }
}
