/**
 * Tests the store with Keyv 6. That version asks for Node 22.19, so `npm ci` would warn if it were a dependency. This test installs it from
 * the npm registry, so only `npm run test:separate -- keyv-6` runs it.
 */

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import keyvTestSuite, { keyvIteratorTests } from "@keyv/test-suite";
import type { Keyv } from "keyv";
import * as vitest from "vitest";
import { afterAll, describe, test } from "vitest";
import { keyvStore } from "../../../src/store/adapters/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { testVersion } from "./keyv-versions.ts";

const folder = mkdtempSync(join(tmpdir(), "quorate-keyv-"));
afterAll(() => rmSync(folder, { recursive: true }));
execFileSync("npm", [
  "install",
  "--no-audit",
  "--loglevel=error",
  "--prefix",
  folder,
  "keyv@6.2.0",
]);
const installed = createRequire(join(folder, "package.json"));
const { Keyv: Keyv6 } = installed("keyv") as { readonly Keyv: typeof Keyv };

// The suite for Keyv 6 is not published.
describe("the official suite of Keyv 5 with Keyv 6", async () => {
  const db = await testCluster();
  afterAll(() => db.close());
  // Keyv 6 has changed this result for all stores.
  const changed = /deleteMany.*nonexistent/;
  const register: (name: string, run: () => unknown) => void = test;
  const it = (name: string, run: () => unknown) => changed.test(name) || register(name, run);
  for (const tests of [keyvTestSuite, keyvIteratorTests])
    tests({ ...vitest, it } as never, Keyv6, () => keyvStore(db));
});

describe("Keyv 6", () => {
  testVersion(6, Keyv6);
});
