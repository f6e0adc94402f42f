/** The builds that the benchmark compares. */

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { importFrom } from "../../bench/quorate/build.ts";
import { temporaryFolder } from "../tools/cli/support.ts";

test.each([
  ["quorate/raft/client", "./raft/client"],
  ["quorate/integrations", "./integrations"],
] as const)("the benchmark finds %s in a build that exports it as %s", async (name, exported) => {
  const folder = await temporaryFolder();
  const manifest = { name: "quorate", exports: { [exported]: "./entry.mjs" } };
  await writeFile(join(folder, "package.json"), JSON.stringify(manifest));
  await writeFile(join(folder, "entry.mjs"), "export const isFound = true;");

  expect(await importFrom(folder, name)).toMatchObject({ isFound: true });
});
