/** The result of a batch of seeds: totals, the states that were reached, and the verdict. */

import { plural } from "../util/plural.ts";
import { STATES } from "../engine/recorder.ts";
import type { State } from "../engine/recorder.ts";
import type { Profile } from "../schedule/schedule.ts";
import type { SeedResult } from "./seed-run.ts";

/** Number of seeds after which a batch must have reached all states that its profile can reach. */
const ENOUGH_SEEDS = 50;

/** States that a batch need not reach, by profile. */
const OPTIONAL_STATES: Readonly<Partial<Record<Profile, readonly State[]>>> = {
  calm: [
    "truncations",
    "snapshotsInstalled",
    "unsyncedBatchesLost",
    "restarts",
    "damagesNoticed",
    "duplicatesSuppressed",
    "unknownOutcomes",
  ],
  network: ["restarts", "damagesNoticed", "unsyncedBatchesLost"],
  crash: ["damagesNoticed"],
  snapshots: ["damagesNoticed"],
  members: ["damagesNoticed"],
  raft: ["duplicatesSuppressed"],
  clock: ["restarts", "damagesNoticed", "unsyncedBatchesLost", "snapshotsInstalled", "truncations"],
};

/** States that only a few profiles must reach. */
const PROFILES_OF_STATE: Readonly<Partial<Record<State, readonly Profile[]>>> = {
  membersChanged: ["members", "raft"],
  // One in 15 seeds of `members` reaches it, which is too few for a small batch.
  configurationsDropped: [],
  clustersRecovered: ["raft"],
};

/**
 * States that a cluster of one or two nodes need not reach. Its quorum needs all nodes, so none can miss committed
 * entries or do without its disk.
 */
const OPTIONAL_IN_SMALL_CLUSTERS: readonly State[] = [
  "truncations",
  "snapshotsInstalled",
  "damagesNoticed",
];

interface BatchOptions {
  readonly runs: number;
  readonly workers: number;
  readonly profile: Profile;
  /** Number of nodes in all runs. `undefined` if each seed chooses it. */
  readonly nodes?: number | undefined;
  /** Whether the runs belong to a guided search. They are too short to reach all states. */
  readonly guided?: boolean;
}

export interface BatchSummary {
  readonly seeds: number;
  readonly violations: number;
  readonly events: number;
  /** Number of calls by clients. */
  readonly operations: number;
  readonly simulatedMs: number;
  readonly realMs: number;
  /** Processor time of all threads. On a busy machine it is less than the real time multiplied by `workers`. */
  readonly cpuMs: number;
  /** Number of threads that ran the seeds. */
  readonly workers: number;
  readonly faults: Readonly<Record<string, number>>;
  readonly lost: Readonly<Record<string, number>>;
  readonly states: Readonly<Record<string, number>>;
  readonly unreached: readonly State[];
  readonly verdict: "ok" | "violation" | "unreached";
}

export class BatchReport {
  readonly #runs: number;
  readonly #workers: number;
  readonly #excused: readonly State[];
  readonly #beginMs = performance.now();
  readonly #beginCpu = process.cpuUsage();
  readonly #bad: SeedResult[] = [];
  readonly #faults = new Map<string, number>();
  readonly #lost = new Map<string, number>();
  readonly #states = new Map<string, number>(STATES.map((state) => [state, 0]));
  #seeds = 0;
  #events = 0;
  #operations = 0;
  #simulatedMs = 0;

