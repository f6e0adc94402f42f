/** Receives the operations of a load and reports their results through callbacks, without promises. */

import { randomBytes } from "node:crypto";
import type { Job } from "./job.ts";

export interface Outcome {
  /** The handler of a job has started. */
  started?(token: number): void;
  done(token: number): void;
  failed(token: number, error: unknown): void;
}

export interface Target {
  /** Opens or closes connections for a job. */
  prepare(job: Job): Promise<void>;
  put(token: number, key: string, value: string, outcome: Outcome): void;
  get(token: number, key: string, outcome: Outcome): void;
  /** Takes and releases the lock of a writer. */
  lock?(token: number, outcome: Outcome): void;
  /** Adds a job to a queue. It is done when its handler has run and the servers have stored its end. */
  enqueue?(token: number, outcome: Outcome): void;
}

/** Reports the end of a call. */
export function settle(call: Promise<unknown>, token: number, outcome: Outcome): void {
  call.then(
    () => outcome.done(token),
    (error: unknown) => outcome.failed(token, error),
  );
}

export const DEFAULT_KEYS = 10_000;

/** The exponent of YCSB's zipfian distribution. */
const ZIPF = 0.99;

/** The keys of a job. They are the same for every system. */
export class Keys {
  readonly #count: number;
  /** Created in advance, so that they do not take time from the load. More of them would add to the memory of an embedded member. */
  readonly #first: readonly string[];
  /** For a zipfian distribution: the sum of the weights up to each key. */
  readonly #sums: Float64Array | undefined;
  #next = 0;

  constructor({ keys = DEFAULT_KEYS, readShare }: Pick<Job, "keys" | "readShare">) {
    let sum = 0;
    if (readShare !== undefined)
      this.#sums = Float64Array.from({ length: keys }, (_, n) => (sum += (n + 1) ** -ZIPF));
    this.#count = keys;
    this.#first = Array.from({ length: Math.min(keys, DEFAULT_KEYS) }, (_, n) => keyOf(n));
  }

  next(): string {
    this.#next = this.#sums === undefined ? (this.#next + 1) % this.#count : drawFrom(this.#sums);
    return this.#first[this.#next] ?? keyOf(this.#next);
  }
}

/** Values repeat after this number of bytes. That is much more than the blocks that databases compress. */
const PERIOD_BYTES = 2 ** 20;

/** The values of a job: random text in Base64, in which a compressor finds no repetitions. */
export class Values {
  readonly #bytes: number;
  readonly #text: string;
  #at = 0;

  constructor({ valueBytes }: Pick<Job, "valueBytes">) {
    this.#bytes = valueBytes;
    this.#text = randomBytes(Math.ceil(0.75 * (PERIOD_BYTES + valueBytes))).toString("base64");
  }

  next(): string {
    this.#at = (this.#at + this.#bytes + 1) % PERIOD_BYTES;
    return this.#text.slice(this.#at, this.#at + this.#bytes);
  }
}

function drawFrom(sums: Float64Array): number {
  const drawn = Math.random() * (sums.at(-1) ?? 0);
  let low = 0;
  for (let high = sums.length - 1; low < high;) {
    const middle = (low + high) >>> 1;
    if ((sums[middle] ?? 0) > drawn) high = middle;
    else low = middle + 1;
  }
  return low;
}

function keyOf(n: number): string {
  return `key-${String(n).padStart(6, "0")}`;
}
