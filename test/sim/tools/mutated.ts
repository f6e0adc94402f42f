/** Makes a changed copy of the sources, which a test can import. */

import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { changed, type Change } from "../../../sim/tools/mutants/mutant.ts";

export function copyMutated(root: string, folder: string, changes: readonly Change[]): void {
  for (const name of ["src", "sim", "tsconfig.json", "package.json"])
    cpSync(join(root, name), join(folder, name), { recursive: true });
  symlinkSync(join(root, "node_modules"), join(folder, "node_modules"), "junction");
  for (const change of changes) {
    const path = join(folder, change.file);
    writeFileSync(path, changed(readFileSync(path, "utf8"), change));
  }
}
