/**
 * The configurations that a search has visited: a set of placed operations with the resulting state (Lowe's cache). If
 * two paths lead to the same configuration, the search continues only from the first.
 *
 * A configuration is stored as the words of its bitset that distinguish it: all completed operations before `firstWord`
 * are placed, and none after `lastWord`. So its size depends on the concurrency, not on the length of the history. It
 * is found by a 53-bit hash, which is updated with each operation, and then compared in full. A hash collision costs
 * time, but never causes a wrong verdict.
 */

/** Returned by `add` if the configuration is already known. */
export const SEEN = -1;
/** The parent of configurations without placed operations. */
export const NO_CONFIGURATION = -1;

/** Offsets of the fields in a record. The words of the bitset follow. */
const NEXT_OF_SAME_HASH = 0;
const PARENT = 1;
const OPERATION = 2;
const STATE = 3;
const FIRST_WORD = 4;
const LAST_WORD = 5;
const WORDS = 6;

const LOW_21_BITS = 0x1fffff;

export interface ConfigurationsOptions {
  /**
   * Number of operations with an end. They are numbered from 0 in the order of their start, and those without an end
   * follow.
   */
  readonly completed: number;
  readonly unknown: number;
  /** Maps 32 bits to 32 bits. The default mixes well. */
  readonly hash?: (value: number) => number;
}

/** The set of placed operations, and all configurations that were added. */
export class Configurations {
  readonly #completed: number;
  readonly #hash: (value: number) => number;
  /** Bits of the placed operations. Those without an end start with a new word. */
  readonly #bits: Uint32Array;
  readonly #unknownWord: number;
  readonly #heads = new Map<number, number>();
  #records = new Int32Array(1024);
  #used = 0;
  #count = 0;
  #low = 0;
  #high = 0;

  constructor({ completed, unknown, hash = mix }: ConfigurationsOptions) {
    this.#completed = completed;
    this.#hash = hash;
    this.#unknownWord = Math.ceil(completed / 32);
    this.#bits = new Uint32Array(this.#unknownWord + Math.ceil(unknown / 32));
  }

  /** Number of stored configurations. */
  get count(): number {
    return this.#count;
  }

  has(operation: number): boolean {
    const bit = this.#bitOf(operation);
    return (((this.#bits[bit >>> 5] ?? 0) >>> (bit & 31)) & 1) === 1;
  }

  /** Places the operation, or removes it again. */
  toggle(operation: number): void {
    const bit = this.#bitOf(operation);
    const word = bit >>> 5;
    this.#bits[word] = (this.#bits[word] ?? 0) ^ (1 << (bit & 31));
    this.#low ^= this.#hash(2 * operation);
    this.#high ^= this.#hash(2 * operation + 1);
  }

  /**
   * Adds the current configuration, which `operation` has reached from the configuration `parent`. Returns its record,
   * or `SEEN` if it is already known. `firstOpen` is the first completed operation that is not placed, `lastPlaced` the
   * last one that is.
   */
  add(
    state: number,
    { firstOpen, lastPlaced }: { readonly firstOpen: number; readonly lastPlaced: number },
    { parent, operation }: { readonly parent: number; readonly operation: number },
  ): number {
    const firstWord = firstOpen >>> 5;
    const lastWord = Math.max(lastPlaced >> 5, firstWord - 1);
    const key = this.#keyOf(state);
    const head = this.#heads.get(key) ?? NO_CONFIGURATION;
    for (let at = head; at !== NO_CONFIGURATION; at = this.#field(at, NEXT_OF_SAME_HASH)) {
      if (this.#equals(at, state, firstWord, lastWord)) return SEEN;
    }

    const record = this.#used;
    this.#reserve(WORDS + lastWord - firstWord + 1 + this.#bits.length - this.#unknownWord);
    this.#records.set([head, parent, operation, state, firstWord, lastWord], record);
    let at = record + WORDS;
    for (let word = firstWord; word <= lastWord; word++) this.#records[at++] = this.#word(word);
    for (let word = this.#unknownWord; word < this.#bits.length; word++) {
      this.#records[at++] = this.#word(word);
    }
    this.#heads.set(key, record);
    this.#count++;
    return record;
  }

  /** Returns the operations that led to the configuration, in order. */
  pathTo(record: number): readonly number[] {
    const path: number[] = [];
    for (let at = record; at !== NO_CONFIGURATION; at = this.#field(at, PARENT)) {
      path.push(this.#field(at, OPERATION));
    }
    return path.toReversed();
  }

  #bitOf(operation: number): number {
    const unknown = operation - this.#completed;
    return unknown < 0 ? operation : 32 * this.#unknownWord + unknown;
  }

  #keyOf(state: number): number {
    const low = this.#low ^ this.#hash(~(2 * state));
    const high = this.#high ^ this.#hash(~(2 * state + 1));
    return (high & LOW_21_BITS) * 2 ** 32 + (low >>> 0);
  }

  #equals(record: number, state: number, firstWord: number, lastWord: number): boolean {
    if (
      this.#field(record, STATE) !== state ||
      this.#field(record, FIRST_WORD) !== firstWord ||
      this.#field(record, LAST_WORD) !== lastWord
    ) {
      return false;
    }
    let at = WORDS;
    for (let word = firstWord; word <= lastWord; word++) {
      if (this.#field(record, at++) !== this.#word(word)) return false;
    }
    for (let word = this.#unknownWord; word < this.#bits.length; word++) {
      if (this.#field(record, at++) !== this.#word(word)) return false;
    }
    return true;
  }

  #field(record: number, field: number): number {
    return this.#records[record + field] ?? 0;
  }

  /** A signed number, like those in the records. */
  #word(word: number): number {
    return (this.#bits[word] ?? 0) | 0;
  }

  #reserve(length: number): void {
    this.#used += length;
    if (this.#used <= this.#records.length) return;
    const larger = new Int32Array(2 * this.#used);
    larger.set(this.#records);
    this.#records = larger;
  }
}

/** A bijection of 32-bit numbers in which each input bit changes about half of the output bits. */
function mix(value: number): number {
  let mixed = Math.imul(value ^ (value >>> 16), 0x21f0aaad);
  mixed = Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97);
  return mixed ^ (mixed >>> 15);
}
