/** Command-line options of the benchmark, and the plans that they choose. */

import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { Command } from "commander";
import { invocation, IS_PACKAGED } from "../sim/simulator/util/invocation.ts";
import { parseInteger } from "../sim/simulator/util/parse-integer.ts";
import { parseOptions } from "../sim/simulator/util/parse-options.ts";
import type { Credentials } from "../src/index.ts";
import { messageOf } from "../src/raft/errors.ts";
import { withEnvironment } from "../src/raft/util/environment.ts";
import { addresses, credentialsFrom } from "../src/tools/cli/arguments.ts";
import { DATA_SETS, type Shop } from "./shop/data.ts";

/** All sections, in the order in which they run. Those before `failover` share their clusters. */
export const SECTIONS = [
  "writes",
  "reads",
  "latency",
  "locks",
  "jobs",
  "failover",
  "failover-frozen",
  "failover-embed",
  "overload",
  "single-jobs",
  "workflows",
  "service-jobs",
  "library",
  "snapshots",
  "service-reads",
  "ycsb",
  "commands",
  "shop-queries",
  "shop-commands",
  "shop-mixed",
  "shop-instance",
  "shop-watches",
  "shop-migration",
  "adapters",
  "start",
  "footprint",
] as const;

export type Section = (typeof SECTIONS)[number];

/** The sections that only write and read small values over a few connections. The others would disturb the users of a running cluster more. */
const WITH_ENDPOINTS: readonly Section[] = ["writes", "reads", "latency"];

/** The sections whose members have links that can be delayed apart from those of their clients. */
const WITH_RTT: readonly Section[] = [
  ...WITH_ENDPOINTS,
  "locks",
  "jobs",
  "failover",
  "failover-frozen",
];

export interface Plan {
  readonly sections: readonly Section[];
  /** Numbers of clients of the closed loops. */
  readonly clients: readonly number[];
  /** Writes per second of the open loop. */
  readonly rates: readonly number[];
  /** Factor for the numbers of operations that warm up a new cluster. */
  readonly warmUpFactor: number;
  /** Maximum duration of one warm-up. With a slow disk, a single client would need minutes. */
  readonly maxWarmUpMs: number;
  /** Duration of the load before each measurement. */
  readonly warmUpMs: number;
  /** Duration of one measurement. */
  readonly measureMs: number;
  readonly rounds: number;
  readonly kills: number;
  /** Duration of each load of the section `overload`. */
  readonly overloadMs: number;
  /** Numbers of keys of the section `footprint`, in ascending order. The largest one is also the number of sleeping workflows. */
  readonly entries: readonly number[];
  /** Writes per second of the section `shop-watches`. It has ten times as many watches. */
  readonly watchedRate: number;
  /** The data set of the shop, and its number of orders. By default, each section has its own number. */
  readonly data: Shop["data"];
  readonly orders?: number | undefined;
  /** The file of `--state-machine`. */
  readonly stateMachine?: string | undefined;
  /** Its calls per second. By default, `clients` callers send as many as they can. */
  readonly rate?: number | undefined;
  /** Whether `library` measures only the counter, for the summary. */
  readonly isBrief?: boolean;
}

/** The addresses of a running cluster, and the credentials of its clients. */
export interface Endpoints {
  readonly endpoints: readonly string[];
  readonly credentials: Credentials;
}

export interface Options {
  readonly plan: Plan;
  /** Whether the run is the short one for a first look, which prints only the main figures, in one table. */
  readonly isSummary: boolean;
  readonly json: boolean;
  /** Folder of another build to compare with. */
  readonly against: string | undefined;
  /** Round trip between the members, in milliseconds. */
  readonly rttMs: number | undefined;
  readonly running: Endpoints | undefined;
  /** Path of the HTML page. */
  readonly report: string;
}

