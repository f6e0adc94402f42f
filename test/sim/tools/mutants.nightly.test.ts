/** Compiles all mutants, and checks the table of their results. */
import { execFile, spawnSync } from "node:child_process";
import { cpSync, readFileSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, expect, test } from "vitest";
import { takeSources } from "../../../sim/tools/mutants/build.ts";
import { changed } from "../../../sim/tools/mutants/mutant.ts";
import { mutants } from "./mutants.support.ts";
import { ROOT } from "../../support/paths.ts";

const folder = mkdtempSync(join(tmpdir(), "quorate-mutants-test-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

// A mutant that uses a former name throws. If something catches that error, the simulator finds another bug than the intended one.
test("the changed sources of all mutants have valid types", () => {
  const project = join(folder, "types");
  takeSources(ROOT, project);
  symlinkSync(join(ROOT, "node_modules"), join(project, "node_modules"), "junction");
  for (const { id, changes } of mutants) {
    for (const { file } of changes) {
      const own = changes.filter((change) => change.file === file);
      const source = own.reduce(changed, readFileSync(join(ROOT, file), "utf8"));
      writeFileSync(join(project, file.replace(/ts$/, `${id}.ts`)), source);
    }
  }

  const tsc = join(ROOT, "node_modules", "typescript", "bin", "tsc");
  const options = ["--noEmit", "--noUnusedLocals", "false", "--noUnusedParameters", "false"];
  const result = spawnSync(process.execPath, [tsc, ...options], { cwd: project, encoding: "utf8" });

  expect(result).toMatchObject({ stdout: "", status: 0 });
});

test("--check fails for a row of the table that is wrong, and --record corrects it", async () => {
  for (const name of [
    "src",
    "sim",
    "dist",
    "package.json",
    "tsconfig.json",
    "test/mutants/R08.json",
  ])
    cpSync(join(ROOT, name), join(folder, name), { recursive: true });
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"), "junction");
  writeFileSync(
    join(folder, "test/mutants/FOUND.md"),
    "```text\nR08  one-leader-per-term   raft  1  wrong\n```\n",
  );
  const run = (option: string) =>
    promisify(execFile)(process.execPath, ["dist/sim/tools/mutants/main.js", option], {
      cwd: folder,
    });

  await expect(run("--check")).rejects.toMatchObject({ code: 1 });
  await run("--record");
  // This bug has no row, so there is nothing to check.
  cpSync(join(ROOT, "test/mutants/M33.json"), join(folder, "test/mutants/M33.json"));

  expect((await run("--check")).stdout).toContain("killed 1 of 1");
});
