/**
 * Shares the event loop between the code of the application and the renewals of leases. If ten handlers started together, or ten calls
 * resolved together, ten short pieces of blocking code would become one long block, and the process would lose its leases.
 *
 * So each piece gets a callback of its own. Once the pieces of a turn have taken noticeable time, the others wait until timers and sockets
 * were served.
 */

import type { Clock } from "../../raft/interfaces/clock.ts";

/** Time in milliseconds after which no further piece starts in the same turn. */
const SLICE_MS = 20;

/** Time in milliseconds for which results from memory follow each other without a turn. */
const PASSING_MS = 2;

/** Number of turns of a break. A result needs two to reach the socket, and an overdue renewal needs one. */
const BREAK_TURNS = 3;

/** Maximum time in milliseconds for which pieces wait for a renewal, because the cluster may be unavailable. */
const MAX_HOLD_MS = 1000;
const CHECK_AFTER_MS = 2;

/** A lease that is in use. */
interface Renewed {
  /** Returns whether the lease could be lost if the process blocked for a third of its TTL now. */
  isBehind(now: number): boolean;
}

const loops = new WeakMap<Clock, EventLoop>();

/** Returns the loop that all clients with this clock share. */
export function loopOf(clock: Clock): EventLoop {
  const loop = loops.get(clock) ?? new EventLoop(clock);
  loops.set(clock, loop);
  return loop;
}

class EventLoop {
  readonly leases: Set<Renewed> = new Set();
  readonly #clock: Clock;
  /** The pieces from `#next` on have not started. */
  #pieces: (() => void)[] = [];
  #next = 0;
  /** When the first piece of this turn has started. */
  #sliceStart: number | undefined;
  /** Total duration of the past slices that took too long. */
  #blockedMs = 0;
  #isOnBreak = false;
  /** Since when pieces wait for a renewal. */
  #heldSince: number | undefined;
  /** When the first result from memory of this turn was passed. */
  #passingSince: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Total time in milliseconds for which pieces have blocked the process. */
  get blockedMs(): number {
    const now = this.#clock.now();
    return this.#blockedMs + (this.#isSliceOver(now) ? now - (this.#sliceStart ?? now) : 0);
  }

  /** Resolves with `value` when the code that waits for it may run, in the order of the calls. Without leases, returns it at once. */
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
      if (!this.#isOnBreak) this.#clock.defer(this.#startNext);
    });
  }

  /** Node runs all promise callbacks between two deferred callbacks. So the previous piece has ended here. */
  readonly #startNext = (): void => {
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
    for (let at = 0; at < count; at += 1) clock.defer(this.#startNext);
  }
}
