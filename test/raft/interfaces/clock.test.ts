/** Tests of the system clock with the simulated timers of vitest. */

import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";

const BEYOND_32_BITS = 2 ** 31 + 1000;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test("rule 66: a timer of more than 2^31 - 1 ms fires at its time and not at once", () => {
  let fired = 0;
  systemClock.setTimer(BEYOND_32_BITS, () => (fired += 1));

  vi.advanceTimersByTime(BEYOND_32_BITS - 1);
  expect(fired).toBe(0);
  vi.advanceTimersByTime(1);
  expect(fired).toBe(1);
  expect(vi.getTimerCount()).toBe(0);
});

test("a long timer can be cancelled at any time", () => {
  let fired = 0;
  const timer = systemClock.setTimer(BEYOND_32_BITS, () => (fired += 1));

  vi.advanceTimersByTime(2 ** 31);
  timer.cancel();
  vi.advanceTimersByTime(BEYOND_32_BITS);
  expect(fired).toBe(0);
  expect(vi.getTimerCount()).toBe(0);
});

function timersAlive(): number {
  return process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;
}

test("a timer keeps the process alive until it is cancelled", () => {
  vi.useRealTimers();
  const before = timersAlive();
  const timer = systemClock.setTimer(60_000, () => undefined);

  expect(timersAlive()).toBe(before + 1);
  timer.cancel();
  expect(timersAlive()).toBe(before);
});

test("rule 66: the time of the clock does not decrease if the system date changes", () => {
  const before = systemClock.now();
  vi.setSystemTime(0);
  expect(systemClock.now()).toBeGreaterThanOrEqual(before);
});

test("the wall clock returns the system date, even if it was set back", () => {
  vi.setSystemTime(5000);
  expect(systemClock.wallTime()).toBe(5000);
  vi.setSystemTime(4000);
  expect(systemClock.wallTime()).toBe(4000);
});
