/**
 * `npm run mutants`: puts each known bug of `test/mutants` into a copy of the sources, and runs the simulator on it
 * until a property is violated. Exit code 0: every bug was found; 1: a bug was not found, or the code that it changes
 * has moved; 2: bad usage; 130: interrupted.
 */

import { join } from "node:path";
import { Command } from "commander";
import { messageOf } from "../../../src/raft/errors.ts";
import { profileOf } from "../../simulator/schedule/schedule.ts";
import { removeScratch, scratchFolder } from "../../simulator/util/scratch.ts";
import { DEFAULT_WORKERS, MAX_WORKERS, parseInteger } from "../../simulator/util/parse-integer.ts";
import { parseOptions } from "../../simulator/util/parse-options.ts";
import { build, takeSources } from "./build.ts";
import { exploreAll, isExplorable } from "./exploring.ts";
import { listed, record } from "./found.ts";
import { hunt, type Budget, type Hunt } from "./hunt.ts";
import { readMutants, WITHOUT_ASSERTIONS, type Mutant } from "./mutant.ts";
import { shareText, shrinkFind, shrinkingText, type Shrinking } from "./shrinking.ts";
import { header, isMissed, row, scoreOf, type Verdict } from "./table.ts";

const USAGE = `usage: npm run mutants -- [options]

  --only ID,ID    run only these mutants
  --profile NAME  profile of the simulator (the one in test/mutants/FOUND.md, the one that the mutant names, or default)
  --record        try the seeds in FOUND.md first, and write the results to this file
  --check         run only the seeds in FOUND.md, each of which must violate the property in its row
  --seeds N       maximum number of seeds per mutant (2000)
  --seconds N     maximum real time per mutant (1800)
  --workers N     number of threads (${DEFAULT_WORKERS})
  --no-assertions without the assertions of the core and the storage, so that only the simulator's checks find bugs
  --explore       run only mutants of the core, with the model checker (npm run tool -- explore) instead of seeds
  --shrink N      seconds to shrink the run of each mutant that was found; 0: do not shrink (0)
  --json          print one JSON object per mutant, then a summary
`;

interface Options extends Budget {
  readonly only: readonly string[];
  readonly profile: string | undefined;
  readonly assertions: boolean;
  readonly explore: boolean;
  readonly record: boolean;
  readonly check: boolean;
  readonly shrink: number;
  readonly json: boolean;
}

// `process.exit` removes the temporary folders; a signal alone would not.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
  process.on(signal, () => process.exit(130));
process.exitCode = await main(process.argv.slice(2));

async function main(args: readonly string[]): Promise<number> {
  if (args.includes("--help")) {
    process.stdout.write(USAGE);
    return 0;
  }
  const project = process.cwd();
  let options: Options;
  let mutants: readonly Mutant[];
  try {
    options = optionsFrom(args);
    const all = readMutants(join(project, "test", "mutants"));
    mutants = chosen(options.explore ? all.filter(isExplorable) : all, options.only);
    if (options.check) mutants = mutants.filter(({ id }) => listed(id)?.seed !== undefined);
    if (mutants.length === 0) throw new RangeError("no mutant can be run with these options");
  } catch (error) {
    process.stderr.write(`${messageOf(error)}\nTry "npm run mutants -- --help".\n`);
    return 2;
  }
  const folder = scratchFolder("mutants");
  const verdicts: Verdict[] = [];
  const shrinkings: (Shrinking | undefined)[] = [];
  takeSources(project, join(folder, "sources"));
  if (!options.json) print(header(options.explore ? "states" : "seeds"));
  for (const each of mutants) {
    const profile = options.profile ?? listed(each.id)?.profile ?? each.profile ?? "default";
    const mutant = { ...each, profile };
    const verdict = await judge(mutant, options, project, folder);
    verdicts.push(verdict);
    if (options.record) record(verdict, profile);
    if (!options.json) print(row(verdict));
    const own = join(folder, mutant.id);
    if (options.shrink > 0 && verdict.type === "killed") {
      const shrinking = await shrinkFind(own, mutant, verdict.found, options.shrink);
      shrinkings.push(shrinking);
      print(options.json ? JSON.stringify({ ...verdict, shrinking }) : shrinkingText(shrinking));
    } else if (options.json) print(JSON.stringify(verdict));
    removeScratch(own);
  }
  const score = scoreOf(verdicts);
  print(options.json ? JSON.stringify(score) : `\n${score.text}`);
  if (options.shrink > 0 && !options.json) print(shareText(shrinkings, options.shrink));
  return verdicts.some(isMissed) ? 1 : 0;
}

