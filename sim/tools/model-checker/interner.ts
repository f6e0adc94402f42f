/**
 * Stores equal values only once and numbers them, so that comparing two values means comparing two numbers. Each value
 * also has a number under every other naming of the servers.
 */

import type { Naming } from "./fingerprint.ts";

export interface Interned<T> {
  readonly value: T;
  /** The number of the value under each naming. The first naming keeps all names. */
  readonly numbers: readonly number[];
}

export class Interner<T, I extends Interned<T> = Interned<T>> {
  readonly #numbers = new Map<string, number>();
  readonly #known = new Map<number, I>();
  readonly #namings: readonly Naming[];
  readonly #fingerprintOf: (value: T, naming: Naming) => string;
  readonly #make: (interned: Interned<T>) => I;

  constructor(
    namings: readonly Naming[],
    fingerprintOf: (value: T, naming: Naming) => string,
    make: (interned: Interned<T>) => I,
  ) {
    this.#namings = namings;
    this.#fingerprintOf = fingerprintOf;
    this.#make = make;
  }

  /** Number of different values. */
  get size(): number {
    return this.#known.size;
  }

  /** Returns the stored value that is equal to `value`. */
  get(value: T): I {
    const [first = new Map(), ...others] = this.#namings;
    const number = this.#numberOf(this.#fingerprintOf(value, first));
    const known = this.#known.get(number);
    if (known !== undefined) return known;
    const more = others.map((naming) => this.#numberOf(this.#fingerprintOf(value, naming)));
    const made = this.#make({ value, numbers: [number, ...more] });
    this.#known.set(number, made);
    return made;
  }

  #numberOf(fingerprint: string): number {
    const known = this.#numbers.get(fingerprint);
    if (known !== undefined) return known;
    const number = this.#numbers.size;
    this.#numbers.set(fingerprint, number);
    return number;
  }
}

/** Returns all ways to exchange the names of the servers. The first one keeps all names. */
export function namingsOf(ids: readonly string[]): readonly Naming[] {
  return permutationsOf(ids).map((names) => new Map(ids.map((id, at) => [id, names[at] ?? id])));
}

function permutationsOf<T>(all: readonly T[]): readonly (readonly T[])[] {
  if (all.length < 2) return [all];
  return all.flatMap((each, at) =>
    permutationsOf(all.toSpliced(at, 1)).map((others) => [each, ...others]),
  );
}
