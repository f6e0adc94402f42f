/** The options of `npm run sim` and their validation. */

import { Command } from "commander";
import { profileOf, PROFILES, type Profile } from "../schedule/schedule.ts";
import { scheduleOf, type SeedTask } from "./seed-run.ts";
import { invocation } from "../util/invocation.ts";
import { DEFAULT_WORKERS, MAX_WORKERS, parseInteger } from "../util/parse-integer.ts";
import { parseOptions } from "../util/parse-options.ts";
import { mustBeFolder, mustBeWritable } from "../util/writable.ts";

export const USAGE: string = `usage: ${invocation("sim", "[options]")}

Runs clusters in simulated time with random faults, and checks each step. See docs/guides/simulator.md.

  --time N        real seconds after which it stops (60, but no limit with --runs or --seed)
  --runs N        number of seeds
  --seed N        first seed; without --runs and --time, only this one is run (1)
  --bug NAME      puts a known bug into a copy of the code, and shows how it is caught; "list" shows the names
  --shard I/N     splits the seeds into N ranges, for N hosts, and runs only range I, from 1 to N
  --nodes N       number of nodes, 1 to 7 (chosen by each seed)
  --profile NAME  kinds of faults: ${PROFILES.join(", ")}
                  or mixed, for most of them in turn (mixed, but default with --runs or a single seed)
  --seconds N     simulated seconds with faults, per run (20)
  --rate N        client operations per simulated second (chosen by each seed)
  --workers N     number of threads (${DEFAULT_WORKERS})
  --json          prints a JSON object for each seed and a summary
  --schedule FILE runs the schedule in this file instead of seeds
  --report FILE   writes an HTML report of a single run
  --history FILE  writes the client operations of a single run as JSON lines
  --shrink N      seconds to search for a shorter run with the same violation, 0: none (60)
  --out DIR       folder for the shorter run and its report (sim-failures)
`;

export interface Options {
  readonly runs: number;
  /** Maximum real time in seconds. */
  readonly time: number | undefined;
  readonly bug: string | undefined;
  readonly seed: number;
  readonly nodes: number | undefined;
  /** The seeds use these profiles in turn. */
  readonly profiles: readonly Profile[];
  readonly seconds: number;
  readonly rate: number | undefined;
  readonly workers: number;
  readonly json: boolean;
  readonly schedule: string | undefined;
  readonly report: string | undefined;
  readonly history: string | undefined;
  readonly shrink: number;
  readonly out: string;
}

const MAX_RUNS = 10_000_000;

/** The profiles of `mixed`. Its first seeds already change members and send snapshots. */
const MIX: readonly Profile[] = [
  "default",
  "raft",
  "members",
  "snapshots",
  "raft",
  "default",
  "raft",
  "indexes",
  "platform",
  "releases",
  "definitions",
  "mistakes",
  "definitions",
];

/** Options that cannot be combined with `--schedule`, because the schedule defines them. */
const SEED_OPTIONS = [
  "runs",
  "time",
  "seed",
  "shard",
  "nodes",
  "profile",
  "seconds",
  "rate",
] as const;

/** Parses and validates the options. Throws if one is invalid. */
export function optionsFrom(args: readonly string[]): Options {
  const command = new Command()
    .option("--runs <n>")
    .option("--time <n>")
    .option("--bug <name>")
    .option("--seed <n>")
    .option("--shard <i/n>")
    .option("--nodes <n>")
    .option("--profile <name>")
    .option("--seconds <n>")
    .option("--rate <n>")
    .option("--workers <n>", "", String(DEFAULT_WORKERS))
    .option("--json", "", false)
    .option("--schedule <file>")
    .option("--report <file>")
    .option("--history <file>")
    .option("--shrink <n>", "", "60")
    .option("--out <dir>", "", "sim-failures");
  const values = parseOptions(command, args);
  const { schedule, report, history, out, bug } = values;
  if (bug !== undefined && args.filter((arg) => arg.startsWith("--")).length > 1)
    throw new RangeError("--bug takes no other options");
  if (schedule !== undefined) {
    const unused = SEED_OPTIONS.filter((name) => values[name] !== undefined).map(
      (name) => `--${name}`,
    );
    if (unused.length > 0) {
      throw new RangeError(
        `--schedule already defines the whole run: remove ${unused.join(" and ")}`,
      );
    }
  }
  const isOne = (values.seed ?? schedule) !== undefined && values.time === undefined;
  const isOpen = !isOne && values.runs === undefined;
  const runs = isOpen ? MAX_RUNS : parseInteger("runs", values.runs ?? "1", 1, MAX_RUNS);
  const time = values.time ?? (isOpen ? "60" : undefined);
  const isMixed = (values.profile ?? (isOpen && "mixed")) === "mixed";
  if (runs > 1 && (report ?? history) !== undefined) {
    throw new RangeError("--report and --history need a single run: use --seed without --runs");
  }
  // The highest seed of the batch must be a safe integer too.
  const seed = parseInteger("seed", values.seed ?? "1", 0, Number.MAX_SAFE_INTEGER - runs + 1);
  const options = {
    ...shardOf(seed, runs, values.shard),
    nodes: values.nodes === undefined ? undefined : parseInteger("nodes", values.nodes, 1, 7),
    time: time === undefined ? undefined : parseInteger("time", time, 1, 1_000_000),
    bug,
    profiles: isMixed ? MIX : [profileOf(values.profile ?? "default")],
    seconds: parseInteger("seconds", values.seconds ?? "20", 1, 3600),
    rate: values.rate === undefined ? undefined : parseInteger("rate", values.rate, 1, 1000),
    workers: parseInteger("workers", values.workers, 1, MAX_WORKERS),
    json: values.json,
    schedule,
    report,
    history,
    shrink: parseInteger("shrink", values.shrink, 0, 86_400),
    out,
  };
  if (schedule !== undefined) scheduleOf(taskOf(options, options.seed));
  checkFiles(options);
  return options;
}

/** Returns one of several consecutive ranges of seeds, whose lengths differ by at most one. */
function shardOf(seed: number, runs: number, text = "1/1"): Pick<Options, "seed" | "runs"> {
  const [, number = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.map(Number) ?? [];
  if (number < 1 || number > count)
    throw new RangeError(`--shard must be I/N with I from 1 to N, not ${JSON.stringify(text)}`);
  if (count > runs)
    throw new RangeError(`--shard ${text} needs a seed for each shard, but --runs is ${runs}`);
  const endOf = (shard: number): number => Math.floor((runs * shard) / count);
  return { seed: seed + endOf(number - 1), runs: endOf(number) - endOf(number - 1) };
}

/** Checks before the runs that the output files can be written. */
function checkFiles({ report, history, out, shrink, json }: Options): void {
  if (report !== undefined && report === history) {
    throw new RangeError(`--report and --history must be different files, not both ${report}`);
  }
  mustBeWritable("report", report);
  mustBeWritable("history", history);
  if (shrink > 0 && !json) mustBeFolder("out", out);
}

export function taskOf(options: Options, seed: number): SeedTask {
  const { nodes, profiles, seconds, rate, schedule: file } = options;
  const profile = profiles[seed % profiles.length] ?? "default";
  return { seed, nodes, profile, seconds, rate, file };
}