export const DEFAULT: Plan = {
  sections: ["writes", "reads", "latency", "failover", "failover-frozen", "library"],
  clients: [1, 64, 1000],
  rates: [2000],
  warmUpFactor: 1,
  maxWarmUpMs: 60_000,
  warmUpMs: 200,
  measureMs: 600,
  rounds: 5,
  kills: 5,
  overloadMs: 10_000,
  entries: [10_000, 100_000],
  watchedRate: 1000,
  data: "retail",
  isBrief: true,
};

const ALL: Plan = {
  ...DEFAULT,
  sections: SECTIONS,
  clients: [1, 64, 256, 1000],
  rates: [500, 2000, 5000, 20_000],
  warmUpMs: 500,
  measureMs: 1000,
  rounds: 7,
  kills: 20,
  entries: [10_000, 100_000, 1_000_000],
};

const QUICK: Omit<Plan, "sections"> = {
  clients: [1, 64],
  rates: [500],
  warmUpFactor: 0.002,
  maxWarmUpMs: DEFAULT.maxWarmUpMs,
  warmUpMs: 50,
  measureMs: 200,
  rounds: 1,
  kills: 1,
  overloadMs: 300,
  entries: [1000],
  watchedRate: 20,
  data: DEFAULT.data,
  orders: 500,
};

/** A longer round trip needs longer election timeouts than the default ones. */
const MAX_RTT_MS = 250;

export const USAGE: string = `usage: ${invocation("bench", "[options]")}

Measures ${DEFAULT.sections.join(", ")} on this host, in about four minutes. See docs/guides/benchmark.md.

The main sections, as in --only writes,jobs:
  writes, reads           calls per second
  latency                 the time of a write under a steady load
  failover                the pause after the leader is killed
  library                 Raft alone, with replicate
  commands                commands of a module
  jobs, workflows         background work per second
  overload                successful writes when there are too many

Options:
  --only SECTION[,..]     only these sections
  --all                   all sections, with more loads and longer measurements; takes about an hour
  --state-machine FILE    measure your own code: a file that exports stateMachine and workload, and optionally setUp, storage and transport
  --rate N                with --state-machine: call workload N times per second, instead of as often as possible
  --against FOLDER        compare with the build of quorate in this folder, instead of etcd and Redis
  --rtt MS                add a round trip of 1 to ${MAX_RTT_MS} ms between the members, as in zones (2) or regions (70)
  --endpoints LIST        put a running cluster under full load, with ${WITH_ENDPOINTS.join(", ")}: host:port,host:port,...
                          It writes only below a new prefix, and deletes these keys afterwards
  --secret-file FILE      its secret or a token (default: QUORATE_SECRET_FILE, or else QUORATE_SECRET)
  --tls-cert FILE         or a certificate, with --tls-key FILE and --tls-ca FILE (default: QUORATE_TLS_CERT, ...)
  --clients N[,..]        numbers of clients that write and read (default ${DEFAULT.clients.join()})
  --seconds N             duration of one measurement (default ${DEFAULT.measureMs / 1000})
  --rounds N              number of measurements of each figure (default ${DEFAULT.rounds})
  --kills N               number of times that the leader of each cluster fails (default ${DEFAULT.kills})
  --entries N[,..]        numbers of keys in footprint; the largest is that of sleeping workflows (default ${DEFAULT.entries.join()})
  --orders N              size of the shop (default 100000 of 1.7 kB; for shop-instance and shop-migration, 1000000 of 0.5 kB), or rows in snapshots
  --data-set NAME         rows of the shop: ${DATA_SETS.join(" or ")} (default ${DEFAULT.data})
  --warm-up FACTOR        more or fewer operations before a new cluster is measured (default ${DEFAULT.warmUpFactor})
  --quick                 only check that it works; the figures are not reliable
  --report FILE           path of the page with plots (default bench.html)
  --json                  print all measured values as JSON${IS_PACKAGED ? "" : '; use it with "npm run --silent"'}

All sections, which docs/reference/benchmark.md explains:
${SECTIONS.join(", ")
  .replaceAll(/(.{1,100})(?: |$)/g, "  $1\n")
  .trimEnd()}
`;

