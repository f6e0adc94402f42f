/** Metrics for Prometheus, and the types of the events from which they are made. */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { getHeapStatistics } from "node:v8";
import { version } from "../../raft/util/environment.ts";
import type { JobEvent } from "../client/jobs/attempt.ts";
import type { MonitoringEvents } from "../../raft/util/diagnostics-channels.ts";
import { invalidRows } from "../protocol/rows.ts";
import { Histogram, Metric, type Labels } from "./prometheus.ts";
import { limitsReached } from "../../raft/util/bounds.ts";

export { queueMetrics, twoPhaseMetrics } from "./queues-and-two-phase.ts";
export type { MonitoringEvents } from "../../raft/util/diagnostics-channels.ts";
export type { CallCount } from "../protocol/events.ts";

type Listeners = {
  readonly [Name in keyof MonitoringEvents]: (event: MonitoringEvents[Name]) => void;
};

/** The events of all channels. Workers report the start and the end of each attempt of a job. */
type AllEvents = MonitoringEvents & { readonly "quorate:job": JobEvent };

/**
 * Subscribes to a channel like `subscribe` of `node:diagnostics_channel`, but knows the type of its events. Returns a function that
 * unsubscribes.
 */
export function onEvent<Name extends keyof AllEvents>(
  name: Name,
  listener: (event: AllEvents[Name]) => void,
): () => void {
  const onMessage = listener as (event: unknown) => void;
  subscribe(name, onMessage);
  return () => void unsubscribe(name, onMessage);
}

const CALL_METRICS = [
  ["calls", "quorate_calls_total", "Calls of a command or a query that the member has run."],
  ["errors", "quorate_call_errors_total", "Calls that have run and failed."],
  ["conflicts", "quorate_call_conflicts_total", "Runs whose rows another write has changed."],
  ["ms", "quorate_call_seconds_total", "Time for which the code of the calls has run."],
] as const;

