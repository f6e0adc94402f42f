/** The builds that the benchmark compares. */

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { importFrom } from "../../bench/quorate/build.ts";

test.each([
  ["quorate/raft/client", "./raft/client"],
  ["quorate/integrations", "./integrations"],
] as const)("the benchmark finds %s in a build that exports it as %s", async (name, exported) => {
  const folder = await mkdtemp(join(tmpdir(), "quorate-build-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const manifest = { name: "quorate", exports: { [exported]: "./entry.mjs" } };
  await writeFile(join(folder, "package.json"), JSON.stringify(manifest));
  await writeFile(join(folder, "entry.mjs"), "export const isFound = true;");

  expect(await importFrom(folder, name)).toMatchObject({ isFound: true });
});
