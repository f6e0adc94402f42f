/** Random faults with real nodes. `SEED=7 npx vitest run test/raft/node/chaos.test.ts` repeats the run with seed 7. */

import { env } from "node:process";
import { expect, test } from "vitest";
import { runChaos, conditionsOf } from "./support/chaos.ts";
import type { Totals } from "./support/chaos.ts";

const FIRST = Number(env["SEED"] ?? 1);

test.each([
  [6, "@slow"],
  [30, "@nightly"],
])(
  "no acknowledged command is lost and no rejected command is applied despite crashes, partitions and message loss, with %i seeds %s",
  async (seeds) => {
    const count = Number(env["SEEDS"] ?? (env["SEED"] === undefined ? seeds : 1));
    const runs: Totals[] = [];
    for (let seed = FIRST; seed < FIRST + count; seed += 1) {
      try {
        runs.push(await runChaos(seed, conditionsOf(seed)));
      } catch (cause) {
        throw new Error(
          `seed ${seed}; repeat it with: SEED=${seed} npx vitest run test/raft/node/chaos.test.ts\n${JSON.stringify(conditionsOf(seed))}`,
          { cause },
        );
      }
    }

    // Checks that enough happened in these runs.
    if (count < 20) return;
    const total = (of: keyof Totals): number => runs.reduce((sum, run) => sum + run[of], 0);
    expect(total("applied")).toBeGreaterThan(count * 10);
    expect(total("rejected")).toBeGreaterThan(count * 10);
    expect(total("unknown")).toBeGreaterThan(count);
    expect(total("reads")).toBeGreaterThan(count);
    expect(total("leaders")).toBeGreaterThan(count);
    expect(total("restored")).toBeGreaterThan(count / 4);
  },
);
