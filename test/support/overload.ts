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

/** Number of clients that `refusalsOfQuiet` needs. The last one is quiet. */
export const CLIENTS = 9;

/** Lets eight clients cause an overload. Returns the number of refused calls of a quiet one, which sends at these `times`: by default single calls and a burst. */
export async function refusalsOfQuiet(
  clock: ManualClock,
  call: (client: number, at: number) => Promise<unknown>,
  times = [...Array.from({ length: 20 }, (_, at) => 200 * at), ...Array(8).fill(5000)],
): Promise<number> {
  const quiet = Promise.allSettled(
    times.map(async (ms: number, at) => {
      await new Promise<void>((resolve) => clock.setTimer(ms, resolve));
      await call(CLIENTS - 1, -1 - at);
    }),
  );
  let refused = 0;
  const flood = Array.from({ length: (3 * OVERLOAD_MS) / COST_MS }, async (_, at) => {
    await new Promise<void>((resolve) => clock.setTimer(Math.floor((at * COST_MS) / 3), resolve));
    await call(at % (CLIENTS - 1), at).catch(() => (refused += 1));
  });

  await clock.settle(Promise.all([quiet, ...flood]));

  expect(refused).toBeGreaterThan(OVERLOAD_MS / COST_MS);
  return (await quiet).filter(({ status }) => status === "rejected").length;
}
