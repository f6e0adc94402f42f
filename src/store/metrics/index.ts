/** The metrics and the events that the store adds to those of Raft. */

import { Metric, Metrics as RaftMetrics, onEvent } from "../../raft/util/metrics.ts";
import type { JobEvent } from "../jobs/client/attempt.ts";
import { invalidRows } from "../modules/protocol/rows.ts";

export { queueMetrics, twoPhaseMetrics } from "./queues-and-two-phase.ts";
export { onEvent } from "../../raft/util/metrics.ts";
export type { MonitoringEvents } from "../../raft/util/diagnostics-channels.ts";
export type { CallCount } from "../protocol/events.ts";

declare module "../../raft/util/diagnostics-channels.ts" {
  interface MonitoringEvents {
    /** Workers report the start and the end of each attempt of a job. */
    readonly "quorate:job": JobEvent;
  }
}

/** `Metrics` of `quorate/raft`, which here also counts invalid rows and the events of two-phase commit. */
export const Metrics: typeof RaftMetrics = class extends RaftMetrics {
  readonly #invalid = new Metric(
    "counter",
    "quorate_invalid_row_reads_total",
    "Reads of invalid rows, which do not fit their schema.",
  );
  readonly #twoPhase = new Metric(
    "counter",
    "quorate_two_phase_events_total",
    "Changes that the recovery of two-phase commit in this process has ended or had to leave, and failed calls.",
  );
  readonly #earlierReads = invalidRows.reads;
  readonly #stops = [
    onEvent("quorate:two-phase", ({ name, type }) => this.#twoPhase.add({ name, type })),
  ];

  override text(): string {
    this.#invalid.set({}, invalidRows.reads - this.#earlierReads);
    return [super.text(), this.#invalid, this.#twoPhase].join("");
  }

  override stop(): void {
    super.stop();
    for (const stop of this.#stops) stop();
  }
};
export type Metrics = RaftMetrics;
