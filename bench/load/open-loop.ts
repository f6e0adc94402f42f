/**
 * An open loop: operations are due at fixed times, like requests of independent users. Latency is counted from the moment when
 * an operation was due. So a stall affects all operations that it delays, not only those in flight, which avoids "coordinated
 * omission". Operations are sent once per millisecond.
 */

import type { Job, LoadResult } from "./job.ts";
import { Tally, type Moments } from "./tally.ts";
import { Keys, Values, type Outcome, type Target } from "./target.ts";

/** Maximum number of operations in flight, unless they have a time limit or the job is unbounded. Further ones wait, and their latency includes the wait. */
const MAX_OUTSTANDING = 4096;

/** Maximum time to wait for responses after the end. */
const TIMEOUT_MS = 20_000;

interface Intent {
  readonly at: number;
  readonly counts: boolean;
}

export class OpenLoop implements Outcome {
  readonly #target: Target;
  readonly #job: Job;
  readonly #gapMs: number;
  readonly #tally: Tally;
  readonly #keys: Keys;
  readonly #values: Values;
  readonly #intents: (Intent | undefined)[] = [];
  readonly #free: number[] = Array.from({ length: MAX_OUTSTANDING }, (_, token) => token);
  #tokens = MAX_OUTSTANDING;
  #offered = 0;
  #nextAt = 0;

  constructor(target: Target, job: Job, perSecond: number, moments: Moments) {
    this.#target = target;
    this.#job = job;
    this.#gapMs = 1000 / perSecond;
    this.#tally = new Tally(job, moments);
    this.#keys = new Keys(job);
    this.#values = new Values(job);
  }

  /** Call it only once. Operations that were never sent are not counted, but reported as an error. */
  async run(): Promise<LoadResult> {
    this.#tally.start();
    this.#nextAt = performance.now();
    while (!this.#tally.isOver) {
      this.#sendDue(performance.now());
      await tick();
    }
    const end = performance.now();
    while (this.#nextAt < end || this.#free.length < this.#tokens) {
      if (performance.now() > end + TIMEOUT_MS) {
        this.#tally.failed(new Error("it was not answered in time"));
        break;
      }
      this.#sendDue(end);
      await tick();
    }
    return { ...this.#tally.result, offered: this.#offered };
  }

  done(token: number): void {
    const intent = this.#intents[token];
    if (intent?.counts === true) this.#tally.took(intent.at);
    this.#tally.answered();
    this.#free.push(token);
  }

  failed(token: number, error: unknown): void {
    this.#tally.failed(error);
    this.#free.push(token);
  }

  #sendDue(now: number): void {
    while (this.#nextAt < now) {
      const token = this.#free.pop();
      if (token === undefined) return;
      if (this.#free.length === 0 && (this.#job.timeoutMs !== undefined || this.#job.isUnbounded))
        this.#free.push(this.#tokens++);
      if (this.#tally.isMeasuring) this.#offered += 1;
      this.#intents[token] = { at: this.#nextAt, counts: this.#tally.isWarm };
      this.#nextAt += this.#gapMs;
      const key = this.#keys.next();
      if (this.#job.operation === "put") this.#target.put(token, key, this.#values.next(), this);
      else this.#target.get(token, key, this);
    }
  }
}

function tick(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, 1));
}
