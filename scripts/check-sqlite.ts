/**
 * Installs the packed package into `examples/sqlite`, and runs a script of that example: `test`, or the one that the argument names.
 * The example keeps its `node_modules` for the next run.
 */

import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const root = join(import.meta.dirname, "..");
const example = join(root, "examples/sqlite");
const scratch = mkdtempSync(join(tmpdir(), "quorate-sqlite-"));
process.on("exit", () => rmSync(scratch, { recursive: true }));

function npm(cwd: string, ...args: readonly string[]): void {
  // On Windows, only a shell can start the command `npm`.
  const { status } = spawnSync(process.execPath, [process.env.npm_execpath ?? "", ...args], {
    cwd,
    stdio: "inherit",
  });
  if (status !== 0) process.exit(status ?? 1);
}

npm(root, "pack", "--silent", "--pack-destination", scratch);
const tarball = join(scratch, ...readdirSync(scratch));
for (const old of ["dist", "node_modules/quorate"])
  rmSync(join(example, old), { recursive: true, force: true });
npm(example, "install", "--no-save", "--no-audit", "--no-fund", tarball);
npm(example, "run", process.argv[2] ?? "test");
