/** Runs each profile with further seeds, and larger clusters. */

import { describe } from "vitest";
import { testRuns } from "./simulation.support.ts";

describe("runs without violations", () => {
  testRuns({ seeds: [23, 81], sizes: [4, 5, 6, 7] });
});
