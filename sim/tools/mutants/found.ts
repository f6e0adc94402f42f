/** Reads and writes the table in `test/mutants/FOUND.md`, which has a seed that finds each known bug. */

import { readFileSync, writeFileSync } from "node:fs";
import type { Verdict } from "./table.ts";

const FILE = "test/mutants/FOUND.md";
const ROWS = /(?<=```text\n).*(?=\n```)/s;

export interface Listed {
  readonly property: string;
  readonly profile: string;
  /** `undefined` if the last search has not found the bug. */
  readonly seed: number | undefined;
}

export function listed(id: string): Listed | undefined {
  const row = RegExp(`^${id} +(\\S+) +(\\S+) +(\\d+)?`, "m").exec(readFileSync(FILE, "utf8"));
  if (row === null) return undefined;
  const [, property = "", profile = "", seed] = row;
  return { property, profile, seed: seed === undefined ? undefined : Number(seed) };
}

/** Replaces the row of a bug. */
export function record(verdict: Verdict, profile: string): void {
  if (verdict.type !== "killed" && verdict.type !== "survived") return;
  const { id, what, seeds } = verdict;
  const { property, seed } =
    verdict.type === "killed" ? verdict.found : { property: "-", seed: `>${seeds}` };
  const row = `${id.padEnd(4)} ${property.padEnd(26)} ${profile.padEnd(9)} ${String(seed).padStart(4)}  ${what}`;
  const withRow = (rows: string): string =>
    [...rows.split("\n").filter((each) => !each.startsWith(`${id} `)), row].toSorted().join("\n");
  writeFileSync(FILE, readFileSync(FILE, "utf8").replace(ROWS, withRow));
}
