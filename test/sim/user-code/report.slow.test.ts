/** Tests of the page that `simulate` writes. `test/sim/simulator/report` tests what such a page draws. */

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { simulate, type SimulationError } from "../../../sim/user-code/index.ts";
import { Hoarder, Tally, workload } from "./machines.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";

test("the page of simulate shows the run with the violation, or the first run if there is none", async () => {
  const folder = await temporaryFolder();
  const report = join(folder, "run.html");
  const right = { stateMachine: () => new Tally(), workload, members: 3, durationMs: 500, runs: 1 };
  const wrong = { ...right, stateMachine: () => new Hoarder(), runs: 20, shrinkRuns: 0 };

  await simulate({ ...right, report });
  const good = await readFile(report, "utf8");
  expect(good).toContain("<title>quorate simulation: seed 1,");
  expect(good).toContain("All properties held.");

  const found = await simulate({ ...wrong, report }).catch((error: SimulationError) => error);
  expect(found).toMatchObject({
    property: expect.stringMatching(/^(?:same-state|faithful-snapshots)$/),
    message: expect.stringContaining(report),
  });
  expect(await readFile(report, "utf8")).toMatch(
    /<b>(?:same-state|faithful-snapshots)<.b> is violated/,
  );

  // A page that cannot be written must not hide the violation.
  const nowhere = { report: join(report, "run.html"), runs: 1 };
  await expect(simulate({ ...wrong, ...nowhere, seed: found.seed })).rejects.toThrow(
    /^(?:same-state|faithful-snapshots): [^]*\n {2}report: \S+ cannot be written: /,
  );
  await expect(simulate({ ...right, ...nowhere })).rejects.toThrow(/^\S+ cannot be written: /);
});
