/**
 * A map from consecutive numbers to values, starting at the lowest number that is still needed. The values are stored in a ring buffer,
 * where each number has a fixed slot.
 *
 * A `Map` would cost more memory, because numbers are added and removed all the time. It replaces its internal table
 * from time to time, and each old table references the next one. If one old table has moved to the old generation of
 * the heap, all later tables and their values are only freed by a full garbage collection. Until then, every minor
 * garbage collection copies them.
 */

const MIN_SLOTS = 16;

export class Ring<Value> {
  /** The value of number `n` is at position `n` modulo the length, which is a power of two. */
  #slots: (Value | undefined)[] = [];
  #lowest: number;
  #end: number;

  constructor(lowest: number) {
    this.#lowest = lowest;
    this.#end = lowest;
  }

  /** The lowest number that is not forgotten. */
  get lowest(): number {
    return this.#lowest;
  }

  /** One more than the highest number that was ever set. */
  get end(): number {
    return this.#end;
  }

  get(number: number): Value | undefined {
    if (number < this.#lowest || number >= this.#end) return undefined;
    return this.#slots[number % this.#slots.length];
  }

  /**
   * Sets or replaces the value of a number. The number must be at least `lowest`. Memory use grows with the distance between the number and
   * `lowest`.
   */
  set(number: number, value: Value): void {
    if (number - this.#lowest >= this.#slots.length) this.#grow(number - this.#lowest + 1);
    this.#slots[number % this.#slots.length] = value;
    this.#end = Math.max(this.#end, number + 1);
  }

  /** Removes a value. If its number is the lowest one, forgets all numbers below the next value. */
  delete(number: number): void {
    if (this.get(number) === undefined) return;
    this.#slots[number % this.#slots.length] = undefined;
    if (number !== this.#lowest) return;
    do this.#lowest += 1;
    while (this.#lowest < this.#end && this.get(this.#lowest) === undefined);
  }

  /**
   * Forgets all values below `lowest`, and calls `onForget` with each of them. The time depends on how many numbers the ring spans, not
   * on how far `lowest` increases.
   */
  forgetBelow(lowest: number, onForget?: (value: Value) => void): void {
    const end = Math.min(lowest, this.#end);
    for (let number = this.#lowest; number < end; number += 1) {
      const at = number % this.#slots.length;
      const value = this.#slots[at];
      if (value === undefined) continue;
      this.#slots[at] = undefined;
      onForget?.(value);
    }
    this.#lowest = Math.max(this.#lowest, lowest);
    this.#end = Math.max(this.#end, this.#lowest);
  }

  /** Iterates over the values in ascending order of their numbers. */
  *entries(): Generator<readonly [number, Value]> {
    for (let number = this.#lowest; number < this.#end; number += 1) {
      const value = this.get(number);
      if (value !== undefined) yield [number, value];
    }
  }

  #grow(span: number): void {
    let length = Math.max(MIN_SLOTS, this.#slots.length);
    while (length < span) length *= 2;
    const slots = Array<Value | undefined>(length).fill(undefined);
    for (const [number, value] of this.entries()) slots[number % length] = value;
    this.#slots = slots;
  }
}
