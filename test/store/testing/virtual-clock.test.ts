import { expect, test } from "vitest";
import { ManualClock } from "../../support/manual-clock.ts";

test("a timer advances the time, although its delay is only a rounding error", async () => {
  const clock = new ManualClock();
  clock.leap(1e6);

  await clock.settle(new Promise<void>((resolve) => clock.setTimer(1e-13, resolve)));

  expect(clock.now()).toBeGreaterThan(1e6);
});
