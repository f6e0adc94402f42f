/** A sorted map in memory. A copy takes constant time, because it shares all parts that do not change later. */

import type { KeyRange } from "../interfaces/tables.ts";
import { SortedMap } from "../util/sorted-map.ts";
import { compareText } from "../codec/text.ts";

export type Layer<Value> = SortedMap<string, Value>;

export function newLayer<Value>(): Layer<Value> {
  return new SortedMap<string, Value>(undefined, compareText);
}

/** Iterates over a range. The layer must not change in the meantime. */
export function* entriesIn<Value>(
  layer: Layer<Value>,
  { start, end, reverse = false }: KeyRange,
): Generator<readonly [string, Value]> {
  const entries = reverse ? layer.entriesReversed(end, undefined, true) : layer.entries(start);
  for (const entry of entries) {
    const [key] = entry;
    if (reverse ? start !== undefined && key < start : end !== undefined && key >= end) return;
    yield entry;
  }
}
