/** The metrics and the events that the store adds to those of Raft. */

import { Metric, onEvent, type Metrics } from "../../raft/util/metrics.ts";
import type { JobEvent } from "../client/jobs/attempt.ts";
import type { CallCount } from "../protocol/events.ts";
import { invalidRows } from "../protocol/rows.ts";

export { queueMetrics, twoPhaseMetrics } from "./queues-and-two-phase.ts";
export { Metrics, onEvent } from "../../raft/util/metrics.ts";
export type { MonitoringEvents } from "../../raft/util/diagnostics-channels.ts";
export type { CallCount } from "../protocol/events.ts";

declare module "../../raft/util/diagnostics-channels.ts" {
  interface MonitoringEvents {
    /** Workers report the start and the end of each attempt of a job. */
    readonly "quorate:job": JobEvent;
  }
}

const CALL_METRICS = [
  ["calls", "quorate_calls_total", "Calls of a command or a query that the member has run."],
  ["errors", "quorate_call_errors_total", "Calls that have run and failed."],
  ["conflicts", "quorate_call_conflicts_total", "Runs whose rows another write has changed."],
  ["ms", "quorate_call_seconds_total", "Time for which the code of the calls has run."],
] as const;

/** With `new Metrics(storeCounters)`, the metrics also count the calls of modules, invalid rows and the events of two-phase commit. */
export function storeCounters(): Pick<Metrics, "text" | "stop"> {
  const invalid = new Metric(
    "counter",
    "quorate_invalid_row_reads_total",
    "Reads of stored rows that do not fit their schema.",
  );
  const twoPhase = new Metric(
    "counter",
    "quorate_two_phase_events_total",
    "Changes that the recovery of two-phase commit in this process has ended or had to leave, and failed calls.",
  );
  const earlierReads = invalidRows.reads;
  const calls = new Map<string, readonly CallCount[]>();
  const stops = [
    onEvent("quorate:calls", ({ member, counts }) => calls.set(member, counts)),
    onEvent("quorate:two-phase", ({ name, type }) => twoPhase.add({ name, type })),
  ];
  return {
    text() {
      invalid.set({}, invalidRows.reads - earlierReads);
      return [...callMetrics(calls), invalid, twoPhase].join("");
    },
    stop: () => stops.forEach((stop) => stop()),
  };
}

function callMetrics(calls: ReadonlyMap<string, readonly CallCount[]>): readonly Metric[] {
  return CALL_METRICS.map(([field, title, help]) => {
    const metric = new Metric("counter", title, help);
    for (const [member, counts] of calls)
      for (const { kind, module, name, [field]: value } of counts)
        metric.set({ member, kind, module, name }, field === "ms" ? value / 1000 : value);
    return metric;
  });
}
