/**
 * A closed loop: each writer sends its next operation after the response to the last one. An operation without a response fails after a
 * while, so that the loop always ends. For example, a worker that loses its lease may never hear that its job has finished.
 */

import type { Job, LoadResult } from "./job.ts";
import { Tally, type Moments } from "./tally.ts";
import { Keys, Values, type Outcome, type Target } from "./target.ts";

/** Maximum time to wait for a response, in seconds. A job whose worker has lost its lease runs again earlier. */
const TIMEOUT_S = 30;

export class ClosedLoop implements Outcome {
  readonly #target: Target;
  readonly #job: Job;
  readonly #tally: Tally;
  readonly #keys: Keys;
  readonly #values: Values;
  /** Start time of each writer's current operation. */
  readonly #sentAt: Float64Array;
  /** The value of `#seconds` at that moment, or `Infinity` if no operation is in flight. */
  readonly #sentIn: Float64Array;
  /** Token of each writer's current operation. It changes only after a failure, so that a late response does not count for the next one. */
  readonly #tokens: Float64Array;
  /** Seconds since the start, without those in which this process was paused: then, responses may be waiting to be read. */
  #seconds = 0;
  #left: number;
  #running: number;
  #finish: ((result: LoadResult) => void) | undefined;

  constructor(target: Target, job: Job, moments: Moments) {
    this.#target = target;
    this.#job = job;
    this.#tally = new Tally(job, moments);
    this.#keys = new Keys(job);
    this.#values = new Values(job);
    this.#sentAt = new Float64Array(job.concurrency);
    this.#sentIn = new Float64Array(job.concurrency).fill(Infinity);
    this.#tokens = Float64Array.from({ length: job.concurrency }, (_, writer) => writer);
    this.#left = job.operations ?? Infinity;
    this.#running = job.concurrency;
  }

  /** Call it only once. */
  run(): Promise<LoadResult> {
    return new Promise((resolve) => {
      this.#finish = resolve;
      this.#tally.start();
      const start = (): void => {
        for (let writer = 0; writer < this.#job.concurrency; writer += 1) this.#next(writer);
      };
      // Without a warm-up, all operations are measured.
      if (this.#job.warmUpMs === 0) setTimeout(start, 1);
      else start();
      this.#watch();
    });
  }

  started(token: number): void {
    const writer = this.#writerOf(token);
    if (writer !== undefined && this.#tally.isWarm) this.#tally.took(this.#sentAt[writer] ?? 0);
  }

  done(token: number): void {
    const writer = this.#writerOf(token);
    if (writer === undefined) return;
    // The latency of a job ends when its handler starts.
    if (this.#job.operation !== "enqueue") this.started(token);
    this.#tally.answered();
    this.#next(writer);
  }

  /** Continues in a later turn, because `put` itself may have called this. */
  failed(token: number, error: unknown): void {
    const writer = this.#writerOf(token);
    if (writer === undefined) return;
    this.#tally.failed(error);
    this.#tokens[writer] = token + this.#job.concurrency;
    this.#sentIn[writer] = Infinity;
    setTimeout(() => this.#next(writer), 1);
  }

  /** Returns `undefined` if the operation has failed before. */
  #writerOf(token: number): number | undefined {
    const writer = token % this.#job.concurrency;
    return this.#tokens[writer] === token ? writer : undefined;
  }

  /** Once a second, lets the operations fail that have no response for too long. */
  #watch(): void {
    setTimeout(() => {
      if (this.#running === 0) return;
      this.#seconds += 1;
      for (const [writer, token] of this.#tokens.entries())
        if (this.#seconds - (this.#sentIn[writer] ?? 0) > TIMEOUT_S)
          this.failed(token, new Error("it was not answered in time"));
      this.#watch();
    }, 1000);
  }

  #next(writer: number): void {
    if (this.#tally.isOver || this.#left === 0) return this.#rest(writer);
    this.#left -= 1;
    this.#sentAt[writer] = performance.now();
    this.#sentIn[writer] = this.#seconds;
    const token = this.#tokens[writer] ?? 0;
    const { operation, readShare = 0 } = this.#job;
    if (operation === "lock") return this.#target.lock?.(token, this);
    if (operation === "enqueue") return this.#target.enqueue?.(token, this);
    const key = this.#keys.next();
    const isRead = operation === "get" || (readShare > 0 && Math.random() < readShare);
    if (!isRead) this.#target.put(token, key, this.#values.next(), this);
    else this.#target.get(token, key, this);
  }

  #rest(writer: number): void {
    this.#sentIn[writer] = Infinity;
    this.#running -= 1;
    if (this.#running > 0) return;
    this.#tally.end();
    this.#finish?.(this.#tally.result);
  }
}
