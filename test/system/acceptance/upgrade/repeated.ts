/** Repeats a call until the end of a test. */

import { setTimeout as delay } from "node:timers/promises";

export class Repeated {
  /** Number of calls that have succeeded. */
  #calls = 0;
  readonly #ending = new AbortController();
  readonly #ended: Promise<void>;

  constructor(call: () => Promise<unknown>) {
    this.#ended = this.#repeat(call);
    // `step` and `end` report it.
    this.#ended.catch(() => undefined);
  }

  /** Resolves after so many more calls. Rejects with the first error. */
  async step(calls: number): Promise<void> {
    const enough = this.#calls + calls;
    const wait = async (): Promise<void> => {
      while (this.#calls < enough) await delay(10);
    };
    await Promise.race([wait(), this.#ended]);
  }

  async end(): Promise<void> {
    this.#ending.abort();
    await this.#ended;
  }

  async #repeat(call: () => Promise<unknown>): Promise<void> {
    const { signal } = this.#ending;
    while (!signal.aborted) {
      await call();
      this.#calls += 1;
    }
  }
}
