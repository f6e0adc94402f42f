/** Counts the reads of `replicate` for the metrics. They go straight to the member, so its server for clients does not see them. */

import { isRaftError } from "../../raft/errors.ts";
import type { Clock } from "../../raft/interfaces/clock.ts";
import { isRefused, TrafficMeter } from "../../raft/server/traffic-meter.ts";
import { readsChannel } from "../../raft/util/diagnostics-channels.ts";

export class ReadMeter {
  readonly #member: string;
  readonly #clock: Clock;
  readonly #traffic: TrafficMeter;
  readonly #errors: Record<string, number> = {};
  #isReportDue = false;

  constructor(member: string, clock: Clock) {
    this.#member = member;
    this.#clock = clock;
    this.#traffic = new TrafficMeter(clock);
  }

  /** Returns a promise that settles like `read`. */
  measure<Value>(read: Promise<Value>): Promise<Value> {
    if (!readsChannel.hasSubscribers) return read;
    this.#traffic.onRequest();
    return read.then(this.#onAnswer, this.#onFailure);
  }

  readonly #onAnswer = <Value>(value: Value): Value => {
    this.#traffic.onAnswer();
    this.#report();
    return value;
  };

  readonly #onFailure = (error: unknown): never => {
    this.#traffic.onEnd(error);
    // Callers abort reads in normal operation.
    if (isRaftError(error) && error.code !== "RAFT_ABORTED" && !isRefused(error))
      this.#errors[error.code] = (this.#errors[error.code] ?? 0) + 1;
    this.#report();
    throw error;
  };

  /** Publishes one event for all reads that end together. */
  #report(): void {
    if (this.#isReportDue) return;
    this.#isReportDue = true;
    this.#clock.soon(() => {
      this.#isReportDue = false;
      const { answered: reads, totalMs: readMs } = this.#traffic;
      readsChannel.publish({ member: this.#member, reads, readMs, errors: this.#errors });
    });
  }
}