  constructor({ runs, workers, profile, nodes = Infinity, guided = false }: BatchOptions) {
    this.#runs = runs;
    this.#workers = workers;
    this.#excused = [
      ...(guided || profile === "stopwatch" ? STATES : []),
      ...(OPTIONAL_STATES[profile] ?? []),
      ...STATES.filter((state) => PROFILES_OF_STATE[state]?.includes(profile) === false),
      ...(nodes < 3 ? OPTIONAL_IN_SMALL_CLUSTERS : []),
    ];
  }

  get isGood(): boolean {
    return this.summary().verdict === "ok";
  }

  /** Whether all seeds were run. */
  get isComplete(): boolean {
    return this.#seeds === this.#runs;
  }

  add(result: SeedResult): void {
    this.#seeds += 1;
    this.#events += result.events;
    this.#operations += result.counts.operations;
    this.#simulatedMs += result.simulatedMs;
    addTo(this.#faults, result.counts.faults);
    addTo(this.#lost, result.counts.lost);
    addTo(this.#states, result.counts.states);
    if (result.violation !== undefined) this.#bad.push(result);
  }

  /** The runs with a violation, sorted by seed, because the order in which they end is random. */
  get bad(): readonly SeedResult[] {
    return this.#bad.toSorted((a, b) => a.seed - b.seed);
  }

  progress(): string {
    const found = this.#bad.length === 0 ? "" : `, ${plural(this.#bad.length, "violation")}`;
    return `${this.#seeds} of ${this.#runs} seeds, ${Math.round(this.#simulatedMs / 1000)} s simulated${found} `;
  }

  summary(): BatchSummary {
    const unreached =
      this.#seeds < ENOUGH_SEEDS
        ? []
        : STATES.filter((state) => this.#states.get(state) === 0 && !this.#excused.includes(state));
    const violations = this.#bad.length;
    const cpu = process.cpuUsage(this.#beginCpu);
    return {
      seeds: this.#seeds,
      violations,
      events: this.#events,
      operations: this.#operations,
      simulatedMs: this.#simulatedMs,
      realMs: Math.round(performance.now() - this.#beginMs),
      cpuMs: Math.round((cpu.user + cpu.system) / 1000),
      workers: this.#workers,
      faults: Object.fromEntries(this.#faults),
      lost: Object.fromEntries(this.#lost),
      states: Object.fromEntries(this.#states),
      unreached,
      verdict: violations > 0 ? "violation" : unreached.length > 0 ? "unreached" : "ok",
    };
  }

  /** The summary as text. */
  text(): string {
    const summary = this.summary();
    const { seeds, events, operations, faults, states, lost, unreached, verdict } = summary;
    const simulatedS = summary.simulatedMs / 1000;
    const realS = Math.max(1, summary.realMs) / 1000;
    const cpuS = Math.max(1, summary.cpuMs) / 1000;
    const threads = this.#workers === 1 ? "one thread" : `${this.#workers} threads`;
    const caveat =
      this.#states.get("operationsOk") === 0
        ? ", but no client operation succeeded: use more --runs or --seconds"
        : "";
    return [
      ...this.bad.map(violationText),
      `seeds     ${seeds}${this.isComplete ? "" : ` of ${this.#runs}: stopped`}`,
      `time      ${Math.round(simulatedS)} s simulated in ${realS.toFixed(1)} s on ${threads}: ${Math.round(simulatedS / realS)} times real time`,
      `cpu       ${cpuS.toFixed(1)} s: ${Math.round(simulatedS / cpuS)} times processor time`,
      `events    ${events} (${Math.round(events / realS)} per second)`,
      `clients   ${operations} operations (${(operations / simulatedS).toFixed(1)} per simulated second)`,
      `faults    ${listText(faults)}`,
      `lost      messages: ${listText(lost)}`,
      `reached   ${listText(states)}`,
      verdict === "ok"
        ? `verdict   all properties held${caveat}`
        : verdict === "violation"
          ? `verdict   ${this.#bad.length} of ${seeds} seeds violated a property`
          : `verdict   not reached in any run: ${unreached.map(words).join(", ")}; this batch has tested too little`,
    ].join("\n");
  }
}

function violationText({ seed, violation, command, hash }: SeedResult): string {
  if (violation === undefined) return "";
  const { property, text, step, timeUs } = violation;
  return [
    `seed ${seed} violates ${property} at event ${step}, ${(timeUs / 1000).toFixed(3)} ms:`,
    `  ${text}`,
    `  replay: ${command}   (hash ${hash})`,
    "",
  ].join("\n");
}

function addTo(
  sums: Map<string, number>,
  counts: Readonly<Record<string, number | undefined>>,
): void {
  for (const [name, count] of Object.entries(counts)) {
    sums.set(name, (sums.get(name) ?? 0) + (count ?? 0));
  }
}

/** Converts a name such as `snapshotsTaken` to words. */
function words(name: string): string {
  return name.replaceAll(/[A-Z]/g, (capital) => ` ${capital.toLowerCase()}`);
}

function listText(counts: Readonly<Record<string, number>>): string {
  const texts = Object.entries(counts).map(([name, count]) => `${words(name)} ${count}`);
  return texts.length === 0 ? "none" : texts.join(", ");
}
