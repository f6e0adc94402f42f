/** Makes metrics from the events of members and clients, in the text format of Prometheus, version 0.0.4. */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { getHeapStatistics } from "node:v8";
import { limitsReached } from "./bounds.ts";
import type { MonitoringEvents } from "./diagnostics-channels.ts";
import { version } from "./environment.ts";

type Listeners = {
  readonly [Name in keyof MonitoringEvents]?: (event: MonitoringEvents[Name]) => void;
};

/**
 * Subscribes to a channel like `subscribe` of `node:diagnostics_channel`, but knows the type of its events. Returns a function that
 * unsubscribes.
 */
export function onEvent<Name extends keyof MonitoringEvents>(
  name: Name,
  listener: (event: MonitoringEvents[Name]) => void,
): () => void {
  const onMessage = listener as (event: unknown) => void;
  subscribe(name, onMessage);
  return () => void unsubscribe(name, onMessage);
}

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
  readonly #tolerated = new Metric(
    "gauge",
    "quorate_tolerated_failures",
    "Number of further voters that may fail without stopping the cluster. Only a leader has it.",
  );
  readonly #voter = new Metric("gauge", "quorate_voter", "1 if the member runs, and is a voter.");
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
  readonly #available = new Metric(
    "gauge",
    "quorate_disk_available_bytes",
    "Space that new data may still take on the disk of the member. At 0, the cluster refuses new data.",
  );
  readonly #clockOffset = new Metric(
    "gauge",
    "quorate_clock_offset_seconds",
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
    "1 if a member of replicate cannot switch to the next version, or waits for a member that has run commands with 0.4.0.",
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
  /** The labels by member, so that frequent events share them. */
  readonly #labels = new Map<string, Labels>();
  /** The latest request totals of each member. They change often, so only `text()` converts them to metrics. */
  readonly #traffic = new Map<string, MonitoringEvents["quorate:requests"]>();
  readonly #reads = new Map<string, MonitoringEvents["quorate:reads"]>();
  readonly #calls = new Map<string, MonitoringEvents["quorate:calls"]>();
  /** The latest event of each definition, by its name and then by its member. */
  readonly #definitions = new Map<string, Map<string, MonitoringEvents["quorate:definition"]>>();
  readonly #listeners: Listeners = {
    "quorate:role": ({ member, role }) => {
      if (role === "candidate") this.#started.add({ member });
      if (role === "leader") this.#won.add({ member });
      this.#leader.set({ member }, Number(role === "leader"));
      this.#tolerated.set({ member }, undefined);
    },
    "quorate:stop": ({ member }) => this.#voter.set({ member }, 0),
    "quorate:turn": (event) => {
      const { member, durationMs, proposals, role, term, commitIndex, lastApplied } = event;
      const labels = this.#labelsOf(member);
      this.#voters.set(labels, event.voters);
      this.#voter.set(labels, Number(event.isVoter));
      this.#tolerated.set(labels, event.failureTolerance);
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
    "quorate:reads": (event) => this.#reads.set(event.member, event),
    "quorate:calls": (event) => this.#calls.set(event.member, event),
    "quorate:definition": (event) =>
      this.#definitions.getOrInsertComputed(event.name, () => new Map()).set(event.member, event),
    "quorate:refusal": ({ member }) => this.#refusals.add({ member }),
    "quorate:sync": ({ member, durationMs, bytes }) => {
      const labels = this.#labelsOf(member);
      this.#syncs.observe(labels, durationMs / 1000);
      this.#written.add(labels, bytes);
    },
    "quorate:disk": ({ member, usedBytes, freeBytes, availableBytes }) => {
      this.#available.set({ member }, Math.max(0, availableBytes));
      this.#used.set({ member }, usedBytes);
      this.#free.set({ member }, freeBytes);
    },
    "quorate:clock": ({ member, isAgreed, offsetMs }) => {
      this.#clockOffset.set({ member }, offsetMs / 1000);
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
  };

  /** Starts counting. */
  constructor() {
    for (const [name, listener] of this.#entries) subscribe(name, listener);
  }

  /** Returns all metrics in the text format of Prometheus. */
  text(): string {
    this.#convertTraffic();
    const help = "Times that a limit of a queue, batch or cache was reached in this thread.";
    const limits = new Metric("counter", "quorate_limits_reached_total", help);
    for (const [limit, count] of limitsReached) limits.set({ limit }, count);
    const definitions = [...this.#definitions.values()].flatMap((all) => [...all.values()]);
    return [
      ...processMetrics(),
      limits,
      this.#voters,
      this.#voter,
      this.#tolerated,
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
      this.#available,
      this.#clockOffset,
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
      ...callMetrics([...this.#calls.values(), ...definitions]),
      ...definitionMetrics(definitions),
    ].join("");
  }

  /** Stops counting. */
  stop(): void {
    for (const [name, listener] of this.#entries) unsubscribe(name, listener);
  }

  #convertTraffic(): void {
    for (const member of new Set([...this.#traffic.keys(), ...this.#reads.keys()])) {
      const [served, own] = [this.#traffic.get(member), this.#reads.get(member)];
      const { clients = 0, writes = 0, writeMs = 0, reads = 0, readMs = 0 } = served ?? {};
      this.#clients.set({ member }, clients);
      this.#requests.set({ member, type: "write" }, writes);
      this.#requests.set({ member, type: "read" }, reads + (own?.reads ?? 0));
      this.#requestTime.set({ member, type: "write" }, writeMs / 1000);
      this.#requestTime.set({ member, type: "read" }, (readMs + (own?.readMs ?? 0)) / 1000);
      for (const code of Object.keys({ ...served?.errors, ...own?.errors }))
        this.#errors.set({ member, code }, (served?.errors[code] ?? 0) + (own?.errors[code] ?? 0));
    }
  }

  #labelsOf(member: string): Labels {
    return this.#labels.getOrInsert(member, { member });
  }

  get #entries(): readonly (readonly [string, (event: unknown) => void])[] {
    return Object.entries(this.#listeners) as [string, (event: unknown) => void][];
  }
}

type Labels = Readonly<Record<string, string>>;

/** Upper bounds of the buckets of all histograms, in seconds. */
const BOUNDS = [0.0005, 0.002, 0.01, 0.05, 0.25, 1] as const;

/** A number for each combination of labels. @internal */
export class Metric {
  readonly #head: string;
  readonly #name: string;
  readonly #values = new Map<string, number>();

  /** By convention, the name of a counter ends with `_total`. */
  constructor(type: "counter" | "gauge", name: string, help: string) {
    this.#head = headOf(type, name, help);
    this.#name = name;
  }

  add(labels: Labels, amount = 1): void {
    const key = textOf(labels);
    this.#values.set(key, (this.#values.get(key) ?? 0) + amount);
  }

  /** `undefined` removes the value. */
  set(labels: Labels, value: number | undefined): void {
    if (value === undefined) this.#values.delete(textOf(labels));
    else this.#values.set(textOf(labels), value);
  }

  toString(): string {
    const lines = [...this.#values].map(([labels, value]) => `${this.#name}{${labels}} ${value}\n`);
    return this.#head + lines.join("");
  }
}

interface Observations {
  /** Number of values in each bucket. The last one has no upper bound. */
  readonly counts: number[];
  sum: number;
}

/** The distribution of durations for each combination of labels. @internal */
export class Histogram {
  readonly #head: string;
  readonly #name: string;
  readonly #observations = new Map<string, Observations>();

  constructor(name: string, help: string) {
    this.#head = headOf("histogram", name, help);
    this.#name = name;
  }

  observe(labels: Labels, seconds: number): void {
    const key = textOf(labels);
    let found = this.#observations.get(key);
    if (found === undefined) {
      found = { counts: Array.from({ length: BOUNDS.length + 1 }, () => 0), sum: 0 };
      this.#observations.set(key, found);
    }
    const bucket = BOUNDS.findIndex((bound) => seconds <= bound);
    const at = bucket === -1 ? BOUNDS.length : bucket;
    found.counts[at] = (found.counts[at] ?? 0) + 1;
    found.sum += seconds;
  }

  toString(): string {
    const parts = [...this.#observations].map(([labels, { counts, sum }]) => {
      let total = 0;
      const buckets = counts.map((count, at) => {
        total += count;
        return `${this.#name}_bucket{${labels},le="${BOUNDS[at] ?? "+Inf"}"} ${total}\n`;
      });
      const end = [
        `${this.#name}_sum{${labels}} ${sum}\n`,
        `${this.#name}_count{${labels}} ${total}\n`,
      ];
      return [...buckets, ...end].join("");
    });
    return this.#head + parts.join("");
  }
}

function headOf(type: string, name: string, help: string): string {
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
}

/** Cache of formatted labels, because formatting takes longer than updating a metric. */
const texts = new WeakMap<Labels, string>();

function textOf(labels: Labels): string {
  let text = texts.get(labels);
  if (text === undefined) {
    text = Object.entries(labels)
      .map(([name, value]) => `${name}="${escaped(value)}"`)
      .join();
    texts.set(labels, text);
  }
  return text;
}

function escaped(value: string): string {
  return value.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
}

const CALL_METRICS = [
  ["calls", "quorate_calls_total", "Calls of a command or a query that the member has run."],
  ["errors", "quorate_call_errors_total", "Calls that have run and failed."],
  ["refusals", "quorate_call_refusals_total", "Calls that a definition has refused."],
  ["conflicts", "quorate_call_conflicts_total", "Runs whose rows another write has changed."],
  ["ms", "quorate_call_seconds_total", "Time for which the code of the calls has run."],
] as const;

function callMetrics(events: readonly MonitoringEvents["quorate:calls"][]): readonly Metric[] {
  return CALL_METRICS.map(([field, title, help]) => {
    const metric = new Metric("counter", title, help);
    for (const { member, counts } of events)
      for (const { kind, module, name, [field]: value } of counts)
        if (value !== undefined)
          metric.add({ member, kind, module, name }, field === "ms" ? value / 1000 : value);
    return metric;
  });
}

/** Returns nothing without a definition, because the store has a metric for its backups, too. */
function definitionMetrics(events: readonly MonitoringEvents["quorate:definition"][]): Metric[] {
  if (events.length === 0) return [];
  const active = new Metric(
    "gauge",
    "quorate_active_version",
    "The active version of a definition.",
  );
  const size = new Metric("gauge", "quorate_state_bytes", "Size of the state as a snapshot.");
  const help = "Time of the last backup, in seconds since 1970. 0 if there was none.";
  const backup = new Metric("gauge", "quorate_backup_timestamp_seconds", help);
  for (const event of events.filter((each) => each.version > 0)) {
    const labels = { member: event.member, module: event.name };
    active.set(labels, event.version);
    size.set(labels, event.stateBytes);
    backup.set(labels, event.backupAt / 1000);
  }
  return [active, size, backup];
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
