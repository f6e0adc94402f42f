/** Runs the simulator of a mutant, seed by seed, until a property is violated or the budget is used up. */

import { spawn, type ChildProcess } from "node:child_process";
import { join } from "node:path";
import { linesOf } from "../../../src/replicate/definition/snapshot-lines.ts";
import type { Mutant } from "./mutant.ts";

/** Limits for the search of one mutant. */
export interface Budget {
  readonly seeds: number;
  readonly seconds: number;
  readonly workers: number;
}

/** The first to notice the bug: an assertion of the code, or a check of the simulator. */
type Witness = "assertion" | "outside";

/** The first violation that a mutant has caused. */
export interface Find {
  readonly property: string;
  readonly text: string;
  readonly seed: number;
  readonly witness: Witness;
  /** The bounds and the number of moves, if the model checker has found it. */
  readonly within?: string;
}

/** The result of the search for a mutant. */
export interface Hunt {
  readonly found: Find | undefined;
  /** Number of seeds that were run. */
  readonly seeds: number;
  readonly seconds: number;
  /** Number of seeds that ended with an error such as a TypeError, or never ended. They do not count as found. */
  readonly spoilt: number;
  /** Whether the time was over before all seeds were run. */
  readonly isLate?: boolean;
}

interface SeedLine {
  readonly seed: number;
  readonly violation: { readonly property: string; readonly text: string } | undefined;
}

/** If no seed ends for this long, the simulator is in an endless loop. */
const STUCK_AFTER_MS = 120_000;
/** Maximum number of restarts after the simulator hangs or crashes. */
const MAX_RESTARTS = 5;

/** Runs the simulator with a mutant until it finds a violation or the budget is used up. */
export async function hunt(
  folder: string,
  { profile = "default" }: Pick<Mutant, "profile">,
  { seeds, seconds, workers }: Budget,
  firstSeed: number = 1,
): Promise<Hunt> {
  const begin = performance.now();
  const elapsed = (): number => (performance.now() - begin) / 1000;
  let run = 0;
  let spoilt = 0;
  for (let restarts = 0; restarts <= MAX_RESTARTS && run < seeds; restarts += 1) {
    const left = Math.max(0, seconds - elapsed());
    const part = await runSeeds(folder, {
      profile,
      first: firstSeed + run,
      count: seeds - run,
      workers,
      left,
    });
    run += part.run;
    spoilt += part.spoilt;
    const { found, isLate } = part;
    if (found !== undefined || isLate || run >= seeds)
      return { found, seeds: run, seconds: elapsed(), spoilt, isLate };
    // Skip the seeds that were running when the simulator was killed or crashed.
    run += workers;
    spoilt += workers;
  }
  return { found: undefined, seeds: run, seconds: elapsed(), spoilt };
}

interface Part {
  readonly run: number;
  readonly spoilt: number;
  readonly found: Find | undefined;
  readonly isLate: boolean;
}

async function runSeeds(
  folder: string,
  plan: {
    readonly profile: string;
    readonly first: number;
    readonly count: number;
    readonly workers: number;
    readonly left: number;
  },
): Promise<Part> {
  const { profile, first, count, workers, left } = plan;
  const args = ["--profile", profile, "--seed", first, "--runs", count, "--workers", workers].map(
    String,
  );
  const child = spawn(
    process.execPath,
    [join(folder, "dist", "sim", "main.js"), "--json", ...args],
    { stdio: ["ignore", "pipe", "ignore"] },
  );
  let run = 0;
  let spoilt = 0;
  let found: Find | undefined;
  let isLate = false;
  const late = setTimeout(() => {
    isLate = true;
    child.kill("SIGKILL");
  }, left * 1000);
  let stuck = setTimeout(() => child.kill("SIGKILL"), STUCK_AFTER_MS);
  // `readline` would also end a line at U+2028, which JSON does not escape.
  for await (const line of linesOf(child.stdout)) {
    clearTimeout(stuck);
    stuck = setTimeout(() => child.kill("SIGKILL"), STUCK_AFTER_MS);
    const result = seedLine(line);
    if (result === undefined || found !== undefined) continue;
    run += 1;
    if (result.violation === undefined) continue;
    const witness = witnessOf(result.violation);
    if (witness === undefined) {
      spoilt += 1;
      continue;
    }
    found = { ...result.violation, seed: result.seed, witness };
    child.kill("SIGKILL");
  }
  clearTimeout(late);
  clearTimeout(stuck);
  await exited(child);
  return { run, spoilt, found, isLate };
}

/** Returns who noticed a violation, or `undefined` if the program only failed with an error such as a TypeError. */
export function witnessOf({
  property,
  text,
}: {
  property: string;
  text: string;
}): Witness | undefined {
  // The types of a mutant are not checked, so it can use a name that no longer exists.
  if (/ is not (?:defined|a function)/.test(text)) return undefined;
  if (property !== "no-unexpected-stop" && property !== "no-uncaught-error") return "outside";
  if (/\b(TypeError|RangeError|ReferenceError|SyntaxError)\b/.test(text)) return undefined;
  return "assertion";
}

function seedLine(line: string): SeedLine | undefined {
  const value: unknown = JSON.parse(line);
  if (typeof value !== "object" || value === null) return undefined;
  if (!("seed" in value) || typeof value.seed !== "number" || !("verdict" in value))
    return undefined;
  const { seed } = value;
  if (!("violation" in value) || typeof value.violation !== "object" || value.violation === null)
    return { seed, violation: undefined };
  const { violation } = value;
  const property = "property" in violation ? String(violation.property) : "unnamed";
  const text = "text" in violation ? String(violation.text) : "";
  return { seed, violation: { property, text } };
}

function exited(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return Promise.resolve();
  return new Promise((resolve) => child.once("close", () => resolve()));
}
