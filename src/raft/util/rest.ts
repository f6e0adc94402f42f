/** Keeps background work to a share of the time: after each piece of work, it rests a multiple of the time that the piece took. */

export interface Rest {
  /** The rest is this many times as long as the work. So the work takes at most `1 / (1 + factor)` of the time. */
  readonly factor: number;
  /** Maximum rest in milliseconds. Work also seems long if the process was paused. Default: no maximum. */
  readonly maxMs?: number;
}

/** Returns the rest in milliseconds after work of `workMs`. */
export function restAfter(workMs: number, { factor, maxMs = Infinity }: Rest): number {
  return Math.min(factor * workMs, maxMs);
}
