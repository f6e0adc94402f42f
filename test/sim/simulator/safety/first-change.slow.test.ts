/** Tests of the checks of configurations (`valid-configuration`) at the start of a cluster. */

import { expect, test } from "vitest";
import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import type { Fault, Schedule } from "../../../../sim/simulator/schedule/schedule.ts";

test("a change may be requested before the first configuration is committed", async () => {
  const calm = generate(1, { profile: "calm", nodes: 4, durationMs: 200 });
  // Slow links leave more time between the election of the first leader and its first commit.
  const network = { ...calm.network, minDelayUs: 5000, maxDelayUs: 6000 };
  const changes: number[] = [];
  for (let atMs = 10; atMs < 100; atMs += 3) {
    const action = { type: "remove-member", target: 3 } as const;
    const faults: readonly Fault[] = [{ id: 0, when: { type: "at", atMs }, action }];
    const schedule: Schedule = {
      ...calm,
      initialMembers: 4,
      network,
      liveness: false,
      operations: [],
      faults,
    };
    const { violation, counts } = await runSchedule(schedule);
    expect(violation).toBeUndefined();
    changes.push(counts.states.membersChanged);
  }
  expect(changes).toContain(1);
});
