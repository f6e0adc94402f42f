/**
 * Seeded random numbers. Each concern has a generator of its own, so that an additional draw in one place changes
 * nothing elsewhere. A shortened schedule therefore replays its remaining parts as before.
 *
 * Uses integer arithmetic only, so that results are the same on every JavaScript engine.
 */

/** Chances are given in parts per million. */
export const MILLION = 1_000_000;

/** A random number generator (sfc32). */
export class Rng {
  #a: number;
  #b: number;
  #c: number;
  #counter = 1;

  /** Generators with the same seed and different labels are independent. */
  constructor(seed: number, label: string) {
    this.#a = Math.floor(seed / 2 ** 32) >>> 0;
    this.#b = seed >>> 0;
    this.#c = hashText(label);
    for (let round = 0; round < 12; round += 1) this.next();
  }

  /** Returns an unsigned 32-bit integer. */
  next(): number {
    const result = (((this.#a + this.#b) | 0) + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = ((this.#c << 21) | (this.#c >>> 11)) + result;
    return result >>> 0;
  }

  /** Returns a number from 0 to below 1. */
  fraction(): number {
    return this.next() / 2 ** 32;
  }

  /** Returns an integer from 0 to below `count`. */
  below(count: number): number {
    return Math.floor((this.next() / 2 ** 32) * count);
  }

  /** Returns an integer from `min` to `max`, both included. */
  between(min: number, max: number): number {
    return min + this.below(max - min + 1);
  }

  /** Returns `true` with a chance of `ppm` parts per million. */
  chance(ppm: number): boolean {
    return ppm > 0 && this.below(MILLION) < ppm;
  }

  pick<Value>(values: readonly Value[]): Value {
    if (values.length === 0) throw new RangeError("cannot pick from an empty list");
    return values[this.below(values.length)] as Value;
  }

  /** Returns the values in random order. */
  shuffled<Value>(values: readonly Value[]): Value[] {
    const left = [...values];
    const result: Value[] = [];
    while (left.length > 0) result.push(...left.splice(this.below(left.length), 1));
    return result;
  }
}

/** Returns the 32-bit FNV-1a hash of a text. */
function hashText(text: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < text.length; at += 1) {
    hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
  }
  return hash >>> 0;
}
