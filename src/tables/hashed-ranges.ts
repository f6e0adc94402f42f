/**
 * A map of strings whose keys are only roughly in order. It consists of small hash maps, each for a range of keys. A hash map is
 * sorted when it is read. A write takes a third of the time that it takes in a sorted map.
 */

import type { KeyRange } from "../raft/interfaces/tables.ts";
import { sortedByKey } from "../raft/codec/text.ts";
import { atLimit } from "../raft/util/bounds.ts";

/** One hash map, which holds the keys from `first` up to the first key of the next part. */
interface Part<Value> {
  readonly first: string;
  readonly values: Map<string, Value>;
  /** Whether an iteration uses this part. If so, the part must be copied before it is changed. */
  isShared: boolean;
}

export class HashedRanges<Value> {
  /** The parts in ascending order of their keys. The first part begins with the empty string. */
  readonly #parts: Part<Value>[] = [newPart("")];
  readonly #maxKeys: number;
  #size = 0;

  /** Creates an empty map. A part is split when it has more than `maxKeys` keys. */
  constructor(maxKeys: number) {
    this.#maxKeys = maxKeys;
  }

  /** Number of keys. */
  get size(): number {
    return this.#size;
  }

  get(key: string): Value | undefined {
    return this.#parts[this.#positionOf(key)]?.values.get(key);
  }

  /** Sets the value of a key, and returns the former value. */
  set(key: string, value: Value): Value | undefined {
    const at = this.#positionOf(key);
    const part = this.#ownPart(at);
    if (part === undefined) return undefined;
    const { size } = part.values;
    const former = part.values.get(key);
    part.values.set(key, value);
    if (part.values.size === size) return former;
    this.#size += 1;
    if (atLimit("hashedKeys", size === this.#maxKeys)) this.#divide(at, part);
    return undefined;
  }

  /** Deletes a key, and returns its former value. */
  delete(key: string): Value | undefined {
    const values = this.#ownPart(this.#positionOf(key))?.values;
    const former = values?.get(key);
    if (values?.delete(key) === true) this.#size -= 1;
    return former;
  }

  /** Returns an empty map that is already divided for similar keys. */
  successor(): HashedRanges<Value> {
    const next = new HashedRanges<Value>(this.#maxKeys);
    for (const { first, values } of this.#parts)
      if (first !== "" && values.size > this.#maxKeys / 4) next.#parts.push(newPart(first));
    return next;
  }

  /** Iterates over the entries of a range in order, as they are now. Later changes do not affect the iteration. */
  range(range: KeyRange): Generator<readonly [string, Value]> {
    const { start = "", end } = range;
    const last = end === undefined ? this.#parts.length - 1 : this.#positionOf(end);
    const parts = this.#parts.slice(this.#positionOf(start), last + 1);
    for (const part of parts) part.isShared = true;
    return entriesIn(parts, range);
  }

  /** Iterates over all entries in any order. The map must not change in the meantime. */
  *[Symbol.iterator](): Generator<readonly [string, Value]> {
    for (const { values } of this.#parts) yield* values;
  }

  /** Returns a part that can be changed. It is a copy if an iteration uses the part. */
  #ownPart(at: number): Part<Value> | undefined {
    const part = this.#parts[at];
    if (part?.isShared !== true) return part;
    return (this.#parts[at] = newPart(part.first, part.values));
  }

  /** Returns the position of the last part that does not begin after `key`. */
  #positionOf(key: string): number {
    let low = 0;
    let high = this.#parts.length;
    while (high - low > 1) {
      const middle = (low + high) >>> 1;
      if (key < (this.#parts[middle]?.first ?? "")) high = middle;
      else low = middle;
    }
    return low;
  }

  #divide(at: number, { first, values }: Part<Value>): void {
    const lower = sortedByKey(values);
    const upper = lower.splice(lower.length / 2);
    const middle = upper[0]?.[0] ?? first;
    this.#parts.splice(at, 1, newPart(first, lower), newPart(middle, upper));
  }
}

function newPart<Value>(
  first: string,
  entries: Iterable<readonly [string, Value]> = [],
): Part<Value> {
  return { first, values: new Map(entries), isShared: false };
}

function* entriesIn<Value>(
  parts: readonly Part<Value>[],
  { start = "", end, reverse = false }: KeyRange,
): Generator<readonly [string, Value]> {
  for (const { values } of reverse ? parts.toReversed() : parts) {
    const keys = [...values.keys()].filter(
      (key) => key >= start && (end === undefined || key < end),
    );
    // The default order of texts is that of the keys.
    const sorted = keys.toSorted();
    for (const key of reverse ? sorted.toReversed() : sorted) yield [key, values.get(key) as Value];
  }
}
