/** Integers on the command line. */

import { availableParallelism } from "node:os";

/** Maximum number of worker threads. */
export const MAX_WORKERS = 64;
/** Number of worker threads if `--workers` is not given. */
export const DEFAULT_WORKERS: number = workersFor(availableParallelism());

/** Returns the number of worker threads for a host with `processors` processors: one per processor, up to the maximum. */
export function workersFor(processors: number): number {
  return Math.min(MAX_WORKERS, processors);
}

/** Parses the value of the option `--name`. Throws if it is not an integer from `min` to `max` in decimal digits. */
export function parseInteger(name: string, text: string, min: number, max: number): number {
  const value = Number(text);
  if (/^\d+$/.test(text) && value >= min && value <= max) return value;
  const shown = text === "" ? "an empty text" : text;
  throw new RangeError(`--${name} must be a whole number from ${min} to ${max}, not ${shown}`);
}
