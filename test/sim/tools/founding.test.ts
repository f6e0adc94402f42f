/** Explores the founding of a cluster with the real protocol, and with a bug in it. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { expect, test } from "vitest";
import { exploreFounding } from "../../../sim/tools/model-checker/founding.ts";
import { copyMutated } from "./mutated.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));
const three = [["abc"], ["abc"], ["abc"]];

test.each([
  ["three members and a crash", { lists: three, crashes: 1, wipes: 0, attempts: 2 }],
  [
    "two members, a crash and a lost disk",
    { lists: [["ab"], ["ab"]], crashes: 1, wipes: 1, attempts: 2 },
  ],
  ["a member alone and a crash", { lists: [["a"]], crashes: 1, wipes: 0, attempts: 2 }],
  [
    "a restart with another list",
    {
      lists: [["ab", "abc"], ["abc"], ["abc"]],
      crashes: 1,
      wipes: 0,
      attempts: 2,
    },
  ],
])("rule 74: %s found one cluster or say why not", (_, setup) => {
  const { isWhole, founded, found } = exploreFounding(setup);
  expect(found).toBeUndefined();
  expect(isWhole).toBe(true);
  expect(founded).toBeGreaterThan(0);
});

test("rule 74: three members with different lists found no cluster", () => {
  const lists = [["abc"], ["abc"], ["ac"]];
  const { isWhole, founded, found } = exploreFounding({ lists, crashes: 1, wipes: 1, attempts: 2 });
  expect({ isWhole, founded, found }).toEqual({ isWhole: true, founded: 0, found: undefined });
});

test.each([
  [
    "any other record",
    "old.members[0]?.id === record.members[0]?.id && record.attempt > old.attempt",
    "old.clusterUid !== record.clusterUid",
    1,
  ],
  [
    "a later record of another coordinator's disk",
    "old.members[0]?.id === record.members[0]?.id && record.attempt > old.attempt",
    "record.attempt > old.attempt",
    2,
  ],
])("explore finds two clusters if a disk takes %s", async (_, find, replace, wipes) => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-founding-"));
  try {
    copyMutated(root, folder, [{ file: "src/raft/core/founding.ts", find, replace }]);
    const url = pathToFileURL(join(folder, "sim", "tools", "model-checker", "founding.ts")).href;
    const changed = (await import(url)) as { exploreFounding: typeof exploreFounding };
    const setup = { lists: [["ab"], ["ab"]], crashes: 0, wipes, attempts: 2 };
    expect(exploreFounding(setup).found).toBeUndefined();
    const { found } = changed.exploreFounding(setup);
    expect(found?.violation.property).toBe("S28");
    expect(found?.violation.message).toMatch(/^b.* is in two clusters: a.1#. and a.2#.$/);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});
