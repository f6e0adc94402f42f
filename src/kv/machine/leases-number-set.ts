/** Sets of whole numbers that are mostly consecutive. The memory depends on the number of gaps. */

/** The first number of a range, the number after its last one, the first number of the next range, and so on. */
export type NumberSet = readonly number[];

export function hasNumber(set: NumberSet, number: number): boolean {
  // The position of the first higher bound is the number of bounds before it. It is -1 after the last range.
  return set.findIndex((bound) => bound > number) % 2 === 1;
}

/** Returns the set with the numbers from `start` to before `end`. */
export function withNumbers(set: NumberSet, start: number, end: number): NumberSet {
  // Usually, the last range becomes longer.
  if (start === set.at(-1) && end > start) return [...set.slice(0, -1), end];
  const before = set.filter((bound) => bound < start);
  const after = set.filter((bound) => bound > end);
  // An odd number of bounds means that a range continues, and the new range becomes a part of it.
  if (before.length % 2 === 0) before.push(start);
  if (after.length % 2 === 0) after.unshift(end);
  return [...before, ...after];
}

/** Returns the set without its lowest gap. */
export function withoutLowestGap(set: NumberSet): NumberSet {
  return set.filter((_, at) => at !== 1 && at !== 2);
}
