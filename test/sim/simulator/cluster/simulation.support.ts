/** Declares tests of whole runs. */

import { describe, expect, test } from "vitest";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { runProfile } from "../../../../sim/simulator/profiles/run.ts";
import { PROFILES } from "../../../../sim/simulator/schedule/schedule.ts";

export const SHORT = { durationMs: 1500 };

/** Tests each profile with the seeds, and the default profile with clusters of the sizes. */
export function testRuns({ seeds, sizes }: { seeds: number[]; sizes: number[] }): void {
  // Rule 86: `member-changes-end` checks at the end of each run that no membership change stays half done.
  const others = PROFILES.filter((each) => each !== "default" && each !== "stopwatch");
  // The seeds 23, 76 and 81 have few calls, but many faults. With the last two, clients also send random commands.
  describe.each(seeds)("seed %i", (seed) => {
    test.each(others)('a run of the profile "%s" has no violation', async (profile) => {
      expect((await runProfile(generate(seed, { ...SHORT, profile }))).violation).toBeUndefined();
    });
  });

  test.each(sizes)("a run of the default profile with %i nodes has no violation", async (nodes) => {
    const { violation, counts } = await runProfile(generate(100 + nodes, { ...SHORT, nodes }));
    expect(violation).toBeUndefined();
    expect(counts.committed).toBeGreaterThan(0);
  });
}