/** Counts what all members and clients in this process do, from its creation until `stop`. */
export class Metrics {
  /** The value of the header `content-type` for `text()`. */
  readonly contentType = "text/plain; version=0.0.4; charset=utf-8";
  readonly #started = new Metric(
    "counter",
    "quorate_elections_started_total",
    "Elections in which the member was a candidate.",
  );
  readonly #won = new Metric(
    "counter",
    "quorate_elections_won_total",
    "Elections after which the member was the leader.",
  );
  readonly #leader = new Metric("gauge", "quorate_leader", "1 if the member leads, otherwise 0.");
  readonly #term = new Metric("gauge", "quorate_term", "The current term of the member.");
  readonly #commit = new Metric(
    "gauge",
    "quorate_commit_index",
    "The last log entry that the member knows to be committed.",
  );
  readonly #applied = new Metric(
    "gauge",
    "quorate_applied_index",
    "The last log entry that the member has applied.",
  );
  readonly #proposals = new Metric(
    "counter",
    "quorate_proposals_total",
    "Commands that the member has added to the log as the leader.",
  );
  readonly #voters = new Metric(
    "gauge",
    "quorate_voters",
    "Voters in the configuration of the member.",
  );
  readonly #voter = new Metric("gauge", "quorate_voter", "1 if the member is a voter.");
  readonly #clients = new Metric("gauge", "quorate_clients", "Open connections of clients.");
  readonly #requests = new Metric(
    "counter",
    "quorate_requests_total",
    "Writes and reads of clients that the member has answered.",
  );
  readonly #requestTime = new Metric(
    "counter",
    "quorate_request_seconds_total",
    "Time for which the writes and reads of clients have waited on the member.",
  );
  readonly #errors = new Metric(
    "counter",
    "quorate_request_errors_total",
    "Requests of clients that have failed on the member, by error code.",
  );
  readonly #refusals = new Metric(
    "counter",
    "quorate_refused_connections_total",
    "Connections that were closed because their handshake has failed.",
  );
  readonly #turns = new Histogram(
    "quorate_turn_duration_seconds",
    "Time for which the event loop was busy with the inputs of the member.",
  );
  readonly #syncs = new Histogram(
    "quorate_sync_duration_seconds",
    "Time until a write to the log was on the disk.",
  );
  readonly #written = new Metric(
    "counter",
    "quorate_written_bytes_total",
    "Size of the writes to the log.",
  );
  readonly #used = new Metric(
    "gauge",
    "quorate_disk_used_bytes",
    "Size of all files in the data folder of the member.",
  );
  readonly #free = new Metric(
    "gauge",
    "quorate_disk_free_bytes",
    "Space that is left on the disk of the member.",
  );
  readonly #room = new Metric(
    "gauge",
    "quorate_disk_room_bytes",
    "Space that new data may still take on the disk of the member. At 0, the cluster refuses new data.",
  );
  readonly #clockError = new Metric(
    "gauge",
    "quorate_clock_error_seconds",
    "Time by which the clock of the member is ahead of the majority. 0 if they agree.",
  );
  readonly #clocksAgree = new Metric(
    "gauge",
    "quorate_clocks_agree",
    "1 if a majority of the members agrees on the time. At 0, schedules wait.",
  );
  readonly #snapshots = new Metric(
    "counter",
    "quorate_snapshots_total",
    "Snapshots that the member has taken, or has restored from another member.",
  );
  readonly #verified = new Metric(
    "gauge",
    "quorate_verification_timestamp_seconds",
    "Time at which the members have last compared their states, in seconds since 1970.",
  );
  readonly #statesEqual = new Metric(
    "gauge",
    "quorate_states_equal",
    "0 if the last comparison has found members with different states, otherwise 1.",
  );
  readonly #unchecked = new Metric(
    "gauge",
    "quorate_unchecked_members",
    "Members that were old, slow or absent in the last comparison.",
  );
  readonly #differs = new Metric(
    "gauge",
    "quorate_state_differs",
    "1 if the state of the member differs from that of the majority.",
  );
  readonly #quarantined = new Metric(
    "gauge",
    "quorate_quarantined",
    "1 if the member answers no clients, because it has differed twice.",
  );
  readonly #needsOperator = new Metric(
    "gauge",
    "quorate_needs_operator",
    "1 if a member of replicate answers no clients after an exception, cannot save its state, or cannot switch to the next version.",
  );
  readonly #certificateEnd = new Metric(
    "gauge",
    "quorate_certificate_expiry_timestamp_seconds",
    "Time at which the certificate of the member or of its authority expires, in seconds since 1970.",
  );
  readonly #retries = new Metric(
    "counter",
    "quorate_client_retries_total",
    "Times that clients in this process had to try again, by error code.",
  );
  readonly #disconnects = new Metric(
    "counter",
    "quorate_lost_connections_total",
    "Connections to other members that were lost.",
  );
  readonly #invalidRows = new Metric(
    "counter",
    "quorate_invalid_row_reads_total",
    "Reads of stored rows that do not fit their schema.",
  );
  readonly #earlierInvalidRows = invalidRows.reads;
  readonly #twoPhase = new Metric(
    "counter",
    "quorate_two_phase_events_total",
    "Changes that the recovery of two-phase commit in this process has ended or had to leave, and failed calls.",
  );
  /** The labels by member, so that frequent events share them. */
  readonly #labels = new Map<string, Labels>();
  /** The latest request totals of each member. They change often, so only `text()` converts them to metrics. */
  readonly #traffic = new Map<string, MonitoringEvents["quorate:requests"]>();
  readonly #calls = new Map<string, MonitoringEvents["quorate:calls"]["counts"]>();
  readonly #listeners: Listeners = {
    "quorate:role": ({ member, role }) => {
      if (role === "candidate") this.#started.add({ member });
      if (role === "leader") this.#won.add({ member });
      this.#leader.set({ member }, Number(role === "leader"));
    },
    "quorate:turn": (event) => {
      const { member, durationMs, proposals, role, term, commitIndex, lastApplied } = event;
      const labels = this.#labelsOf(member);
      this.#voters.set(labels, event.voters);
      this.#voter.set(labels, Number(event.isVoter));
      this.#needsOperator.set(labels, Number(event.needsOperator));
      // A rate shows no rise from a counter that did not exist before.
      this.#refusals.add(labels, 0);
      this.#turns.observe(labels, durationMs / 1000);
      this.#proposals.add(labels, proposals);
      this.#leader.set(labels, Number(role === "leader"));
      this.#term.set(labels, term);
      this.#commit.set(labels, commitIndex);
      this.#applied.set(labels, lastApplied);
    },
    "quorate:requests": (event) => this.#traffic.set(event.member, event),
    "quorate:calls": ({ member, counts }) => this.#calls.set(member, counts),
    "quorate:refusal": ({ member }) => this.#refusals.add({ member }),
    "quorate:sync": ({ member, durationMs, bytes }) => {
      const labels = this.#labelsOf(member);
      this.#syncs.observe(labels, durationMs / 1000);
      this.#written.add(labels, bytes);
    },
    "quorate:disk": ({ member, usedBytes, freeBytes, roomBytes }) => {
      this.#room.set({ member }, Math.max(0, roomBytes));
      this.#used.set({ member }, usedBytes);
      this.#free.set({ member }, freeBytes);
    },
    "quorate:clock": ({ member, isAgreed, errorMs }) => {
      this.#clockError.set({ member }, errorMs / 1000);
      this.#clocksAgree.set({ member }, Number(isAgreed));
    },
    "quorate:snapshot": ({ member, type }) => this.#snapshots.add({ member, type }),
    "quorate:verification": ({ member, outcome, time, differs, isQuarantined, unchecked }) => {
      this.#verified.set({ member }, time / 1000);
      this.#statesEqual.set({ member }, Number(outcome === "equal" || outcome === "incomplete"));
      this.#unchecked.set({ member }, unchecked);
      this.#differs.set({ member }, Number(differs));
      this.#quarantined.set({ member }, Number(isQuarantined));
    },
    "quorate:certificate": ({ member, endsAt }) =>
      this.#certificateEnd.set({ member }, endsAt / 1000),
    "quorate:retry": ({ code }) => this.#retries.add({ code }),
    "quorate:disconnect": ({ member, peer }) => this.#disconnects.add({ member, peer }),
    "quorate:two-phase": ({ name, type }) => this.#twoPhase.add({ name, type }),
  };

  /** Starts counting. */
  constructor() {
    for (const [name, listener] of this.#entries) subscribe(name, listener);
  }

  /** Returns all metrics in the text format of Prometheus. */
  text(): string {
    this.#invalidRows.set({}, invalidRows.reads - this.#earlierInvalidRows);
    for (const [member, { clients, errors, ...totals }] of this.#traffic) {
      this.#clients.set({ member }, clients);
      for (const type of ["write", "read"] as const) {
        this.#requests.set({ member, type }, totals[`${type}s`]);
        this.#requestTime.set({ member, type }, totals[`${type}Ms`] / 1000);
      }
      for (const [code, count] of Object.entries(errors)) this.#errors.set({ member, code }, count);
    }
    const help = "Times that a limit of a queue, batch or cache was reached in this thread.";
    const limits = new Metric("counter", "quorate_limits_reached_total", help);
    for (const [limit, count] of limitsReached) limits.set({ limit }, count);
    return [
      ...processMetrics(),
      ...this.#callMetrics(),
      limits,
      this.#voters,
      this.#voter,
      this.#clients,
      this.#requests,
      this.#requestTime,
      this.#errors,
      this.#refusals,
      this.#started,
      this.#won,
      this.#leader,
      this.#term,
      this.#commit,
      this.#applied,
      this.#proposals,
      this.#turns,
      this.#syncs,
      this.#written,
      this.#used,
      this.#free,
      this.#room,
      this.#clockError,
      this.#clocksAgree,
      this.#snapshots,
      this.#verified,
      this.#statesEqual,
      this.#unchecked,
      this.#differs,
      this.#quarantined,
      this.#needsOperator,
      this.#certificateEnd,
      this.#retries,
      this.#disconnects,
      this.#invalidRows,
      this.#twoPhase,
    ].join("");
  }

  /** Stops counting. */
  stop(): void {
    for (const [name, listener] of this.#entries) unsubscribe(name, listener);
  }

  #callMetrics(): readonly Metric[] {
    return CALL_METRICS.map(([field, title, help]) => {
      const metric = new Metric("counter", title, help);
      for (const [member, counts] of this.#calls)
        for (const { kind, module, name, [field]: value } of counts)
          metric.set({ member, kind, module, name }, field === "ms" ? value / 1000 : value);
      return metric;
    });
  }

  #labelsOf(member: string): Labels {
    const known = this.#labels.get(member) ?? { member };
    this.#labels.set(member, known);
    return known;
  }

  get #entries(): readonly (readonly [string, (event: unknown) => void])[] {
    return Object.entries(this.#listeners) as [string, (event: unknown) => void][];
  }
}

function processMetrics(): readonly Metric[] {
  const build = new Metric("gauge", "quorate_build_info", "The versions of quorate and of Node.");
  build.set({ version: version(), node: process.versions.node }, 1);
  const help = "Memory of the process, and the heap of the thread that counts, with its limit.";
  const memory = new Metric("gauge", "quorate_memory_bytes", help);
  const heap = getHeapStatistics();
  memory.set({ type: "resident" }, process.memoryUsage.rss());
  memory.set({ type: "heap" }, heap.used_heap_size);
  memory.set({ type: "heap-limit" }, heap.heap_size_limit);
  return [build, memory];
}
