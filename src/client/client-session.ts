/**
 * The client's side of a session (section 6.3 of the thesis). Assigns sequence numbers to commands and tracks which
 * commands are unfinished. The members can forget the results of all others.
 */

import type { LogIndex } from "../core/types.ts";
import { DEFAULT_RESULTS_PER_SESSION } from "../protocol/session-command.ts";

export class ClientSession {
  readonly id: LogIndex;
  /** The random key with which the session was opened. */
  readonly key: bigint;
  #next = 1;
  /** Lowest unfinished number. Equal to `#next` if all commands are finished. */
  #lowest = 1;
  /** Finished numbers above `#lowest`. There are few, because answers arrive roughly in order. */
  readonly #finished = new Set<number>();

  constructor(id: LogIndex, key: bigint) {
    this.id = id;
    this.key = key;
  }

  /** The lowest number of an unfinished command. If all commands are finished, this is the number of the next one. */
  get lowestOutstanding(): number {
    return this.#lowest;
  }

  /**
   * Returns the number for a new command. Returns `undefined` if it would be too far above the lowest outstanding
   * number: members keep only `DEFAULT_RESULTS_PER_SESSION` results.
   */
  start(): number | undefined {
    if (this.#next - this.#lowest >= DEFAULT_RESULTS_PER_SESSION) return undefined;
    const sequence = this.#next;
    this.#next += 1;
    return sequence;
  }

  /** Marks a command as finished, whether it succeeded or failed. */
  finish(sequence: number): void {
    if (sequence !== this.#lowest) {
      this.#finished.add(sequence);
      return;
    }
    do this.#lowest += 1;
    while (this.#finished.delete(this.#lowest));
  }
}
