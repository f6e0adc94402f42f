/** Limits the time spent on a computation that untrusted callers can request as often as they like. */

import type { Clock } from "../../raft/interfaces/clock.ts";

/** Each millisecond of work uses up this many milliseconds of budget, so the work takes a twentieth of the time. */
const PRICE = 20;

/** Maximum time in milliseconds for which a result is reused. It is also the maximum budget that can be saved for later computations. */
const WINDOW_MS = 5000;

/**
 * Returns a function whose concurrent callers share one call of `compute`. While the time budget is used up, callers get the previous
 * result. Cheap or rare calls never use up the budget, so their results are current.
 */
export function sharedWork<Result>(
  clock: Pick<Clock, "now">,
  compute: () => Promise<Result>,
): () => Promise<Result> {
  let last: Promise<Result> | undefined;
  /** The time at which the budget allows the next computation. `Infinity` during a computation. */
  let paidAt = -Infinity;
  return () => {
    const begun = clock.now();
    if (last !== undefined && begun < paidAt) return last;
    const from = Math.max(paidAt, begun - WINDOW_MS);
    paidAt = Infinity;
    last = compute().finally(() => {
      const now = clock.now();
      paidAt = Math.min(from + PRICE * (now - begun), now + WINDOW_MS);
    });
    return last;
  };
}
