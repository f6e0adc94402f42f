/** Spreads large pieces of work over several turns of the event loop. After a long turn, followers would take their leader for dead. */

import type { Clock } from "../interfaces/clock.ts";
import { BOUNDS, atLimit } from "./bounds.ts";

/** A piece counts as large from this part of a turn on: 16 KiB by default. */
const LARGE_PART = 1 / 256;

export class Pace {
  readonly #clock: Clock;
  readonly #bytesPerTurn: number;
  /** Total size of the large pieces of this turn. */
  #bytes = 0;
  /** Resolves in the next turn. Only defined if there was a large piece in this one. */
  #next: Promise<void> | undefined;

  constructor(clock: Clock, bytesPerTurn: number = BOUNDS.pacedBytes) {
    this.#clock = clock;
    this.#bytesPerTurn = bytesPerTurn;
  }

  /** Resolves when there may be room for another piece. `undefined` if there is room now. */
  get pause(): Promise<void> | undefined {
    return atLimit("pacedBytes", this.#bytes >= this.#bytesPerTurn) ? this.#next : undefined;
  }

  /** Counts a piece that is handled now. */
  count(bytes: number): void {
    if (bytes < LARGE_PART * this.#bytesPerTurn) return;
    this.#bytes += bytes;
    this.#next ??= new Promise((resolve) =>
      this.#clock.defer(() => {
        this.#bytes = 0;
        this.#next = undefined;
        resolve();
      }),
    );
  }
}
