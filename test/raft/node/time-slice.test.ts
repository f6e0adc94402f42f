/** The size of the calls of `apply`. */

import { expect, test } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { TimeSlice } from "../../../src/raft/node/applier.ts";

test("one slow command does not let the later calls block for as long", () => {
  let now = 0;
  const slice = new TimeSlice({ ...systemClock, now: () => now }, 50);
  slice.measure(1, false, () => (now += 600));

  for (let calls = 0; calls < 20; calls += 1)
    slice.measure(slice.commands, false, () => (now += 2 * slice.commands));

  expect(2 * slice.commands).toBeLessThan(50);
});