/** One hour. */
const MAX_SECONDS = 3600;

/** Returns the options, or a sentence about the first mistake. */
export function optionsFrom(args: readonly string[]): Options | string {
  try {
    return parse(args);
  } catch (error) {
    return messageOf(error);
  }
}

type Values = ReturnType<typeof valuesOf>;

function valuesOf(args: readonly string[]) {
  const command = new Command()
    .option("--all", "", false)
    .option("--only <list>")
    .option("--state-machine <file>")
    .option("--rate <n>")
    .option("--against <folder>")
    .option("--rtt <ms>")
    .option("--endpoints <list>")
    .option("--secret-file <file>")
    .option("--tls-cert <file>")
    .option("--tls-key <file>")
    .option("--tls-ca <file>")
    .option("--clients <n>")
    .option("--seconds <n>")
    .option("--rounds <n>")
    .option("--kills <n>")
    .option("--entries <n>")
    .option("--orders <n>")
    .option("--data-set <name>")
    .option("--warm-up <factor>")
    .option("--quick", "", false)
    .option("--report <file>", "", "bench.html")
    .option("--json", "", false);
  return parseOptions(command, args);
}

function parse(args: readonly string[]): Options {
  const values = valuesOf(args);
  const { all, only, against, report, json, rtt } = values;
  const rttMs = rtt === undefined ? undefined : parseInteger("rtt", rtt, 1, MAX_RTT_MS);
  const running = runningFrom(values);
  const base = forRoundTrip({ ...(all ? ALL : DEFAULT), ...(values.quick ? QUICK : {}) }, rttMs);
  const seconds = Number(values.seconds ?? base.measureMs / 1000);
  if (!(seconds > 0 && seconds <= MAX_SECONDS))
    throw new Error(
      `--seconds takes a positive number up to ${MAX_SECONDS}, not ${values.seconds}`,
    );
  const warmUpFactor = Number(values.warmUp ?? base.warmUpFactor);
  if (!(warmUpFactor > 0 && Number.isFinite(warmUpFactor)))
    throw new Error(`--warm-up takes a positive number, not ${values.warmUp}`);
  const data = DATA_SETS.find((name) => name === (values.dataSet ?? base.data));
  if (data === undefined)
    throw new Error(`--data-set takes ${DATA_SETS.join(" or ")}, not ${values.dataSet}`);
  const stateMachine = stateMachineFrom(values);
  const isSummary = !all && (only ?? against ?? stateMachine) === undefined;
  const plan: Plan = {
    ...base,
    stateMachine,
    rate: numberFrom("rate", values.rate),
    isBrief: isSummary,
    data,
    orders: numberFrom("orders", values.orders) ?? base.orders,
    sections: stateMachine !== undefined ? ["library"] : sectionsFor(values, base.sections),
    clients: numbersFrom("clients", values.clients) ?? base.clients,
    warmUpFactor,
    measureMs: seconds * 1000,
    rounds: numberFrom("rounds", values.rounds) ?? base.rounds,
    kills: numberFrom("kills", values.kills) ?? base.kills,
    entries: numbersFrom("entries", values.entries) ?? base.entries,
  };
  return { plan, isSummary, json, against, rttMs, running, report };
}

function stateMachineFrom(values: Values): string | undefined {
  if (values.rate !== undefined && values.stateMachine === undefined)
    throw new Error("--rate needs --state-machine");
  if (values.rate !== undefined && values.clients !== undefined)
    throw new Error(
      "--rate excludes --clients: the calls begin on time, however many are unanswered",
    );
  if (values.stateMachine === undefined) return undefined;
  const other = (["only", "all", "rtt", "endpoints"] as const).find((name) => values[name]);
  if (other !== undefined)
    throw new Error(`--state-machine starts three members of its own, and excludes --${other}`);
  if (!existsSync(values.stateMachine))
    throw new Error(`--state-machine takes a file, but ${values.stateMachine} does not exist`);
  return resolve(values.stateMachine);
}

