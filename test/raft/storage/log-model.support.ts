/** The operations that the tests of crashes repeat. */

import type { Step } from "./log-world.ts";

/** Writes so much that segments are created, removed and reused, and replaces the snapshot. */
export const CYCLE: readonly Step[] = [
  { type: "append", count: 2, newTerm: false, change: false, size: 1900 },
  { type: "wait" },
  { type: "snapshot", at: 2, keep: 0 },
  { type: "append", count: 1, newTerm: false, change: false, size: 1900 },
  { type: "wait" },
];
