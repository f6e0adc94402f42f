/**
 * Runs the official suite of Keyv 5 with the store for Keyv. The suite depends on sqlite3 and on an older Vitest, so this file installs it,
 * and `npm ci` does not. Needs the npm registry, so only `npm run test:separate -- installed` runs it.
 */

import { execFile } from "node:child_process";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { Keyv as Keyv6 } from "keyv";
import { Keyv as Keyv5 } from "keyv-5";
import * as vitest from "vitest";
import { afterAll, describe, test } from "vitest";
import { keyvStore } from "../../src/integrations/adapters/index.ts";
import { testCluster } from "../../src/store/testing/index.ts";

type Tests = (runner: object, Keyv: unknown, store: () => unknown) => void;

const folder = mkdtempDisposableSync(join(tmpdir(), "quorate-keyv-"));
afterAll(() => folder.remove());

/** Installs and loads the suite. It never loads sqlite3, so nothing needs to be built. */
async function loadSuite(): Promise<readonly Tests[]> {
  const manifest = join(folder.path, "package.json");
  writeFileSync(manifest, JSON.stringify({ dependencies: { "@keyv/test-suite": "2.1.2" } }));
  await promisify(execFile)("npm", ["install", "--ignore-scripts", "--prefix", folder.path]);
  const suite = createRequire(manifest)("@keyv/test-suite") as {
    readonly default: Tests;
    readonly keyvIteratorTests: Tests;
  };
  return [suite.default, suite.keyvIteratorTests];
}

const suite = await loadSuite();

// The suite for Keyv 6 is not published.
describe.each([
  [5, Keyv5],
  [6, Keyv6],
])("the official suite of Keyv 5, with Keyv %i", async (version, Keyv) => {
  const db = await testCluster();
  afterAll(() => db.close());
  // Keyv 6 has changed this result for all stores.
  const changed = version === 6 ? /deleteMany.*nonexistent/ : undefined;
  const register: (name: string, run: () => unknown) => void = test;
  const it = (name: string, run: () => unknown) => changed?.test(name) || register(name, run);
  for (const tests of suite) tests({ ...vitest, it }, Keyv, () => keyvStore(db));
});
