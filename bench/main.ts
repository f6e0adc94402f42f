/** `npm run bench`: measures quorate and other systems on this machine. See docs/benchmark.md. */

import { availableParallelism, cpus, release, totalmem, type } from "node:os";
import { resolve } from "node:path";
import { mustBeWritable, writeOutput } from "../sim/util/writable.ts";
import { messageOf } from "../src/raft/errors.ts";
import { Clusters } from "./clusters.ts";
import type { Compared } from "./clusters.ts";
import { prepareEtcd } from "./etcd/cluster.ts";
import { DEFAULT, optionsFrom, USAGE } from "./options.ts";
import type { Options } from "./options.ts";
import { TerminalProgress } from "./progress.ts";
import { QuietWatch } from "./quiet-watch.ts";
import { describeBuild, otherBuild, THIS_BUILD } from "./quorate/build.ts";
import type { Build } from "./quorate/build.ts";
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

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
  process.on(signal, () => process.exit(130));

const args = process.argv.slice(2);
if (args.includes("--help")) {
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
const progress = new TerminalProgress();
const results = await measure(options, await (other ? findBuild(other) : findOthers(options)));
progress.end();
console.log(options.json ? JSON.stringify(results) : asText(results, options.isSummary));
// Written last, so that a full disk does not lose the printed results.
const problem = writeOutput(options.report, asPage(results, options.isSummary));
console.error(`\n${problem ?? `The plots and all figures are in ${resolve(options.report)}`}`);
if (problem !== undefined) process.exitCode = 2;
else if (results.errors.length > 0) process.exitCode = 1;

async function measure({ plan }: Options, { compared, ...found }: Found): Promise<Results> {
  const watch = new QuietWatch();
  const run = new Run(plan, watch, progress);
  const clusters = new Clusters(compared);
  const errors: string[] = [];
  for (const [at, section] of plan.sections.entries()) {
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
  const memory = `${Math.round(totalmem() / 2 ** 30)} GiB`;
  return {
    machine: `${availableParallelism()} cores of ${cpus()[0]?.model.trim()}, ${memory}, ${type()} ${release()}`,
    versions: { Node: process.versions.node, ...found.versions },
    command: ["npm run bench", ...(args.length > 0 ? ["--", ...args] : [])].join(" "),
    tookMs: performance.now(),
    wasWarm: plan.warmUpFactor >= DEFAULT.warmUpFactor,
    quietness: watch.result,
    absent: found.absent,
    errors,
    ...run.measurements,
  };
}

async function findBuild(build: Build): Promise<Found> {
  return {
    compared: { otherBuild: build, etcd: undefined, hasRedis: false, hasBareLine: false },
    versions: {
      quorate: await describeBuild(THIS_BUILD),
      [build.name]: await describeBuild(build),
    },
    absent: [],
  };
}

async function findOthers({ isSummary }: Options): Promise<Found> {
  progress.step("looking for etcd and Redis");
  const [etcd, redis] = await Promise.all([prepareEtcd(), prepareRedis()]);
  return {
    compared: {
      otherBuild: undefined,
      etcd: typeof etcd === "string" ? undefined : etcd,
      hasRedis: typeof redis !== "string",
      hasBareLine: !isSummary,
    },
    versions: {
      quorate: await describeBuild(THIS_BUILD),
      ...(typeof etcd === "string" ? {} : { etcd: etcd.version }),
      ...(typeof redis === "string" ? {} : { Redis: redis.version }),
    },
    absent: [etcd, redis].filter((each) => typeof each === "string"),
  };
}

function badUsage(what: string): never {
  console.error(`${what}\nTry "npm run bench -- --help".`);
  process.exit(2);
}
