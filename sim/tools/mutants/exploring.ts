/** Runs the model checker on a mutant, with one set of bounds after the other, until a property is violated. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { witnessOf, type Hunt } from "./hunt.ts";
import type { Mutant } from "./mutant.ts";

/** The sets of bounds. Events that a set does not mention are those of `DEFAULT_BOUNDS`: two elections and nothing else. */
const BOUNDS: readonly (readonly string[])[] = [
  ["--proposals", "1"],
  ["--heartbeats", "2"],
  ["--crashes", "1", "--slow-writes", "1"],
  ["--timeouts", "1", "--proposals", "1", "--heartbeats", "1", "--snapshots", "1"],
  ["--pre-vote"],
  ["--proposals", "1", "--timeouts", "3"],
  ["--nodes", "4"],
];
const DEFAULT_BOUNDS = ["--proposals", "0", "--crashes", "0", "--slow-writes", "0"];
/**
 * Maximum number of states per set, for the first and the second round. With suitable bounds maxStates mutants are found
 * quickly, so all sets are first tried briefly.
 */
const MAX_STATES = [40_000, 400_000] as const;

/** Additional time before the process is killed, because the model checker looks at the time only now and then. */
const GRACE_SECONDS = 60;

/** The exit code of the model checker for options that it does not know. */
const INVALID_OPTIONS = 2;

/** Returns whether the model checker can find the mutant: it runs only the core, and does not change the members here. */
export function isExplorable({ changes, profile }: Mutant): boolean {
  return profile === undefined && changes.some(({ file }) => file.startsWith("src/core/"));
}

/** Tries all sets of bounds. Each try gets an equal part of `seconds`. */
export async function exploreAll(folder: string, seconds: number): Promise<Hunt> {
  let states = 0;
  let spent = 0;
  const tries = MAX_STATES.flatMap((maxStates) => BOUNDS.map((bounds) => ({ maxStates, bounds })));
  for (const { maxStates, bounds } of tries) {
    const share = Math.max(1, Math.floor(seconds / tries.length));
    const result = await exploreWithin(
      folder,
      [...bounds, "--max-states", String(maxStates)],
      share,
    );
    if (result === undefined) continue;
    states += result.states;
    spent += result.seconds;
    const { violation, depth } = result;
    const witness = violation && witnessOf(violation);
    if (violation === undefined || witness === undefined) continue;
    const within = `${bounds.join(" ")}: ${depth} moves`;
    const found = { ...violation, seed: 0, witness, within };
    return { found, seeds: states, seconds: spent, spoilt: 0 };
  }
  return { found: undefined, seeds: states, seconds: spent, spoilt: 0 };
}

interface Explored {
  readonly states: number;
  readonly depth: number;
  readonly seconds: number;
  readonly violation?: { readonly property: string; readonly text: string };
}

/** Returns `undefined` if the process was killed, because a core can be in an endless loop. */
async function exploreWithin(
  folder: string,
  bounds: readonly string[],
  seconds: number,
): Promise<Explored | undefined> {
  const main = join(folder, "dist", "sim", "tools", "model-checker", "main.js");
  const args = [main, "--json", ...DEFAULT_BOUNDS, ...bounds, "--seconds", String(seconds)];
  const child = spawn(process.execPath, args, {
    stdio: ["ignore", "pipe", "inherit"],
    timeout: (seconds + GRACE_SECONDS) * 1000,
    killSignal: "SIGKILL",
  });
  const [output] = await Promise.all([text(child.stdout), once(child, "close")]);
  if (output !== "") return JSON.parse(output) as Explored;
  if (child.exitCode === INVALID_OPTIONS)
    throw new Error(`the model checker refuses the options ${bounds.join(" ")}`);
  return undefined;
}
