/** Counts the operations of a load during the warm-up, the measurement and the time after it. */

import { isRaftError } from "../../src/raft/errors.ts";
import { Histogram } from "./histogram.ts";
import type { Job, LoadResult } from "./job.ts";

export interface Moments {
  begin(): void;
  end(): void;
}

export class Tally {
  readonly #job: Job;
  readonly #moments: Moments;
  readonly #latency = new Histogram();
  #phase: "warm-up" | "measure" | "over" = "warm-up";
  #beganAt = 0;
  #endedAt = 0;
  #answered = 0;
  #failed = 0;
  #rejected = 0;
  #failure: string | undefined;

  constructor(job: Job, moments: Moments) {
    this.#job = job;
    this.#moments = moments;
  }

  /** Starts the warm-up. */
  start(): void {
    setTimeout(() => {
      this.#phase = "measure";
      this.#beganAt = performance.now();
      this.#moments.begin();
      setTimeout(() => this.end(), this.#job.measureMs);
    }, this.#job.warmUpMs);
  }

  get isMeasuring(): boolean {
    return this.#phase === "measure";
  }

  /** Latencies count from here on, also after the end: the longest call is the most likely to outlast the measured time. */
  get isWarm(): boolean {
    return this.#phase !== "warm-up" || this.#job.warmUpMs === 0;
  }

  get isOver(): boolean {
    return this.#phase === "over";
  }

  /** Ends the measurement. Further calls have no effect. */
  end(): void {
    if (this.#phase !== "measure") return;
    this.#phase = "over";
    this.#endedAt = performance.now();
    this.#moments.end();
  }

  /** Counts a response if the measurement is running. */
  answered(): void {
    if (this.#phase === "measure") this.#answered += 1;
  }

  /** Records the latency of an operation that began at `since`. */
  took(since: number): void {
    this.#latency.record((performance.now() - since) * 1000);
  }

  failed(error: unknown): void {
    this.#failed += 1;
    if (isRaftError(error) && error.outcome === "rejected") this.#rejected += 1;
    this.#failure ??= error instanceof Error ? error.message : String(error);
  }

  get result(): LoadResult {
    return {
      count: this.#answered,
      elapsedMs: this.#endedAt - this.#beganAt,
      latency: this.#latency.counts,
      failed: this.#failed,
      rejected: this.#rejected,
      failure: this.#failure,
    };
  }
}