/** A measurement must last many round trips. A warm-up gets less time, because it would always take its maximum. */
function forRoundTrip(plan: Plan, rttMs: number | undefined): Plan {
  if (rttMs === undefined) return plan;
  return {
    ...plan,
    maxWarmUpMs: 10_000,
    warmUpMs: Math.max(plan.warmUpMs, 4 * rttMs),
    measureMs: Math.max(plan.measureMs, 20 * rttMs),
  };
}

/** `QUORATE_ENDPOINTS` does not count: a cluster gets this load only if the command line names it. */
function runningFrom(values: Values): Endpoints | undefined {
  const firstOf = (...names: readonly (keyof Values)[]): string | undefined =>
    names
      .find((name) => values[name] !== undefined)
      ?.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
  if (values.endpoints === undefined) {
    const unused = firstOf("secretFile", "tlsCert", "tlsKey", "tlsCa");
    if (unused !== undefined) throw new Error(`--${unused} needs --endpoints`);
    return undefined;
  }
  const local = firstOf("rtt", "against", "kills", "entries", "orders", "dataSet");
  if (local !== undefined)
    throw new Error(`--${local} is for clusters that the benchmark starts, not for --endpoints`);
  const { env } = process;
  const { secret, tls } = credentialsFrom({
    secretFile: values.secretFile,
    tlsCert: values.tlsCert ?? env["QUORATE_TLS_CERT"],
    tlsKey: values.tlsKey ?? env["QUORATE_TLS_KEY"],
    tlsCa: values.tlsCa ?? env["QUORATE_TLS_CA"],
  });
  const texts = tls && { cert: String(tls.cert), key: String(tls.key), ca: String(tls.ca) };
  const credentials = withEnvironment({ secret, tls: texts });
  return { endpoints: addresses("--endpoints", values.endpoints), credentials };
}

/** Leaves out the sections of the plan that cannot run with these options, and refuses them in `--only`. */
function sectionsFor(
  { only, endpoints, rtt }: Values,
  planned: readonly Section[],
): readonly Section[] {
  const wanted = only === undefined ? planned : sectionsFrom(only);
  if (endpoints === undefined && rtt === undefined) return wanted;
  const [option, possible] =
    endpoints === undefined ? ["rtt", WITH_RTT] : ["endpoints", WITH_ENDPOINTS];
  const refused = wanted.find((section) => !possible.includes(section));
  if (only !== undefined && refused !== undefined)
    throw new Error(
      `--${option} works with the sections ${possible.join(", ")}, not with ${refused}`,
    );
  return wanted.filter((section) => possible.includes(section));
}

function sectionsFrom(text: string): Section[] {
  const names = text.split(",");
  const unknown = names.find((name) => !SECTIONS.some((section) => section === name));
  if (unknown !== undefined)
    throw new Error(`--only takes ${SECTIONS.join(", ")}, not ${JSON.stringify(unknown)}`);
  return SECTIONS.filter((section) => names.includes(section));
}

/** Returns the different numbers of a list, in ascending order. */
function numbersFrom(option: string, text: string | undefined): number[] | undefined {
  if (text === undefined) return undefined;
  const numbers = text.split(",").map(Number);
  if (!numbers.every((number) => Number.isSafeInteger(number) && number >= 1))
    throw new Error(`--${option} takes whole numbers of at least 1, not ${text}`);
  return [...new Set(numbers)].toSorted((a, b) => a - b);
}

function numberFrom(option: string, text: string | undefined): number | undefined {
  if (text?.includes(",") === true) throw new Error(`--${option} takes one number, not ${text}`);
  return numbersFrom(option, text)?.[0];
}
