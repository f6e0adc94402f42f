/**
 * The number of events that may still happen, for each kind. While worlds are explored, a budget is one number with a decimal digit for each
 * kind. Such numbers need little memory, and the budget after an event is a difference.
 */

/** Maximum number of events of each kind, for all servers together: 0 to 9. */
export interface Budget {
  /** Election timeouts. */
  readonly timeouts: number;
  /** Heartbeats of leaders, each with the check of CheckQuorum. */
  readonly heartbeats: number;
  readonly proposals: number;
  readonly crashes: number;
  /** Lost disks. */
  readonly wipes: number;
  /** Moves whose writes are not durable at once. */
  readonly slowWrites: number;
  readonly snapshots: number;
  readonly transfers: number;
  /** Cancellations of the membership change. */
  readonly cancels: number;
}

/** Returns the number for a budget, or for the cost of some events. */
export function amountOf(events: Partial<Budget>): number {
  const { timeouts = 0, heartbeats = 0, proposals = 0, crashes = 0, wipes = 0 } = events;
  const { slowWrites = 0, snapshots = 0, transfers = 0, cancels = 0 } = events;
  const digits = [timeouts, heartbeats, proposals, crashes, wipes, slowWrites, snapshots];
  return [...digits, transfers, cancels].reduce((sum, digit) => sum * 10 + digit, 0);
}

/** Whether `more` allows all events that `less` allows, so that the difference is a budget too. */
export function covers(more: number, less: number): boolean {
  if (more < less) return false;
  for (let [a, b] = [more, less]; b > 0; a = Math.trunc(a / 10), b = Math.trunc(b / 10))
    if (a % 10 < b % 10) return false;
  return true;
}
