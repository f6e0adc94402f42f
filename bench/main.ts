/** `quorate bench` and `npm run bench`: measures quorate and other systems on this host, or a running cluster. See docs/guides/benchmark.md. */

import { accessSync, constants } from "node:fs";
import { availableParallelism, cpus, release, tmpdir, totalmem, type } from "node:os";
import { resolve } from "node:path";
import { invocation } from "../sim/simulator/util/invocation.ts";
import { shellWord } from "../sim/simulator/util/shell-quote.ts";
import { mustBeWritable, writeOutput } from "../sim/simulator/util/writable.ts";
import { messageOf } from "../src/raft/errors.ts";
import { describeFailure, exitCodeOf } from "../src/tools/cli/failures.ts";
import { printError } from "../src/tools/cli/terminal.ts";
import { Clusters, type Compared } from "./clusters.ts";
import { prepareEtcd } from "./etcd/cluster.ts";
import { DEFAULT, optionsFrom, USAGE, type Endpoints, type Options } from "./options.ts";
import { TerminalProgress } from "./progress.ts";
import { QuietWatch } from "./quiet-watch.ts";
import { describeBuild, otherBuild, THIS_BUILD, type Build } from "./quorate/build.ts";
import { RunningCluster } from "./quorate/running-cluster.ts";
import { prepareRedis } from "./redis/server.ts";
import { asPage } from "./report/page.ts";
import { asText } from "./report/text.ts";
import type { Results } from "./results.ts";
import { Run } from "./run.ts";
import { MEASURES } from "./sections/all.ts";

/** The systems to compare with, their versions, and advice about those that are missing. */
interface Found extends Pick<Results, "versions" | "absent"> {
  readonly compared: Compared;
}

const NO_OTHERS: Compared = {
  otherBuild: undefined,
  etcd: undefined,
  hasRedis: false,
};

let running: RunningCluster | undefined;
/** Returns what has been measured so far. */
let soFar: (() => Results) | undefined;
let interruption: Promise<never> | undefined;
// A further signal does not stop the deletion, because npm repeats the Ctrl-C of the terminal.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
  process.on(signal, () => void (interruption ??= interrupt()));
// The keys must also be deleted after the terminal was closed.
process.stderr.on("error", () => undefined);

const args = process.argv.slice(2);
if (args.includes("--help") || args.includes("-h")) {
  console.log(USAGE);
  process.exit(0);
}
const options = optionsFrom(args);
if (typeof options === "string") badUsage(options);
const other = options.against === undefined ? undefined : otherBuild(options.against);
if (typeof other === "string") badUsage(other);
try {
  mustBeWritable("report", options.report);
} catch (error) {
  badUsage(messageOf(error));
}
try {
  accessSync(tmpdir(), constants.W_OK);
} catch (error) {
  badUsage(`The temporary folder cannot be used: ${messageOf(error)}. Set TMPDIR to another one.`);
}
// A member of the benchmark must not join the user's cluster, or take its settings.
for (const name of Object.keys(process.env))
  if (name.startsWith("QUORATE_")) delete process.env[name];
const progress = new TerminalProgress();
if (options.running !== undefined) running = await connectTo(options.running);
let results: Results;
try {
  results = await measure(options, await (other ? findBuild(other) : findOthers(options)));
} finally {
  await (interruption ?? leave());
  await interruption;
  // After an error, the clock of the progress line would keep the process alive.
  progress.end();
}
if (!publish(results, options)) process.exitCode = 2;
else if (results.errors.length > 0 || running?.leftovers !== undefined) process.exitCode = 1;

/** Prints the results, and writes the page. Returns whether the page was written. */
function publish(all: Results, { json, isSummary, report }: Options): boolean {
  console.log(json ? JSON.stringify(all) : asText(all, isSummary));
  // Written last, so that a full disk does not lose the printed results.
  const problem = writeOutput(report, asPage(all, isSummary));
  console.error(`\n${problem ?? `The plots and all figures are in ${resolve(report)}`}`);
  return problem === undefined;
}

