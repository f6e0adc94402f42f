/** Random runs of clusters that check the properties of figure 3. A failure prints the command that repeats its run. */

import { expect, test } from "vitest";
import { Chaos } from "./support/chaos.ts";

const FIRST = Number(process.env["CHAOS_SEED"] ?? 1);
const COUNT = Number(process.env["CHAOS_SEEDS"] ?? (process.env["CHAOS_SEED"] ? 1 : 60));
const STEPS = 2_000;

test(`a cluster keeps the properties of figure 3 and recovers in ${COUNT} random runs from seed ${FIRST} @slow`, () => {
  let committed = 0;
  for (let seed = FIRST; seed < FIRST + COUNT; seed += 1) {
    try {
      committed += new Chaos(seed).run(STEPS).recover().ghost.commitIndex;
    } catch (cause) {
      throw new Error(`CHAOS_SEED=${seed} npx vitest run test/raft/core/chaos.test.ts`, { cause });
    }
  }
  // Runs that commit almost nothing would not test anything.
  expect(committed).toBeGreaterThan(15 * COUNT);
});
