/** Tests of the files that a violation leaves. */

import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { explain } from "../../../../sim/simulator/report/explain.ts";
import { scheduleIn } from "../../../../sim/simulator/schedule/schedule-file.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { commandOf } from "../../../../sim/simulator/batch/seed-run.ts";
import { PROGRAM_TYPES } from "../../../../sim/simulator/store/features/features.ts";

test("explain writes a report and a schedule with the violation, named after the original seed", async () => {
  const folder = await mkdtemp(join(tmpdir(), "quorate explain-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const schedule = generate(6, { profile: "calm", nodes: 3, durationMs: 300 });
  const violation = {
    property: "leader-completeness",
    text: "a lie",
    node: 1,
    step: 10,
    timeUs: 290_000,
  };
  const story = await explain(schedule, violation, {
    seconds: 0,
    folder,
    onProgress: () => undefined,
  });

  const files = (await readdir(folder)).toSorted();
  expect(files.map((file) => file.slice(file.indexOf(".")))).toEqual([".html", ".json"]);
  expect(scheduleIn(join(folder, "leader-completeness-seed-6.json"), PROGRAM_TYPES)).toMatchObject({
    nodes: 3,
    violated: "leader-completeness: a lie",
  });
  const page = await readFile(join(folder, files[0] ?? ""), "utf8");
  expect(page).toContain("<h1>quorate simulation: seed 6, shrunk, profile calm, 3 nodes</h1>");
  expect(story).toContain("seed 6, shrunk in");
  // The printed commands must also work if the name of the folder contains spaces.
  expect(story).toContain(
    `--schedule '${join(folder, "leader-completeness-seed-6.json")}'   (hash`,
  );
  expect(story).toContain(
    `mv '${join(folder, "leader-completeness-seed-6.json")}' test/sim/regressions/`,
  );
});

test.each([
  ["runs/leader-completeness-seed-6.json", "runs/leader-completeness-seed-6.json"],
  ["it's mine.json", String.raw`'it'\''s mine.json'`],
  ["$HOME.json", "'$HOME.json'"],
])("the replay command for %s quotes the file name", (file, word) => {
  const task = { seed: 6, nodes: 3, profile: "calm", seconds: 1, rate: undefined, file } as const;
  expect(commandOf(task)).toBe(`npm run sim -- --schedule ${word}`);
});