/** Ends the program if the cluster does not answer. */
async function connectTo(endpoints: Endpoints): Promise<RunningCluster> {
  try {
    const cluster = await RunningCluster.connect(endpoints);
    console.error(
      `The benchmark writes below ${cluster.prefix} and deletes these keys at its end.`,
    );
    process.on("exit", () => {
      if (cluster.leftovers !== undefined) printError(`\n${cluster.leftovers}`);
    });
    return cluster;
  } catch (error) {
    printError(describeFailure(error));
    return process.exit(exitCodeOf(error));
  }
}

async function interrupt(): Promise<never> {
  // Taken first, because Ctrl-C also ends the members, and later rounds would have failures.
  const measured = soFar?.();
  const stopped = `The run was stopped in ${progress.section}, so figures or rounds are missing.`;
  await leave();
  progress.end();
  if (measured !== undefined && measured.figures.length > 0 && typeof options !== "string")
    publish({ ...measured, errors: [...measured.errors, stopped] }, options);
  return process.exit(130);
}

/** Deletes the keys in the running cluster, if there is one. */
async function leave(): Promise<void> {
  if (running === undefined) return;
  progress.section = "ending";
  progress.step(`deleting the keys below ${running.prefix}`);
  await running.leave();
}

async function measure({ plan, rttMs }: Options, { compared, ...found }: Found): Promise<Results> {
  const watch = new QuietWatch();
  const run = new Run(plan, watch, progress);
  const clusters = new Clusters(compared, { rttMs, running });
  const errors: string[] = [];
  const memory = `${Math.round(totalmem() / 2 ** 30)} GiB`;
  soFar = () => ({
    host: `${availableParallelism()} cores of ${cpus()[0]?.model.trim()}, ${memory}, ${type()} ${release()}`,
    rttMs,
    running: running?.description,
    versions: { Node: process.versions.node, ...found.versions, ...clusters.versions },
    command: invocation("bench", args.map(shellWord).join(" ")),
    tookMs: performance.now(),
    wasWarm: plan.warmUpFactor >= DEFAULT.warmUpFactor,
    quietness: watch.result,
    absent: [...found.absent, ...clusters.hints],
    errors: [...errors],
    ...run.measurements,
  });
  for (const [at, section] of plan.sections.entries()) {
    await interruption;
    run.section = section;
    progress.section = `${section} (${at + 1} of ${plan.sections.length})`;
    progress.step("starting");
    await watch.watchFor(plan.warmUpMs);
    try {
      await MEASURES[section](run, clusters);
    } catch (error) {
      // The figures of the other sections are still useful.
      errors.push(`The section ${section} has stopped: ${messageOf(error)}`);
      await clusters.stop();
    }
  }
  await clusters.stop();
  return soFar();
}

async function findBuild(build: Build): Promise<Found> {
  return {
    compared: { ...NO_OTHERS, otherBuild: build },
    versions: {
      quorate: await describeBuild(THIS_BUILD),
      [build.name]: await describeBuild(build),
    },
    absent: [],
  };
}

async function findOthers({ rttMs, plan }: Options): Promise<Found> {
  const quorate = await describeBuild(THIS_BUILD);
  if (running !== undefined || plan.stateMachine !== undefined)
    return { compared: NO_OTHERS, versions: { quorate }, absent: [] };
  // Redis has no replica.
  const isDirect = rttMs === undefined;
  progress.step(isDirect ? "looking for etcd and Redis" : "looking for etcd");
  const [etcd, redis] = await Promise.all([prepareEtcd(), isDirect ? prepareRedis() : undefined]);
  return {
    compared: {
      otherBuild: undefined,
      etcd: typeof etcd === "string" ? undefined : etcd,
      hasRedis: typeof redis === "object",
    },
    versions: {
      quorate,
      ...(typeof etcd === "string" ? {} : { etcd: etcd.version }),
      ...(typeof redis === "object" ? { Redis: redis.version } : {}),
    },
    absent: [etcd, redis].filter((each) => typeof each === "string"),
  };
}

function badUsage(what: string): never {
  console.error(`${what}\nTry "${invocation("bench", "--help")}".`);
  process.exit(2);
}
