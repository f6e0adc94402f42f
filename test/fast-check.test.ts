/**
 * Stops an upgrade of fast-check that would silently weaken the other tests. Version 5 needs these changes first:
 *
 * - Each `assert` returns a promise, and must be awaited. The linter lists the calls.
 * - The option `timeout` is ignored, and must become `plugins: [fc.timeout(ms)]`.
 */

import * as fc from "fast-check";
import { expect, test } from "vitest";

test("fast-check throws at once if a synchronous property fails, so that its assert needs no await", () => {
  const wrong = fc.property(fc.constant(0), () => false);

  expect(() => fc.assert(wrong)).toThrow("Property failed");
});

test("fast-check fails a property that exceeds the option timeout", async () => {
  const endless = fc.asyncProperty(fc.constant(0), () => new Promise<void>(() => undefined));

  await expect(fc.assert(endless, { timeout: 1 })).rejects.toThrow("Property failed");
});
