/** Looks into the bundles that the package ships. */

import { readFileSync } from "node:fs";

/** Returns the modules in a bundle. The bundler names each one in a comment. */
export function modulesIn(bundle: string | URL): string[] {
  return readFileSync(bundle, "utf8").match(/(?<=^\/\/ )dist\/.*\.js$/gm) ?? [];
}
