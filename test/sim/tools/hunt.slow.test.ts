import { mkdirSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { hunt } from "../../../sim/tools/mutants/hunt.ts";

test("a violation is found although its text has a line separator of Unicode", async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "quorate-hunt-"));
  const violation = { property: "same-state", text: 'n1 has "a\u2028b"' };
  const line = JSON.stringify({ seed: 1, verdict: "violation", violation });
  mkdirSync(join(folder.path, "dist/sim"), { recursive: true });
  writeFileSync(join(folder.path, "dist/sim/main.js"), `console.log(${JSON.stringify(line)});`);

  const { found } = await hunt(folder.path, {}, { seeds: 1, seconds: 60, workers: 1 });

  expect(found).toEqual({ ...violation, seed: 1, witness: "outside" });
});
