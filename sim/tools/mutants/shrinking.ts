/** Measures how small the simulator can shrink the run of a mutant, and how long that takes. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { plural } from "../../simulator/util/plural.ts";
import { decisionsOf } from "../../simulator/schedule/schedule-edits.ts";
import type { Schedule } from "../../simulator/schedule/schedule.ts";
import type { Find } from "./hunt.ts";
import type { Mutant } from "./mutant.ts";

export interface Shrinking {
  readonly nodes: number;
  /** Number of faults and operations. */
  readonly decisions: number;
  /** Time from the start of the simulator to the finished story. */
  readonly seconds: number;
}

/** Limits for a story that is easy to understand. */
const MAX_NODES = 3;
const MAX_DECISIONS = 12;

/** Additional time for running the seed and writing the story. */
const GRACE_SECONDS = 60;

/** Shrinks the run of a seed with the mutant's own simulator. Returns `undefined` if that fails. */
export async function shrinkFind(
  folder: string,
  { profile = "default" }: Pick<Mutant, "profile">,
  { seed }: Find,
  seconds: number,
): Promise<Shrinking | undefined> {
  const begin = performance.now();
  const out = join(folder, "stories");
  const main = join(folder, "dist", "sim", "main.js");
  const args = ["--profile", profile, "--seed", String(seed)];
  args.push("--shrink", String(seconds), "--out", out);
  const child = spawn(process.execPath, [main, ...args], { stdio: "ignore" });
  const late = setTimeout(() => child.kill("SIGKILL"), (seconds + GRACE_SECONDS) * 1000);
  const [code] = (await once(child, "close")) as [number | null];
  clearTimeout(late);
  // Exit code 1: the simulator has found a violation and written its story.
  if (code !== 1) return undefined;
  const name = readdirSync(out).find((each) => each.endsWith(".json"));
  if (name === undefined) return undefined;
  const schedule = JSON.parse(readFileSync(join(out, name), "utf8")) as Schedule;
  return {
    nodes: schedule.nodes,
    decisions: decisionsOf(schedule),
    seconds: (performance.now() - begin) / 1000,
  };
}

export function shrinkingText(shrinking: Shrinking | undefined): string {
  if (shrinking === undefined) return "     not shrunk";
  const { nodes, decisions, seconds } = shrinking;
  return `     shrunk to ${plural(nodes, "node")} and ${plural(decisions, "decision")} in ${seconds.toFixed(1)} s`;
}

/** Returns how many mutants have an easy story. `within` is the time limit per mutant, in seconds. */
export function shareText(all: readonly (Shrinking | undefined)[], within: number): string {
  const good = all.filter(
    (each) => each !== undefined && each.nodes <= MAX_NODES && each.decisions <= MAX_DECISIONS,
  );
  const share = all.length === 0 ? 0 : Math.floor((100 * good.length) / all.length);
  return `at most ${MAX_NODES} nodes and ${MAX_DECISIONS} decisions within ${within} s: ${good.length} of ${all.length} (${share} %)`;
}
