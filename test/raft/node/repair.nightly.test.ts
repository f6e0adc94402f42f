/** Cuts the power at each step of a repair. */

import { test } from "vitest";
import { expectSafeRepairs } from "./repair.support.ts";

// oxlint-disable-next-line vitest/expect-expect -- The function asserts.
test("after a loss of power at any step of a repair, the member has the right state or is still in quarantine", () =>
  expectSafeRepairs(1));
