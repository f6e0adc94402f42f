/** Finds the files of the benchmark, in a checkout and in the bundles of the package. */

import { createRequire } from "node:module";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";

/** The folder with the package.json of this build. */
export const PACKAGE_FOLDER: string = dirname(
  createRequire(import.meta.url).resolve("quorate/package.json"),
);

/** Returns the path of a built module of this folder, such as `core/main.js`. `PROGRAMS` in `scripts/bundle.ts` must list it. */
export function programPath(name: string): string {
  return fileURLToPath(new URL(`./${name}`, import.meta.url));
}
