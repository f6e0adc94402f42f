/** Describes a list by ranges of an old one, for the change `arrange` of a patch. */

import { isObject } from "../../raft/util/objects.ts";
import type { List } from "./contents.ts";

interface Values {
  /** Returns the position of an object in the old list, -1 if the object is new, or `undefined` if that is unknown. */
  positionOf(item: object): number | undefined;
  /** Encodes a value that is written out. It takes the place of the old item at `replaced`, which may lie beyond the end. */
  encode(value: unknown, replaced: number): unknown;
}

/** Number of old items that are searched before a table of all positions is made. */
const NEAR = 16;

export function runsOf(list: List, old: List, values: Values): (number | unknown[])[] {
  const runs: (number | unknown[])[] = [];
  let positions: Map<unknown, number> | undefined;
  const lengthAt = (at: number, from: number): number => {
    const most = from < 0 ? 0 : Math.min(list.length - at, old.length - from);
    let length = 0;
    while (length < most && Object.is(list.get(at + length), old.get(from + length))) length += 1;
    return length;
  };
  const find = (value: unknown, next: number): number => {
    const known = isObject(value) ? values.positionOf(value) : undefined;
    if (known !== undefined) return known;
    for (let from = next; from < Math.min(old.length, next + NEAR); from += 1)
      if (Object.is(value, old.get(from))) return from;
    if (positions === undefined) {
      positions = new Map();
      for (let from = old.length - 1; from >= 0; from -= 1) positions.set(old.get(from), from);
    }
    return positions.get(value) ?? -1;
  };
  // `next` is the position after the last range, and `replaced` also counts the values that were written out since.
  for (let [at, next, replaced] = [0, 0, 0]; at < list.length;) {
    const value = list.get(at);
    const from = [replaced, next].find((each) => lengthAt(at, each) > 0) ?? find(value, next);
    const length = lengthAt(at, from);
    // A range of one number is longer than that number.
    if (length > (typeof value === "number" ? 1 : 0)) {
      runs.push(from, length);
      at += length;
      next = replaced = from + length;
      continue;
    }
    if (!Array.isArray(runs.at(-1))) runs.push([]);
    (runs.at(-1) as unknown[]).push(values.encode(value, replaced));
    at += 1;
    replaced += 1;
  }
  return runs;
}
