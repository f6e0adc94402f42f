/**
 * Limits a queue by time. If more calls arrive than can be served, the surplus is refused before any work is spent on it.
 *
 * Simpler designs fail:
 *
 * - With a limit on the number of calls, the oldest call starts just before its caller gives up. All work is wasted, and each outcome is unknown.
 * - With a short time limit, a burst is refused although it would have finished in time.
 * - With a long time limit, the queue stays long. Each call is slow, also for a long time after the overload.
 *
 * So a call has two limits, as in Facebook's variant of CoDel (Maurer, "Fail at Scale", 2015). It may wait for most of its time, which is
 * its patience. But if the queue has been overloaded for longer than that, this is no burst, and the call only waits briefly.
 *
 * Senders take turns (`line.ts`), and the brief limit is only for those whose calls were refused lately. So an overload hits those who send most.
 */

import { rejection } from "../errors.ts";
import type { RaftError } from "../errors.ts";

/** Says how long a call may wait for its turn. */
export interface Patience {
  /** When the call began to wait, in milliseconds of the clock. */
  readonly since: number;
  /** `Infinity` if the call is never refused. */
  readonly patienceMs: number;
  /** The connection of the call, if several share the queue. The `Shedder` notes when it has last refused one of its calls. */
  readonly sender?: { refusedAt: number };
}

/** The part of its remaining time for which a call may wait in one process. It is above a half, and leaves time for the work itself. */
export const PATIENCE: number = 2 / 3;

/**
 * The error of a call that has waited too long. Clients do not retry it. All calls share one object, because creating an error costs
 * about as much as serving a small call.
 */
export const SHED: RaftError = rejection(
  "RAFT_OVERLOADED",
  "the cluster gets more calls than it can serve, and this one has waited too long for its turn: try again later",
);

/** Maximum wait in milliseconds during a lasting overload. */
const BRIEF_MS = 500;

/** An overload is over for the calls that arrive this many milliseconds after its last refusal. */
const CALM_MS = 100;

/** Minimum time in milliseconds between two searches of a queue. */
const SEARCH_MS = 20;

/** Maximum number of calls that one search refuses. Refusing a long queue at once would hold up heartbeats. */
const MAX_REFUSALS = 1024;

/** Decides which calls of one queue are refused. */
export class Shedder {
  /** When the first refused call of the last overload began to wait. */
  #overloadedSince = 0;
  #refusedAt = -Infinity;
  #searchedAt = -Infinity;

  /**
   * Calls `visit` unless it has just done so. `visit` must refuse each waiting call for which `isLate` returns true. Use this only when the
   * queue has made progress: a queue that stands still, for example without a leader, is not overloaded.
   */
  search(now: number, visit: (isLate: (call: Patience | undefined) => boolean) => void): void {
    if (now < this.#searchedAt + SEARCH_MS) return;
    this.#searchedAt = now;
    let left = MAX_REFUSALS;
    visit((call) => {
      if (call === undefined || left === 0 || now - call.since <= this.limitMs(call)) return false;
      this.onRefused(call, now);
      left -= 1;
      return true;
    });
  }

  /** Returns the time in milliseconds for which a call may wait. */
  limitMs({ since, patienceMs, sender }: Patience): number {
    if (sender !== undefined && since > sender.refusedAt + patienceMs) return patienceMs;
    const isLasting = this.#refusedAt - this.#overloadedSince >= patienceMs;
    return isLasting && !this.#isOverAt(since) ? Math.min(BRIEF_MS, patienceMs / 2) : patienceMs;
  }

  /** Notes a refusal. Call it for those that `search` has not caused. */
  onRefused({ since, sender }: Omit<Patience, "patienceMs">, now: number): void {
    if (sender !== undefined) sender.refusedAt = now;
    if (this.#isOverAt(since)) this.#overloadedSince = since;
    this.#refusedAt = now;
  }

  #isOverAt(time: number): boolean {
    return time > this.#refusedAt + CALM_MS;
  }
}
