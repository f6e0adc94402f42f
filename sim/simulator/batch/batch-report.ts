/** The result of a batch of seeds: totals, the states that were reached, and the verdict. */

import { plural } from "../util/plural.ts";
import {
  GUARANTEES,
  STATES,
  STATES_OF_RUNS,
  STATES_OF_UPKEEP,
  type State,
} from "../engine/recorder.ts";
import type { Profile } from "../schedule/schedule.ts";
import type { SeedResult } from "./seed-run.ts";
import { COUNTED_LIMITS, DEFINITION_LIMITS } from "../schedule/limits.ts";

/** Number of seeds after which a batch must have reached all states that its profile can reach. */
const ENOUGH_SEEDS = 50;
/**
 * Number of usual seeds of a profile after which a batch must have reached its limits. The profile `mistakes` has those of a definition.
 * The profile `default` has all others, and the states of upkeep.
 */
const ENOUGH_FOR_LIMITS = 300;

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
  platform: ["duplicatesSuppressed", "damagesNoticed"],
  releases: ["damagesNoticed"],
  definitions: ["duplicatesSuppressed", "damagesNoticed"],
  mistakes: ["duplicatesSuppressed", "damagesNoticed"],
  raft: ["duplicatesSuppressed"],
  clock: ["restarts", "damagesNoticed", "unsyncedBatchesLost", "snapshotsInstalled", "truncations"],
};

