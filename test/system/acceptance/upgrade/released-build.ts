/** Builds the last release from the history of the repository, with its own dependencies. */

import { execFile } from "node:child_process";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { ROOT } from "../../../support/paths.ts";

/** The commit of 0.4.0. */
const RELEASE = "c9bcb2faa";

/** Writes the build to an empty folder. Needs the npm registry, and a clone that is not shallow. */
export async function writeReleasedBuild(folder: string): Promise<void> {
  const run = (program: string, ...operands: readonly string[]): Promise<unknown> =>
    promisify(execFile)(program, operands, { cwd: folder });
  const archive = join(folder, "release.tar");
  await run("git", "-C", ROOT, "archive", "--output", archive, RELEASE);
  await run("tar", "-xf", archive);
  await rm(archive);
  await run("npm", "ci", "--no-audit", "--ignore-scripts");
  await run(process.execPath, "scripts/build.mjs");
}
