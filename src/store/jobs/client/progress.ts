/** Sends the values of `job.progress`, which the protocol calls reports. One command carries the latest value of every job. */

import type { Clock, Timer } from "../../../raft/interfaces/clock.ts";
import type { JobReport } from "../protocol/jobs.ts";

/** Time in milliseconds for which reports are collected. */
const COLLECT_MS = 250;

export class ProgressReports {
  readonly #clock: Clock;
  readonly #send: (reports: readonly JobReport[]) => Promise<unknown>;
  /** The reports that were not sent yet, by claim. */
  readonly #unsent = new Map<number, string>();
  #timer: Timer | undefined;
  /** Number of commands in flight. */
  #sending = 0;

  constructor(clock: Clock, send: (reports: readonly JobReport[]) => Promise<unknown>) {
    this.#clock = clock;
    this.#send = send;
  }

  add(claim: number, report: string): void {
    this.#unsent.set(claim, report);
    this.#sendLater();
  }

  /** Sends all reports now. Must be called before the end of a job is sent, because the members ignore its reports afterwards. */
  flush(): void {
    if (this.#unsent.size === 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
    const reports = [...this.#unsent].map(([claim, report]) => ({ claim, report }));
    this.#unsent.clear();
    this.#sending += 1;
    const onSent = (): void => {
      this.#sending -= 1;
      this.#sendLater();
    };
    // Progress is not worth a second attempt.
    this.#send(reports).then(onSent, onSent);
  }

  #sendLater(): void {
    if (this.#unsent.size > 0 && this.#sending === 0)
      this.#timer ??= this.#clock.setTimer(COLLECT_MS, () => this.flush());
  }
}
