/** Small applications that use the built package. */

import { execFile } from "node:child_process";
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { temporaryFolder } from "../../tools/cli/support.ts";
import { ROOT } from "../../support/paths.ts";

type Files = Readonly<Record<string, string>>;

/** A TypeScript file with a module. */
export const SHOP = `
  import { defineModule, table } from "quorate";

  export const counter = defineModule("counter", {
    tables: { totals: table<number>() },
    commands: {
      add({ totals }, by: number) {
        totals.set("all", (totals.get("all") ?? 0) + by);
        return totals.get("all");
      },
    },
  });`;

/** Returns a program that embeds `SHOP` from the file with this name, and prints 5. */
export function serviceFor(name: string): string {
  return `
    import { embed } from "quorate";
    import { counter } from "${name}";

    const db = await embed({ modules: new URL("${name}", import.meta.url) });
    console.log(await db.use(counter).add(5));
    await db.close();`;
}

/** Returns a new folder with these files, in which the package is installed. */
export async function application(files: Files): Promise<string> {
  const folder = await temporaryFolder();
  await mkdir(join(folder, "node_modules"));
  await symlink(ROOT, join(folder, "node_modules/quorate"), "junction");
  for (const [name, text] of Object.entries({ "package.json": '{ "type": "module" }', ...files }))
    await writeFile(join(folder, name), text);
  return folder;
}

/** Runs Node in a new application, and returns standard output. */
export async function run(files: Files, ...operands: readonly string[]): Promise<string> {
  const options = { cwd: await application(files), timeout: 50_000 };
  return (await promisify(execFile)(process.execPath, operands, options)).stdout.trim();
}
