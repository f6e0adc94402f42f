/** Builds a mutant: a copy of the build in a folder of its own, in which the changed files are compiled again. */

import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { transformSync } from "rolldown/utils";
import { changed, type Change } from "./mutant.ts";

const BUILD = ["dist/src", "dist/sim", "package.json"];

/** Copies the files from which all mutants are made, so that later edits do not affect the run. */
export function takeSources(project: string, folder: string): void {
  copy([...BUILD, "src", "sim", "tsconfig.json"], project, folder);
}

/** Builds a mutant in `folder`, without checking its types. Throws if a text to replace is not found exactly once, or for a syntax error. */
export function build(
  project: string,
  sources: string,
  folder: string,
  changes: readonly Change[],
): void {
  const read = (file: string): string => readFileSync(join(sources, file), "utf8");
  copy(BUILD, sources, folder);
  symlinkSync(join(project, "node_modules"), join(folder, "node_modules"), "junction");
  for (const file of new Set(changes.map((change) => change.file))) {
    const source = changes.filter((change) => change.file === file).reduce(changed, read(file));
    const compiled = transformSync(file, source, {
      tsconfig: join(sources, "tsconfig.json"),
      // An older target would replace `using` by a helper from a package that is not installed.
      target: "esnext",
    });
    const [error] = compiled.errors;
    if (error !== undefined) throw error;
    const code = compiled.code.replaceAll(/("\.[^"\n]+)\.ts"/g, '$1.js"');
    writeFileSync(join(folder, "dist", file.replace(/ts$/, "js")), code);
  }
}

function copy(names: readonly string[], from: string, to: string): void {
  for (const name of names) cpSync(join(from, name), join(to, name), { recursive: true });
}
