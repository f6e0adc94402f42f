/** Spreads large answers over several turns of the event loop, because each client gets a copy of its own. */

import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { ChangesAnswer } from "../../protocol/changes.ts";

/** Minimum size in bytes at which an answer counts as large. */
const LARGE_BYTES: number = 16 * 1024;

/** Number of bytes of large answers to send before yielding to the event loop. */
const BYTES_PER_TURN: number = 4 * 1024 * 1024;

export class AnswerPace {
  readonly #clock: Clock;
  /** Total size of the large answers of this turn. */
  #bytes = 0;
  /** Resolves in the next turn. Only defined if there was a large answer in this one. */
  #next: Promise<void> | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when there may be room for another answer. `undefined` if there is room now. */
  get pause(): Promise<void> | undefined {
    return this.#bytes < BYTES_PER_TURN ? undefined : this.#next;
  }

  /** Counts an answer that is sent now, and returns it. */
  count(answer: ChangesAnswer): ChangesAnswer {
    const { length } = answer.encoded;
    if (length < LARGE_BYTES) return answer;
    this.#bytes += length;
    this.#next ??= new Promise((resolve) =>
      this.#clock.defer(() => {
        this.#bytes = 0;
        this.#next = undefined;
        resolve();
      }),
    );
    return answer;
  }
}
