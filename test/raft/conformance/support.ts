/** Runs the cases of a conformance suite and returns the names of those that fail. */

import type { ConformanceCase } from "../../../src/store/testing/index.ts";

export async function failedCases(cases: readonly ConformanceCase[]): Promise<readonly string[]> {
  const failed: string[] = [];
  for (const { name, run } of cases) {
    await run({ skip() {} }).catch(() => failed.push(name));
  }
  return failed;
}
