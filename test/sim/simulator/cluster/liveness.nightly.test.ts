/** Tests the deadline for the last jobs of a run. */

import { expect, test } from "vitest";
import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { SCHEDULE } from "./liveness.support.ts";

test("the last jobs have a minute to end, even if the election timeout is short", async () => {
  const type = "work" as const;
  const programs = Array.from({ length: 10 }, (_, id) => {
    return { id, atMs: 900, client: 0, type, key: 0, deadlineMs: 5000 };
  });
  const { violation } = await runSchedule({ ...SCHEDULE, seed: 2, operations: programs });
  expect(violation).toBeUndefined();
});
