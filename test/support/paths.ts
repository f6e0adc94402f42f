/** Lists paths in the same form on each operating system. */

import { readdirSync } from "node:fs";
import { sep } from "node:path";

/** Returns the relative paths of all files and folders below `folder`, with `/` between their parts. */
export function pathsIn(folder: string): string[] {
  const paths = readdirSync(folder, { recursive: true, encoding: "utf8" });
  return paths.map((path) => path.replaceAll(sep, "/"));
}
