/** The root of the repository, and paths in the same form on each operating system. */

import { readdirSync } from "node:fs";
import { sep } from "node:path";
import { fileURLToPath } from "node:url";

export const ROOT = fileURLToPath(new URL("../..", import.meta.url));

/** Returns the relative paths of all files and folders below `folder`, with `/` between their parts. */
export function pathsIn(folder: string): string[] {
  const paths = readdirSync(folder, { recursive: true, encoding: "utf8" });
  return paths.map((path) => path.replaceAll(sep, "/"));
}
