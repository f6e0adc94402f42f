/** Each tier of the tests is a project, and the name of a file says its tier. CONTRIBUTING.md says which test belongs to which tier. */

import { availableParallelism } from "node:os";
import { dirname, join, relative, resolve } from "node:path";
import { defineConfig } from "vitest/config";
import type { Plugin } from "vitest/config";

/** Loads the built modules instead of the sources. Node loads and runs them faster than modules that Vitest has transformed. */
const builtModules: Plugin = {
  name: "built-modules",
  enforce: "pre",
  resolveId(source, importer) {
    if (importer === undefined || !/^\..*\.ts$/.test(source)) return undefined;
    const path = relative(import.meta.dirname, resolve(dirname(importer), source));
    if (!/^(?:src|sim|bench)[\\/]/.test(path)) return undefined;
    return join(import.meta.dirname, "dist", path.replace(/\.ts$/, ".js")).replaceAll("\\", "/");
  },
};

// Each worker must warm up the same code. Only slow tests gain from more workers, because many of them wait for disks and timers.
const cores = availableParallelism();

const TIERS = [
  {
    name: "fast",
    include: ["test/**/*.test.ts"],
    exclude: ["**/*.{slow,nightly,separate}.test.ts", "**/node_modules"],
    maxWorkers: cores,
  },
  { name: "slow", include: ["test/**/*.slow.test.ts"], maxWorkers: cores + 2 },
  { name: "nightly", include: ["test/**/*.nightly.test.ts"], maxWorkers: cores + 2 },
  {
    name: "separate",
    include: ["test/**/*.separate.test.ts"],
    maxWorkers: 1,
    testTimeout: 300_000,
  },
];

export default defineConfig(({ mode }) => ({
  // The scripts of the tiers build first, and set a mode. All other commands run the sources, so that they never test an old build.
  plugins: mode === "test" ? [] : [builtModules],
  test: {
    projects: TIERS.map((tier, groupOrder) => ({
      extends: true,
      test: { ...tier, env: { TIER: tier.name }, sequence: { groupOrder } },
    })),
    setupFiles: ["test/support/setup.ts"],
    reporters: ["dot"],
    silent: "passed-only",
    // These limits only end tests that hang. Some need almost a minute when they share two cores with the others.
    testTimeout: 180_000,
    expect: { poll: { timeout: 60_000 } },
    // Some hooks delete thousands of files, which takes long if the host is busy.
    hookTimeout: 60_000,
    // Test files of one worker share the modules that they import, because loading them again takes longer than most tests.
    isolate: false,
    server: { deps: { external: [/\/dist\/(?:src|sim|bench|bundles)\//] } },
  },
}));