/** States that only a few profiles must reach. */
const PROFILES_OF_STATE: Readonly<Partial<Record<State, readonly Profile[]>>> = {
  membersChanged: ["members", "raft", "platform"],
  // One in 15 seeds of `members` reaches it, which is too few for a small batch.
  configurationsDropped: [],
  clustersRecovered: ["raft"],
  ...Object.fromEntries(STATES_OF_RUNS.map((state) => [state, ["definitions"]])),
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

/** The groups of faults in the summary. A fault belongs to the first group that matches its type. */
const FAULT_GROUPS: Readonly<Record<string, RegExp>> = {
  "crashes and pauses": /^(?:crash|stop|pause|slow)/,
  "disk faults": /disk|-fail|quota|bit-rot|damage|lose-batch/,
  "clock faults": /^clock/,
  "actions of an operator": /member|change|^move|short-list|new-cluster|recover|restore|transfer/,
  "actions of a platform": /^(?:bootstrap|launch|close|kill|second|deploy)/,
  "bursts of writes": /^propose/,
  "network faults": /./,
};

/** Plain words for the states whose names mean little to a newcomer. */
const STATE_WORDS: Readonly<Record<string, string>> = {
  truncations: "overwritten entries",
  snapshotsInstalled: "snapshots sent",
  duplicatesSuppressed: "repeated commands",
  unsyncedBatchesLost: "writes lost before their sync",
  damagesNoticed: "damaged disks",
  operationsOk: "successful calls",
  segmentsMade: "new log files",
  segmentsGivenUp: "deleted log files",
  membersChanged: "membership changes",
  configurationsDropped: "a snapshot that replaces a membership change",
  slowHolders: "slow holders of read leases",
  commandsBeforeCaptures: "commands between a flush and a capture",
  damagedRecordsRead: "damaged records of a state",
  damagedCopies: "damaged records on several members",
  watchesAfterStopAndCrash: "watches after a stop and a crash",
  clustersRecovered: "a recovery after the loss of a majority",
} satisfies Partial<Record<State, string>>;

const WIDTH = 100;
const INDENT = 10;

interface BatchOptions {
  readonly runs: number;
  /** Maximum real time in seconds. */
  readonly time?: number | undefined;
  readonly workers: number;
  readonly profiles: readonly Profile[];
  /** Number of nodes in all runs. `undefined` if each seed chooses it. */
  readonly nodes?: number | undefined;
  readonly seconds?: number;
  readonly rate?: number | undefined;
}

export interface BatchSummary {
  readonly seeds: number;
  readonly violations: number;
  readonly events: number;
  /** Number of calls by clients. */
  readonly operations: number;
  readonly simulatedMs: number;
  readonly realMs: number;
  /** Processor time of all threads. On a busy host it is less than the real time multiplied by `workers`. */
  readonly cpuMs: number;
  /** Number of threads that ran the seeds. */
  readonly workers: number;
  readonly faults: Readonly<Record<string, number>>;
  readonly lost: Readonly<Record<string, number>>;
  readonly states: Readonly<Record<string, number>>;
  /** Number of times that each guarantee was checked. */
  readonly checked: Readonly<Record<string, number>>;
  /** Number of seeds that have used each excuse, and any of them. */
  readonly excuses: Readonly<Record<string, number>>;
  readonly excusedSeeds: number;
  /** The states and limits that a batch of this size had to reach, but did not. */
  readonly unreached: readonly string[];
  /** Number of times that each limit was reached. */
  readonly limits: Readonly<Record<string, number>>;
  /** `"empty"`: no call of a client has succeeded. */
  readonly verdict: "ok" | "violation" | "unreached" | "empty";
}

export class BatchReport {
  readonly #runs: number;
  readonly #time: number | undefined;
  readonly #workers: number;
  readonly #optional: readonly State[];
  readonly #beginMs = performance.now();
  readonly #beginCpu = process.cpuUsage();
  readonly #bad: SeedResult[] = [];
  readonly #faults = new Map<string, number>();
  readonly #checked = new Map<string, number>();
  readonly #lost = new Map<string, number>();
  readonly #states = new Map<string, number>(STATES.map((state) => [state, 0]));
  readonly #limits = new Map(COUNTED_LIMITS.map((name) => [name, 0]));
  /** The profiles whose seeds count toward `ENOUGH_FOR_LIMITS`, in turn. */
  readonly #usualProfiles: readonly Profile[];
  readonly #excuses = new Map<string, number>();
  #excusedSeeds = 0;
  #seeds = 0;
  #events = 0;
  #operations = 0;
  #simulatedMs = 0;

  constructor(options: BatchOptions) {
    const { runs, time, workers, profiles, nodes = Infinity } = options;
    const isUsual = (options.seconds ?? 20) >= 20 && (options.nodes ?? options.rate) === undefined;
    this.#usualProfiles = isUsual ? profiles : [];
    this.#runs = runs;
    this.#workers = workers;
    this.#time = time;
    const optionalIn = (profile: Profile): readonly State[] => [
      ...(profile === "stopwatch" ? STATES : []),
      ...(OPTIONAL_STATES[profile] ?? []),
      ...STATES.filter((state) => PROFILES_OF_STATE[state]?.includes(profile) === false),
      ...(nodes < 3 ? OPTIONAL_IN_SMALL_CLUSTERS : []),
    ];
    // In a mix, each profile has only a part of the seeds.
    this.#optional = [...profiles.flatMap(optionalIn), ...STATES_OF_UPKEEP];
  }

  add(result: SeedResult): void {
    this.#seeds += 1;
    this.#events += result.events;
    this.#operations += result.counts.operations;
    this.#simulatedMs += result.simulatedMs;
    addTo(this.#faults, result.counts.faults);
    addTo(this.#checked, result.counts.checked);
    addTo(this.#limits, result.counts.limits);
    addTo(this.#lost, result.counts.lost);
    addTo(this.#states, result.counts.states);
    const excuses = Object.keys(result.counts.excuses);
    for (const name of excuses) addTo(this.#excuses, { [name]: 1 });
    if (excuses.length > 0) this.#excusedSeeds += 1;
    if (result.violation !== undefined) this.#bad.push(result);
  }

  /** The runs with a violation, sorted by seed, because the order in which they end is random. */
  get bad(): readonly SeedResult[] {
    return this.#bad.toSorted((a, b) => a.seed - b.seed);
  }

  get #missedLimits(): readonly string[] {
    return COUNTED_LIMITS.filter((name) => this.#limits.get(name) === 0);
  }

  #hasEnough(profile: Profile): boolean {
    const all = this.#usualProfiles;
    const turns = all.filter((each) => each === profile).length;
    return turns > 0 && turns * this.#seeds >= ENOUGH_FOR_LIMITS * all.length;
  }

  progress(): string {
    const found = this.#bad.length === 0 ? "" : `, ${plural(this.#bad.length, "violation")}`;
    const realS = Math.round((performance.now() - this.#beginMs) / 1000);
    const done =
      this.#time === undefined
        ? `${this.#seeds} of ${this.#runs} seeds`
        : `${realS} of ${this.#time} s, ${plural(this.#seeds, "seed")}`;
    return `${done}, ${durationText(this.#simulatedMs)} simulated${found}`;
  }

  summary(): BatchSummary {
    const unreached: string[] =
      this.#seeds < ENOUGH_SEEDS
        ? []
        : STATES.filter(
            (state) => this.#states.get(state) === 0 && !this.#optional.includes(state),
          );
    if (this.#hasEnough("default"))
      unreached.push(...STATES_OF_UPKEEP.filter((state) => this.#states.get(state) === 0));
    for (const name of this.#missedLimits)
      if (this.#hasEnough(DEFINITION_LIMITS.includes(name) ? "mistakes" : "default"))
        unreached.push(name);
    const violations = this.#bad.length;
    const held = this.#states.get("operationsOk") === 0 ? "empty" : "ok";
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
      checked: Object.fromEntries(this.#checked),
      excuses: Object.fromEntries(this.#excuses),
      excusedSeeds: this.#excusedSeeds,
      unreached,
      limits: Object.fromEntries(this.#limits),
      verdict: violations > 0 ? "violation" : unreached.length > 0 ? "unreached" : held,
    };
  }

  /** The violations, and the summary on one screen. */
  text(): string {
    const { seeds, operations, simulatedMs, realMs, checked, unreached, verdict } = this.summary();
    const threads = this.#workers === 1 ? "one thread" : `${this.#workers} threads`;
    const stopped = this.#time === undefined && seeds < this.#runs ? ` of ${this.#runs}` : "";
    const groups = new Map(Object.keys(FAULT_GROUPS).map((name) => [name, 0]));
    for (const [type, count] of this.#faults) {
      const [name = ""] = Object.entries(FAULT_GROUPS).find(([, its]) => its.test(type)) ?? [];
      addTo(groups, { [name]: count });
    }
    const shown = ["elections", "snapshotsInstalled", "membersChanged"];
    const guarantees = Object.entries(GUARANTEES).map(([name, [promise, cases]]) => {
      const count = checked[name] ?? 0;
      const text = `${numberText(count).padStart(10)} ${inflected(cases, count)}`;
      return promise.padEnd(33) + (count === 0 ? `not checked: no ${cases}` : text);
    });
    // The names of limits and of the states of upkeep and runs mean nothing to a user, so the text only counts them.
    const rare = new Set<string>([...STATES_OF_UPKEEP, ...STATES_OF_RUNS, ...COUNTED_LIMITS]);
    const absent = [...groups, ...this.#states].filter(([, count]) => count === 0);
    const names = [...absent.map(([name]) => name), ...this.#missedLimits];
    const missed = names.filter((name) => !rare.has(name)).map(words);
    const more = names.length - missed.length;
    if (more > 0) missed.push(`${plural(more, "rare situation")} (see --json)`);
    const excuses = [...this.#excuses]
      .toSorted(([, a], [, b]) => b - a)
      .map(([name, count]) => `${count} for ${words(name)}`);
    const verdicts = {
      ok: "all properties held in these runs",
      empty: "no call of a client has succeeded, so this shows nothing: run more or longer seeds",
      violation: `${this.#bad.length} of ${plural(seeds, "seed")} violated a property`,
      unreached: `this batch has tested too little, as no run had: ${unreached.map(words).join(", ")}`,
    };
    return [
      ...this.bad.map(violationText),
      `seeds     ${seeds}${stopped}, each a cluster of its own, with ${numberText(operations)} calls of clients`,
      `time      ${durationText(simulatedMs)} simulated in ${durationText(realMs)} on ${threads}`,
      `faults    ${countsText([...groups])}`,
      `reached   ${countsText([...this.#states].filter(([state]) => shown.includes(state)))}`,
      `checked   ${linesText(guarantees)}`,
      `missed    ${listText(missed)}`,
      `excused   ${listText([`${this.#excusedSeeds} of ${plural(seeds, "seed")}`, ...excuses])}`,
      `verdict   ${verdicts[verdict]}`,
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
  return STATE_WORDS[name] ?? name.replaceAll(/[A-Z]/g, (capital) => ` ${capital.toLowerCase()}`);
}

/** Puts the first plural noun into the singular if `count` is 1. */
function inflected(things: string, count = 0): string {
  return count === 1 ? things.replace("crashes and", "crash or").replace(/s\b/, "") : things;
}

function numberText(count: number): string {
  return Math.round(count).toLocaleString("en-US");
}

function durationText(ms: number): string {
  return ms < 120_000 ? `${numberText(ms / 1000)} s` : `${numberText(ms / 60_000)} min`;
}

function countsText(counts: readonly (readonly [string, number])[]): string {
  const present = counts.filter(([, count]) => count > 0).toSorted(([, a], [, b]) => b - a);
  return listText(
    present.map(([name, count]) => `${numberText(count)} ${inflected(words(name), count)}`),
  );
}

/** Joins the items, and breaks lines after commas. */
function listText(items: readonly string[]): string {
  const lines = items.join(", ").match(RegExp(`\\S.{0,${WIDTH - INDENT - 2}}(?:, |$)`, "g"));
  return linesText(lines?.map((line) => line.trimEnd()) ?? ["none"]);
}

function linesText(lines: readonly string[]): string {
  return lines.join(`\n${" ".repeat(INDENT)}`);
}
