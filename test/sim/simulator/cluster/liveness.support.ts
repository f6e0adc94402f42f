/** The schedule of the tests of liveness. */

import { generate } from "../../../../sim/simulator/profiles/generate.ts";

/** The time limits of the liveness phase are multiples of the election timeout, so a short one ends these runs sooner. */
export const SCHEDULE = {
  ...generate(1, { profile: "calm", nodes: 3, durationMs: 1000, operationsPerSecond: 0 }),
  raft: { electionTimeoutMs: 150, heartbeatIntervalMs: 50 },
};
