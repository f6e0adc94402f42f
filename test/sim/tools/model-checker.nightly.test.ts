/** Tests the model checker with lost disks. */

import { expect, test } from "vitest";
import { explore } from "../../../sim/tools/model-checker/explore.ts";
import { setupOf, copyWith } from "./model-checker.support.ts";

test("rule 73: a lost disk leads to a second leader or loses a committed entry only if servers with an empty disk vote", async () => {
  const change = { before: [0, 1, 2], after: [0, 2] };
  const find = "  return configurationOf(state).voters.length > 0;";
  const changed = await copyWith("empty-disk", [
    { file: "src/core/election.ts", find, replace: "  return true;" },
  ]);
  for (const [setup, message] of [
    [setupOf(3, { timeouts: 2, wipes: 1 }), /^n\d and n\d both lead term 1$/],
    [
      { ...setupOf(3, { timeouts: 1, wipes: 1 }), change },
      /^n2 leads term 2 without entry 3.1, which was committed in term 1$/,
    ],
  ] as const) {
    expect(changed.explore(setup).found?.violation.message).toMatch(message);
    expect(explore(setup)).toMatchObject({ isWhole: true, found: undefined });
  }
});
