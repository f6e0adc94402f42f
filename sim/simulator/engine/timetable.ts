/** Runs planned actions at their times. */

import { KIND, type Scheduler } from "./scheduler.ts";

/**
 * Calls `act` for each item at its time. Only the next item is in the scheduler's queue, because a short queue is
 * faster.
 */
export function onTime<Planned extends { readonly atMs: number }>(
  scheduler: Scheduler,
  planned: readonly Planned[],
  act: (planned: Planned) => void,
): void {
  const inOrder = planned.toSorted((a, b) => a.atMs - b.atMs);
  const waitFor = (at: number): void => {
    const next = inOrder[at];
    if (next === undefined) return;
    scheduler.after(next.atMs * 1000 - scheduler.nowUs, KIND.operation, undefined, () => {
      waitFor(at + 1);
      act(next);
    });
  };
  waitFor(0);
}
