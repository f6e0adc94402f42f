/**
 * The ids of jobs for which the application has chosen none. Those of a client rise, so that members can find out without a search that a job
 * is new.
 */

import type { ClientSettings } from "../../../client/options.ts";
import { randomHex } from "../../../util/random.ts";

export class JobIds {
  readonly #settings: Pick<ClientSettings, "clock" | "random">;
  /** Distinguishes this client from others, and from those that have used a restored backup. */
  #client: string | undefined;
  /** The highest time so far, because the wall clock can go back. In milliseconds since 1970. */
  #time = 0;
  /** Number of further ids with this time. */
  #count = 0;

  constructor(settings: Pick<ClientSettings, "clock" | "random">) {
    this.#settings = settings;
  }

  /** Returns 12 hexadecimal digits of the time, 4 of a counter, and 16 random ones that all ids of this client have. */
  next(): string {
    const { clock, random } = this.#settings;
    const time = Math.floor(clock.wallTime());
    this.#count = time > this.#time ? 0 : this.#count + 1;
    this.#time = Math.max(time, this.#time);
    this.#client ??= randomHex(random) + randomHex(random);
    return hex(this.#time, 12) + hex(this.#count, 4) + this.#client;
  }
}

function hex(value: number, digits: number): string {
  return value.toString(16).padStart(digits, "0");
}
