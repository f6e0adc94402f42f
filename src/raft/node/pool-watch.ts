/**
 * Notices that the application keeps libuv's thread pool full, on which the scans and flushes of LevelDB depend. It counts how often a probe
 * is unfinished at a later look. The duration of a probe would also include the pauses of this thread.
 */

import { warningEvery } from "../util/logging.ts";
import type { Settings } from "./options.ts";

/** Minimum time in milliseconds between two looks: while probes are late, and otherwise. */
const LOOK_MS = 40;
const CALM_MS = 200;

/** The score from which the pool counts as full. An unfinished probe adds 2, and a finished one subtracts 1. */
const FULL_SCORE = 8;

const WARNING =
  "the thread pool of Node is full, for example with password hashes, compression or name look-ups of this process. " +
  "Ranges and flushes of the state wait for it, and so can commands: start the process with a higher UV_THREADPOOL_SIZE (default 4)";

export class PoolWatch {
  readonly #settings: Settings;
  readonly #warn: (text: string) => void;
  #isProbing = false;
  #lookAt = 0;
  #score = 0;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.#warn = warningEvery(60_000, settings);
  }

  /** Returns true if a look is due, and shows that the pool is full. */
  look(now: number): boolean {
    if (now < this.#lookAt) return false;
    this.#lookAt = now + LOOK_MS;
    this.#score = Math.max(0, Math.min(2 * FULL_SCORE, this.#score + (this.#isProbing ? 2 : -1)));
    const probe = this.#settings.stateMachine.durable?.probePool;
    if (probe !== undefined && !this.#isProbing) {
      this.#isProbing = true;
      probe(() => {
        this.#isProbing = false;
        if (this.#score === 0) this.#lookAt = now + CALM_MS;
      });
    }
    if (this.#score >= FULL_SCORE) this.#warn(WARNING);
    return this.#score >= FULL_SCORE;
  }
}
