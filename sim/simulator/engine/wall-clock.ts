/**
 * The simulated wall clock. It jumps every second by up to an hour, forward or back, as if an operator set the time again and
 * again. The clocks of the nodes (`clock.ts`) do not jump with it, so code that measures a duration with `Date.now` fails.
 */

import { Rng } from "../util/random.ts";

/** Some time in the year 2030. */
const BEGIN_MS = 1_900_000_000_000;
const MAX_JUMP_MS = 3_600_000;

/** The jump of each simulated second, because drawing it is slow. */
const OFFSETS_MS: number[] = [];

/** Earliest time that the wall clock can show. It can also jump up to two hours ahead of this. */
export const EARLIEST_MS: number = BEGIN_MS - MAX_JUMP_MS;

/** The wall clocks of a run in which they do not jump. */
export interface SteadyClocks {
  /** The clock of this node is wrong by hours from time to time, until `untilUs`. */
  readonly wrong?: { readonly slot: number; readonly untilUs: number };
  /** The error of each node's clock in milliseconds, which a script sets. With it, `Date.now` does not jump either. */
  readonly offsetsMs?: readonly number[];
}

/** Returns the time of a correct wall clock. A minute begins after ten seconds. */
export function correctMs(nowUs: number): number {
  return BEGIN_MS + 10_000 + Math.floor(nowUs / 1000);
}

/** Returns the time of the wall clock of a node, or of a client if there is no `slot`. */
export function steadyMs(
  { wrong, offsetsMs }: SteadyClocks,
  nowUs: number,
  slot: number | undefined,
): number {
  if (offsetsMs !== undefined) return correctMs(nowUs) + (offsetsMs[slot ?? -1] ?? 0);
  if (wrong === undefined || slot !== wrong.slot || nowUs >= wrong.untilUs) return correctMs(nowUs);
  const hours = new Rng(Math.floor(nowUs / 3_000_000), `wrong clock ${slot}`).pick([0, 8, 8, -8]);
  return correctMs(nowUs) + hours * 3_600_000;
}

/** Returns what `Date.now` returns at a simulated time. It depends on nothing else. */
export function wallClockMs(nowUs: number): number {
  const second = Math.floor(nowUs / 1_000_000);
  OFFSETS_MS[second] ??= new Rng(second, "wall clock").between(-MAX_JUMP_MS, MAX_JUMP_MS);
  return BEGIN_MS + Math.floor(nowUs / 1000) + OFFSETS_MS[second];
}
