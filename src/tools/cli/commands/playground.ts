/** `quorate playground`: writes the page on which Raft runs in a browser. */

import { readFile, writeFile } from "node:fs/promises";
import { pathToFileURL } from "node:url";
import type { Command } from "commander";
import { messageOf } from "../../../raft/errors.ts";
import { UsageError } from "../failures.ts";
import { print } from "../terminal.ts";

export function playground(command: Command): void {
  command
    .description(
      `Writes the playground and prints a link to it. It is one HTML file, which needs no server and no network. Open it in a browser to
crash nodes, cut links, take a lesson on Raft, or see the simulator catch a known bug.`,
    )
    .option("--out <FILE>", "the file to write or replace", "quorate-playground.html")
    .action(async ({ out }) => {
      const manifest = import.meta.resolve("quorate/package.json");
      const page = await readFile(new URL("dist/bundles/playground.html", manifest));
      await writeFile(out, page).catch((error: unknown) => {
        throw new UsageError(`--out ${out} cannot be written: ${messageOf(error)}`);
      });
      print(`Open this link in a browser, and press "Next" to follow the first lesson:\n`);
      print(`  ${pathToFileURL(out).href}`);
    });
}
