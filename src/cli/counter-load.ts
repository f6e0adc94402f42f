/** The load of `quorate demo`: writers that each increment a counter of their own. */

import { setTimeout as delay } from "node:timers/promises";
import { systemClock } from "../interfaces/clock.ts";
import { KvClient } from "../kv/client/client.ts";

const WRITERS = 64;

export class CounterLoad {
  /** Longest time between two acknowledged increments, in milliseconds. The caller can set it back to 0. */
  longestPauseMs = 0;
  /** Number of acknowledged increments of each counter. */
  readonly counters: Map<string, number> = new Map();
  readonly #timeoutMs: number;
  readonly #client: KvClient;
  readonly #writing: Promise<unknown>;
  #isStopping = false;
  #lastIndex = 0;
  #lastTimeMs = systemClock.now();

  /** Starts the writers. `timeoutMs` limits every increment and every check. */
  constructor(endpoints: readonly string[], timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    // The retries are short, so that the measured pause is that of the cluster.
    this.#client = KvClient.connect({ endpoints, timeoutMs, retryMaxMs: 50 });
    this.#writing = Promise.all(
      Array.from({ length: WRITERS }, (_, writer) => this.#write(`counter-${writer}`)),
    );
    // `stop` rejects with the error.
    this.#writing.catch(() => undefined);
  }

  /** Waits for the running increments. Rejects if one has failed. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    try {
      await this.#writing;
    } finally {
      await this.#client.close();
    }
  }

  /** Number of all acknowledged increments. */
  get acknowledged(): number {
    return [...this.counters.values()].reduce((sum, value) => sum + value, 0);
  }

  async increment(key: string): Promise<void> {
    const { index } = await this.#client.increment(key);
    const now = systemClock.now();
    this.counters.set(key, (this.counters.get(key) ?? 0) + 1);
    this.longestPauseMs = Math.max(this.longestPauseMs, now - this.#lastTimeMs);
    this.#lastTimeMs = now;
    this.#lastIndex = Math.max(this.#lastIndex, index);
  }

  /** Returns the counters of the member at `endpoint` once it has applied all acknowledged increments. */
  async countersAt(endpoint: string): Promise<ReadonlyMap<string, unknown>> {
    const index = this.#lastIndex;
    const signal = AbortSignal.timeout(this.#timeoutMs);
    const client = KvClient.connect([endpoint]);
    try {
      for (;;) {
        const found = await client.range({ limit: 1000 }, { consistency: "local", signal });
        if (found.index >= index)
          return new Map(found.entries.map(({ key, value }) => [key, value]));
        await delay(5);
      }
    } finally {
      await client.close();
    }
  }

  async #write(key: string): Promise<void> {
    while (!this.#isStopping) await this.increment(key);
  }
}
