/** Measures the count and total latency of requests of one kind. It keeps no record per request, but sums unanswered requests over time. */

import { isRaftError } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import { isRefusal } from "../util/refusal.ts";

/** Returns whether a query has thrown a `Refusal`, which counts as an answer. */
export function isRefused(error: unknown): boolean {
  return isRaftError(error, "RAFT_QUERY_FAILED") && isRefusal(error.cause);
}

export class TrafficMeter {
  readonly #clock: Clock;
  #answered = 0;
  #totalMs = 0;
  #unanswered = 0;
  #since = 0;
  /** Whether `#addTime` has already read the clock in the current synchronous run. */
  #isCurrent = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get answered(): number {
    return this.#answered;
  }

  get totalMs(): number {
    this.#addTime();
    return this.#totalMs;
  }

  onRequest(count: number = 1): void {
    this.#addTime();
    this.#unanswered += count;
  }

  onAnswer(count: number = 1): void {
    this.onFailure(count);
    this.#answered += count;
  }

  /** Counts a read that has ended with this error. */
  onEnd(error: unknown): void {
    if (isRefused(error)) this.onAnswer();
    else this.onFailure();
  }

  onFailure(count: number = 1): void {
    this.#addTime();
    this.#unanswered -= count;
  }

  /** Reads the clock once for all requests of a frame, and once for all answers that are given together. */
  #addTime(): void {
    if (this.#isCurrent) return;
    this.#isCurrent = true;
    this.#clock.soon(() => (this.#isCurrent = false));
    const now = this.#clock.now();
    this.#totalMs += this.#unanswered * (now - this.#since);
    this.#since = now;
  }
}
