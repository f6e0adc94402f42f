/**
 * The build from which the tests of this folder upgrade.
 *
 *     npm run test:upgrade                        from the last release, 0.2.0
 *     COMMIT=HEAD~5 npm run test:upgrade          from another commit
 *     BUILD=../old npm run test:upgrade           from a checkout of that commit which is built already
 *
 * To build the earlier commit takes half a minute, and needs the history of the repository and the npm registry. So these tests are
 * not a part of `npm test`.
 */

import { execFile } from "node:child_process";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

/** Version 0.2.0. */
export const FIRST_RELEASE = "c31c0c16";

export const commit: string = process.env["COMMIT"] ?? FIRST_RELEASE;

export const TIMEOUT_MS: number = 20 * 60_000;

export const ROOT: string = fileURLToPath(new URL("../../../..", import.meta.url));

const run = promisify(execFile);

/** Returns the folder of the earlier build, and a function that removes it unless `BUILD` names it. */
export async function earlierBuild(): Promise<[checkout: string, remove: () => Promise<void>]> {
  const built = process.env["BUILD"];
  if (built !== undefined) return [resolve(built), () => Promise.resolve()];
  const folder = await mkdtemp(join(tmpdir(), "quorate-test-"));
  const [archive, checkout] = [join(folder, "source.tar"), join(folder, "source")];
  await mkdir(checkout);
  await run("git", ["archive", "--output", archive, commit], { cwd: ROOT });
  await run("tar", ["-xf", archive, "-C", checkout]);
  await run("npm", ["ci", "--no-audit", "--no-fund"], { cwd: checkout });
  await run("npm", ["run", "build"], { cwd: checkout });
  return [checkout, () => rm(folder, { recursive: true })];
}
