/** Looks into the bundles that the package ships. */

import { readFileSync } from "node:fs";
import { cp, symlink } from "node:fs/promises";
import { join } from "node:path";
import { temporaryFolder } from "../tools/cli/support.ts";
import { ROOT } from "../support/paths.ts";

/** Copies the bundles into a project that has only the dependencies of the package. Returns the path of the `quorate` command. */
export async function installedCopy(): Promise<string> {
  const modules = join(await temporaryFolder(), "node_modules");
  for (const name of ["package.json", "dist/bundles"])
    await cp(join(ROOT, name), join(modules, "quorate", name), { recursive: true });
  const { dependencies } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")) as {
    readonly dependencies: object;
  };
  for (const name of Object.keys(dependencies))
    await symlink(join(ROOT, "node_modules", name), join(modules, name), "junction");
  return join(modules, "quorate/dist/bundles/src/tools/cli/main.js");
}

/** Returns the modules in a bundle. The bundler names each one in a comment. */
export function modulesIn(bundle: string | URL): string[] {
  return readFileSync(bundle, "utf8").match(/(?<=^\/\/ )dist\/.*\.js$/gm) ?? [];
}