async function judge(
  mutant: Mutant,
  options: Options,
  project: string,
  folder: string,
): Promise<Verdict> {
  const { id, what, breaks, waits, equivalent, changes } = mutant;
  const base = { id, what, breaks };
  const isAskedFor = options.only.includes(id) && changes.length > 0;
  if (waits !== undefined && !isAskedFor) return { ...base, type: "waiting", reason: waits };
  if (equivalent !== undefined) return { ...base, type: "equivalent", reason: equivalent };
  const own = join(folder, id);
  try {
    const all = options.assertions ? changes : [...changes, ...WITHOUT_ASSERTIONS];
    build(project, join(folder, "sources"), own, all);
  } catch (error) {
    return { ...base, type: "broken", reason: error instanceof Error ? error.message : "" };
  }
  const result = options.explore
    ? await exploreAll(own, options.seconds)
    : await huntListedFirst(own, mutant, options);
  const { found, ...spent } = result;
  return found === undefined
    ? { ...base, type: "survived", ...spent }
    : { ...base, type: "killed", ...spent, found };
}

async function huntListedFirst(folder: string, mutant: Mutant, options: Options): Promise<Hunt> {
  const { property, seed } = listed(mutant.id) ?? {};
  if (seed !== undefined && (options.record || options.check)) {
    const again = await hunt(folder, mutant, { ...options, seeds: 1 }, seed);
    if (options.check)
      return again.found?.property === property ? again : { ...again, found: undefined };
    if (again.found !== undefined) return again;
  }
  return await hunt(folder, mutant, options);
}

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

function chosen(mutants: readonly Mutant[], only: readonly string[]): readonly Mutant[] {
  const unknown = only.filter((id) => mutants.every((mutant) => mutant.id !== id));
  if (unknown.length > 0) throw new RangeError(`there is no mutant ${unknown.join(", ")}`);
  return only.length === 0 ? mutants : mutants.filter(({ id }) => only.includes(id));
}

function optionsFrom(args: readonly string[]): Options {
  const command = new Command()
    .option("--only <list>", "", (ids, earlier: string[]) => [...earlier, ids], [])
    .option("--profile <name>")
    .option("--seeds <n>", "", "2000")
    .option("--seconds <n>", "", "1800")
    .option("--workers <n>", "", String(DEFAULT_WORKERS))
    .option("--record", "", false)
    .option("--check", "", false)
    .option("--explore", "", false)
    .option("--no-assertions")
    .option("--shrink <n>", "", "0")
    .option("--json", "", false);
  const values = parseOptions(command, args);
  if (values.record && (values.check || values.explore || !values.assertions))
    throw new RangeError("--record cannot be combined with --check, --explore or --no-assertions");
  return {
    record: values.record,
    check: values.check,
    only: values.only.flatMap((ids) => ids.split(",")),
    profile: values.profile === undefined ? undefined : profileOf(values.profile),
    // The same limits as in the simulator. With higher values it would refuse to run, and no bug would be found.
    seeds: parseInteger("seeds", values.seeds, 1, 10_000_000),
    seconds: parseInteger("seconds", values.seconds, 1, 86_400),
    workers: parseInteger("workers", values.workers, 1, MAX_WORKERS),
    explore: values.explore,
    assertions: values.assertions,
    // The model checker already finds one of the shortest paths.
    shrink: values.explore ? 0 : parseInteger("shrink", values.shrink, 0, 86_400),
    json: values.json,
  };
}
