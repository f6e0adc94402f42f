/** Offers three times more calls than can be served, in simulated time. */

import { expect } from "vitest";
import type { RaftError } from "../../src/raft/errors.ts";
import type { ManualClock } from "./manual-clock.ts";

/** The time that each call must take, and the time limit that it must have. */
export const COST_MS = 20;
export const TIMEOUT_MS = 3000;

const OVERLOAD_MS = 7000;
export const MIN_SUCCESSES: number = (0.8 * OVERLOAD_MS) / COST_MS;

/** Expects that most of the capacity succeeds, that the other calls are refused, and that the queue is soon gone. Returns the number of successes. */
export async function expectToBear(
  clock: ManualClock,
  call: (at: number) => Promise<unknown>,
): Promise<number> {
  const end = clock.now() + OVERLOAD_MS;
  const errors = new Set<string>();
  let succeeded = 0;
  const calls = Array.from({ length: (3 * OVERLOAD_MS) / COST_MS }, async (_, at) => {
    await new Promise<void>((resolve) => clock.setTimer((at * COST_MS) / 3, resolve));
    await call(at).then(
      () => (succeeded += 1),
      ({ code, outcome }: RaftError) => errors.add(`${code} ${outcome}`),
    );
  });

  await clock.settle(Promise.all(calls));

  expect([...errors]).toEqual(["RAFT_OVERLOADED rejected"]);
  expect(succeeded).toBeGreaterThan(MIN_SUCCESSES);
  expect(clock.now() - end).toBeLessThan(1500);
  return succeeded;
}
