// The tests of a service, for vitest without a configuration.

import { expect, test, vi } from "vitest";
import { scenario } from "./scenario.mjs";
import { simulation } from "./simulation.mjs";

test("the scenario runs", { timeout: 120_000 }, async () => {
  expect(await scenario()).toEqual([1, 2]);
});

test("fake timers do not change a simulation", { timeout: 120_000 }, async () => {
  const hashes = await simulation();
  vi.useFakeTimers();
  expect(await simulation()).toBe(hashes);
});
