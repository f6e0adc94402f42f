/**
 * `npm run tool -- coverage`: runs a batch of seeds, and prints how much of `src` it has run. Exits with 1 if a property is violated, and with 2
 * if an option is invalid.
 */

import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, symlinkSync } from "node:fs";
import type { SourceMapPayload } from "node:module";
import { join, posix, sep } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { scratchFolder } from "../../simulator/util/scratch.ts";
import { gapsIn, linesOf, type Line, type Range } from "./lines.ts";
import { canBeSimulated } from "./scope.ts";

const USAGE = `usage: npm run tool -- coverage [--lines] [options of npm run sim]

Runs 40 seeds of the profile default and 40 of members, unless --runs or --profile say otherwise.
Prints for each folder of src how many of the lines that can be simulated have run.

  --lines   also lists the lines that have not run
`;

interface ScriptCoverage {
  readonly url: string;
  readonly functions: readonly { readonly ranges: readonly Range[] }[];
}

const project = fileURLToPath(new URL("../../../..", import.meta.url));
process.exitCode = main(process.argv.slice(2));

function main(args: readonly string[]): number {
  if (args.includes("--help")) return print(USAGE);
  const folder = scratchFolder("coverage");
  const has = (name: string): boolean => args.some((arg) => arg.split("=")[0] === name);
  const options = args.filter((arg) => arg !== "--lines");
  if (!has("--runs") && !has("--schedule")) options.push("--runs=40");
  const isChosen = has("--profile") || has("--schedule");
  compile(folder);
  for (const profile of isChosen ? [[]] : [["--profile=default"], ["--profile=members"]]) {
    const command = [join(folder, "dist/sim/main.js"), "--shrink=0", ...profile, ...options];
    const env = { ...process.env, NODE_V8_COVERAGE: join(folder, "v8") };
    const { status } = spawnSync(process.execPath, command, { env, stdio: "inherit" });
    if (status !== 0) process.exitCode = status ?? 1;
    if (status !== 0 && status !== 1) return status ?? 1;
  }
  print(reportOf(filesIn(folder), args.includes("--lines")));
  return Number(process.exitCode ?? 0);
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

/** Returns the lines of each source file, by its path below `src`. */
function filesIn(folder: string): ReadonlyMap<string, readonly Line[]> {
  const read = (...path: string[]): string => readFileSync(join(folder, ...path), "utf8");
  const scripts = readdirSync(join(folder, "v8")).flatMap(
    (name) => (JSON.parse(read("v8", name)) as { result: ScriptCoverage[] }).result,
  );
  const names = readdirSync(join(folder, "dist/src"), { recursive: true, encoding: "utf8" });
  const files = new Map<string, readonly Line[]>();
  for (const name of names.filter((each) => each.endsWith(".js")).toSorted()) {
    const { href } = pathToFileURL(join(folder, "dist/src", name));
    const runs = scripts
      .filter(({ url }) => url === href)
      .map(({ functions }) => functions.flatMap(({ ranges }) => ranges));
    const map = JSON.parse(read("dist/src", `${name}.map`)) as SourceMapPayload;
    const path = name.replaceAll(sep, "/").replace(/js$/, "ts");
    files.set(path, linesOf(read("dist/src", name), map, runs));
  }
  return files;
}

function reportOf(files: ReadonlyMap<string, readonly Line[]>, listsLines: boolean): string {
  const simulated = [...files].filter(([path]) => canBeSimulated(path));
  const folders = new Map<string, Line[]>();
  for (const [path, lines] of simulated) {
    const name = posix.dirname(path).split("/").slice(0, 2).join("/");
    folders.set(name, [...(folders.get(name) ?? []), ...lines]);
  }
  const gaps = simulated
    .filter(([, lines]) => listsLines && lines.some(({ hasRun }) => !hasRun))
    .map(([path, lines]) => `src/${path}: ${gapsIn(lines)}`);
  const all = [...folders.values()].flat();
  const others = [...files.values()].flat().length - all.length;
  return [
    ...gaps,
    "",
    ...[...folders].filter(([, lines]) => lines.length > 0).map(([...row]) => rowOf(...row)),
    rowOf("all", all),
    `${others} further lines cannot be simulated; see docs/background/simulator.md`,
    "",
  ].join("\n");
}

function rowOf(name: string, lines: readonly Line[]): string {
  const run = lines.filter(({ hasRun }) => hasRun).length;
  const percent = (Math.floor((1000 * run) / lines.length) / 10).toFixed(1);
  return `${name.padEnd(18)}${percent.padStart(5)} %  ${run} of ${lines.length} lines`;
}
