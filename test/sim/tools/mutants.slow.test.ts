import { execFile } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { listed } from "../../../sim/tools/mutants/found.ts";
import { changed, WITHOUT_ASSERTIONS } from "../../../sim/tools/mutants/mutant.ts";
import { row, scoreOf } from "../../../sim/tools/mutants/table.ts";
import { mutants } from "./mutants.support.ts";
import { ROOT } from "../../support/paths.ts";

describe("mutants", () => {
  test.each(mutants.map((mutant) => [mutant.id, mutant] as const))(
    "mutant %s replaces text that occurs exactly once in the sources",
    (_, { changes }) => {
      const all = [...changes, ...WITHOUT_ASSERTIONS];
      for (const { file } of all) {
        const own = all.filter((change) => change.file === file);
        const source = own.reduce(changed, readFileSync(join(ROOT, file), "utf8"));
        // A module that a mutant imports can have moved.
        for (const [, path = ""] of source.matchAll(/from "(\..*)";/g))
          expect(existsSync(join(ROOT, file, "..", path)), path).toBe(true);
      }
    },
  );

  test("each mutant has a seed in FOUND.md, except those that its text explains", () => {
    const withoutSeed = mutants.map(({ id }) => id).filter((id) => listed(id)?.seed === undefined);

    expect(withoutSeed).toEqual(["M02", "M13", "M33", "N18"]);
  });

  test("the error names the file if the text to replace is missing", () => {
    expect(() => changed("a", { file: "quorum.ts", find: "b", replace: "c" })).toThrow(
      "quorum.ts must contain this text once, not 0 times",
    );
  });
});

test.each([
  ["--workers", "65", "--workers must be a whole number from 1 to 64, not 65"],
  ["--seconds", "3000000", "--seconds must be a whole number from 1 to 86400, not 3000000"],
  ["--shrink", "100000", "--shrink must be a whole number from 0 to 86400, not 100000"],
  ["--profile", "fast", "--profile must be one of default, calm"],
  ["--seeds", "2e3", "--seeds must be a whole number from 1 to 10000000, not 2e3"],
])("npm run mutants refuses %s %s", async (option, value, text) => {
  const program = join(ROOT, "dist", "sim", "tools", "mutants", "main.js");
  // This mutant waits for a missing feature, so it would not be run.
  const args = [program, "--only", "N18", option, value];
  const ended: unknown = await promisify(execFile)(process.execPath, args, { cwd: ROOT }).catch(
    (error: unknown) => error,
  );
  expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining(text) as string });
});

test("the score counts mutants that can be found, and waiting ones separately", () => {
  const named = { what: "", breaks: [] };
  const spent = { seeds: 1, seconds: 1, spoilt: 0 };
  const found = { property: "one-leader-per-term", text: "", seed: 1, witness: "outside" } as const;
  const score = scoreOf([
    { ...named, ...spent, id: "A", type: "killed", found },
    { ...named, ...spent, id: "B", type: "survived" },
    { ...named, id: "C", type: "waiting", reason: "" },
    { ...named, id: "D", type: "broken", reason: "" },
    { ...named, id: "E", type: "equivalent", reason: "" },
  ]);
  expect(score.text).toBe("killed 1 of 3, 1 waiting");
});

test("a mutant is only called not found if the time was enough for all seeds", () => {
  const verdict = {
    id: "A",
    what: "",
    breaks: [],
    type: "survived",
    seeds: 60,
    spoilt: 0,
  } as const;
  expect(row({ ...verdict, seconds: 90 })).toContain("NOT FOUND");
  expect(row({ ...verdict, seconds: 200, isLate: true })).toContain("TIME OVER");
});
