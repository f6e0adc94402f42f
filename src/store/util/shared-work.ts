/** Limits the time for a computation that strangers can ask for as often as they like. */

import type { Clock } from "../../raft/interfaces/clock.ts";

/** Each millisecond of work is paid for with this many milliseconds, so the work takes a twentieth of the time. */
const PRICE = 20;

/** Maximum time in milliseconds for which a result is used again, and that can be saved up for later computations. */
const WINDOW_MS = 5000;

/**
 * Returns a function whose concurrent callers share one call of `compute`. Further callers get the last result if the calls have
 * used up their share of the time. Cheap or rare calls never do, so their results are current.
 */
export function sharedWork<Result>(
  clock: Pick<Clock, "now">,
  compute: () => Promise<Result>,
): () => Promise<Result> {
  let last: Promise<Result> | undefined;
  /** When all work so far is paid for. `Infinity` during a computation. */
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
