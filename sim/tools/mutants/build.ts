/** Builds a mutant: a copy of the sources in a folder of its own, changed and compiled. */

import { execFile } from "node:child_process";
import { cpSync, mkdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { mutate } from "./mutant.ts";
import type { Change } from "./mutant.ts";

/** Compiler options. A mutant may leave code unused or unreachable; otherwise it must compile. */
const FLAGS = [
  "--noUnusedLocals",
  "false",
  "--noUnusedParameters",
  "false",
  "--allowUnreachableCode",
  "true",
  "--declaration",
  "false",
  "--isolatedDeclarations",
  "false",
];

/** Copies the sources from which all mutants are made, so that later edits do not affect the run. */
export function takeSources(project: string, folder: string): void {
  mkdirSync(folder, { recursive: true });
  for (const name of ["src", "sim", "tsconfig.json", "package.json"])
    cpSync(join(project, name), join(folder, name), { recursive: true });
}

/**
 * Builds a mutant in `folder`. Rejects if a text to replace is not found exactly once, or if the result does not
 * compile.
 */
export async function build(
  project: string,
  sources: string,
  folder: string,
  changes: readonly Change[],
): Promise<void> {
  cpSync(sources, folder, { recursive: true });
  symlinkSync(join(project, "node_modules"), join(folder, "node_modules"));
  mkdirSync(join(folder, "bench"), { recursive: true });
  mutate(folder, changes);
  cpSync(
    join(sources, "sim/simulator/report/page"),
    join(folder, "dist/sim/simulator/report/page"),
    {
      recursive: true,
    },
  );
  const compiler = join(project, "node_modules", "typescript", "bin", "tsc");
  try {
    await promisify(execFile)(process.execPath, [compiler, "-p", "tsconfig.json", ...FLAGS], {
      cwd: folder,
    });
  } catch (error) {
    const output =
      typeof error === "object" && error !== null && "stdout" in error ? error.stdout : error;
    throw new Error(`the mutant does not compile:\n${String(output)}`, { cause: error });
  }
}
