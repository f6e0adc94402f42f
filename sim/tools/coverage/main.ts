/**
 * `npm run tool -- coverage`: runs a batch of seeds, and prints which parts of `src` it has not run. Exits with 1 if a property is violated, or if the
 * usual batch has not called a function that `scope.ts` gives no reason for. Exits with 2 if an option is invalid.
 */

import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, symlinkSync } from "node:fs";
import type { SourceMapPayload } from "node:module";
import { join, posix, sep } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { scratchFolder } from "../../simulator/util/scratch.ts";
import { gapsIn, linesOf, uncalledIn, type FunctionCoverage, type Line } from "./lines.ts";
import { canBeSimulated, LISTED, mustBeCalled } from "./scope.ts";

const SEEDS = 600;
/** Few mixed seeds have drills, and some calls are only made there. */
const SEEDS_WITH_DRILLS = 12;

const USAGE = `usage: npm run tool -- coverage [--lines] [options of npm run sim]

Runs the first ${SEEDS} mixed seeds and ${SEEDS_WITH_DRILLS} of the profile stopwatch, unless options choose other seeds.
Prints the functions of src that they have not called.

  --lines   also lists the lines that have not run, and their share of each folder; takes half as long again
`;

interface ScriptCoverage {
  readonly url: string;
  readonly functions: readonly FunctionCoverage[];
}

interface FileCoverage {
  readonly lines: readonly Line[];
  /** The names of the functions that were never called, or `*` if the file was never loaded. */
  readonly uncalled: readonly string[];
}

const project = fileURLToPath(new URL("../../../..", import.meta.url));
process.exitCode = main(process.argv.slice(2));

function main(args: readonly string[]): number {
  if (args.includes("--help")) return print(USAGE);
  const folder = scratchFolder("coverage");
  const has = (name: string): boolean => args.some((arg) => arg.split("=")[0] === name);
  const options = args.filter((arg) => arg !== "--lines");
  const isUsual = options.every((arg) => arg.startsWith("--workers="));
  if (!has("--runs") && !has("--schedule")) options.push(`--runs=${SEEDS}`);
  if (!has("--profile") && !has("--schedule")) options.push("--profile=mixed");
  compile(folder);
  const preload = pathToFileURL(join(folder, "dist/sim/tools/coverage/only-functions.js"));
  const flags = has("--lines") ? [] : [`--import=${preload.href}`];
  let status = simulate(folder, flags, options);
  if (isUsual && status === 0)
    status = simulate(folder, flags, [
      ...options,
      "--profile=stopwatch",
      `--runs=${SEEDS_WITH_DRILLS}`,
    ]);
  if (status !== 0 && status !== 1) return status ?? 1;
  const files = filesIn(folder);
  const missed = [...files].flatMap(([path, { uncalled }]) => {
    const names = uncalled.filter((name) => mustBeCalled(path, name));
    return names.length === 0 ? [] : `src/${path} has not run: ${names.join(", ")}\n`;
  });
  print(`\n${missed.join("")}${has("--lines") ? reportOf(files) : ""}`);
  for (const [path, name] of isUsual ? LISTED : [])
    if (files.get(path)?.uncalled.includes(name) !== true)
      print(`scope.ts need not list ${name} of src/${path} any more.\n`);
  if (missed.length === 0)
    print("The seeds have called all functions that scope.ts does not list.\n");
  if (!isUsual || missed.length === 0) return status;
  print(
    "Let the simulator call these functions, delete them, or give a reason in sim/tools/coverage/scope.ts.\n",
  );
  return 1;
}

/** Runs a batch, and returns its exit code. Of two equal options, the last one counts. */
function simulate(
  folder: string,
  flags: readonly string[],
  options: readonly string[],
): number | null {
  const command = [...flags, join(folder, "dist/sim/main.js"), "--shrink=0", ...options];
  const env = { ...process.env, NODE_V8_COVERAGE: join(folder, "v8") };
  return spawnSync(process.execPath, command, { env, stdio: "inherit" }).status;
}

function print(text: string): 0 {
  process.stdout.write(text);
  return 0;
}

/** The usual build has comments and no source maps. */
function compile(folder: string): void {
  const compiler = join(project, "node_modules/typescript/bin/tsc");
  const flags = ["--sourceMap", "--removeComments", "--declaration", "false"];
  const places = ["--project", project, "--outDir", join(folder, "dist")];
  execFileSync(process.execPath, [compiler, ...places, ...flags], { stdio: "inherit" });
  cpSync(join(project, "package.json"), join(folder, "package.json"));
  symlinkSync(join(project, "node_modules"), join(folder, "node_modules"), "junction");
}

/** Returns the coverage of each source file, by its path below `src`. */
function filesIn(folder: string): ReadonlyMap<string, FileCoverage> {
  const read = (...path: string[]): string => readFileSync(join(folder, ...path), "utf8");
  const scripts = readdirSync(join(folder, "v8")).flatMap(
    (name) => (JSON.parse(read("v8", name)) as { result: ScriptCoverage[] }).result,
  );
  const names = readdirSync(join(folder, "dist/src"), { recursive: true, encoding: "utf8" });
  const files = new Map<string, FileCoverage>();
  for (const name of names.filter((each) => each.endsWith(".js")).toSorted()) {
    const { href } = pathToFileURL(join(folder, "dist/src", name));
    const threads = scripts.filter(({ url }) => url === href).map(({ functions }) => functions);
    const runs = threads.map((functions) => functions.flatMap(({ ranges }) => ranges));
    const map = JSON.parse(read("dist/src", `${name}.map`)) as SourceMapPayload;
    const path = name.replaceAll(sep, "/").replace(/js$/, "ts");
    const script = read("dist/src", name);
    const lines = linesOf(script, map, runs);
    const isMissing = threads.length === 0 && lines.length > 0;
    files.set(path, { lines, uncalled: isMissing ? ["*"] : uncalledIn(script, threads) });
  }
  return files;
}

function reportOf(coverage: ReadonlyMap<string, FileCoverage>): string {
  const files = new Map([...coverage].map(([path, { lines }]) => [path, lines]));
  const simulated = [...files].filter(([path]) => canBeSimulated(path));
  const folders = new Map<string, Line[]>();
  for (const [path, lines] of simulated) {
    const name = posix.dirname(path).split("/").slice(0, 2).join("/");
    folders.set(name, [...(folders.get(name) ?? []), ...lines]);
  }
  const gaps = simulated
    .filter(([, lines]) => lines.some(({ hasRun }) => !hasRun))
    .map(([path, lines]) => `src/${path}: ${gapsIn(lines)}`);
  const all = [...folders.values()].flat();
  const others = [...files.values()].flat().length - all.length;
  return [
    ...gaps,
    "",
    ...[...folders].filter(([, lines]) => lines.length > 0).map(([...row]) => rowOf(...row)),
    rowOf("all", all),
    `${others} further lines cannot be simulated; see docs/reference/simulator.md`,
    "",
  ].join("\n");
}

function rowOf(name: string, lines: readonly Line[]): string {
  const run = lines.filter(({ hasRun }) => hasRun).length;
  const percent = (Math.floor((1000 * run) / lines.length) / 10).toFixed(1);
  return `${name.padEnd(18)}${percent.padStart(5)} %  ${run} of ${lines.length} lines`;
}
