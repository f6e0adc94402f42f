/** Runs clusters of the key-value store whose nodes get a new build at their first restart. */

import { expect, test } from "vitest";
import { runApplication } from "../../../../sim/simulator/cluster/run.ts";
import { kvApplicationOf } from "../../../../sim/simulator/store/application.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import type { Schedule } from "../../../../sim/simulator/schedule/schedule.ts";
import { FORMAT_VERSION } from "../../../../src/store/protocol/commands.ts";

/** Runs a schedule. Returns how often a leader has proposed a higher format version. */
async function raisesIn(schedule: Schedule): Promise<number> {
  const starts = new Map<number, number>();
  let raises = 0;
  const application = kvApplicationOf((slot) => {
    const count = (starts.get(slot) ?? 0) + 1;
    starts.set(slot, count);
    return count === 1 ? FORMAT_VERSION : FORMAT_VERSION + 1;
  });
  const { violation } = await runApplication(
    {
      ...application,
      member: (place) => {
        const member = application.member(place);
        return {
          ...member,
          whileLeading: (cluster) => {
            const command = member.whileLeading?.(cluster);
            raises += Number(command !== undefined);
            return command;
          },
        };
      },
    },
    schedule,
  );
  const { seed } = schedule;
  expect({ seed, violation }).toEqual({ seed, violation: undefined });
  return raises;
}

test("clusters raise their format version in the middle of faults without a violation @slow", async () => {
  // In each of these runs, a leader raises the version, and members crash.
  for (const seed of [57, 61, 67]) {
    const schedule = generate(seed, { nodes: 3, durationMs: 8000, operationsPerSecond: 5 });
    expect(await raisesIn(schedule)).toBeGreaterThan(0);
  }
});
