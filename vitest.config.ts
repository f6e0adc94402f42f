/** The scripts in `package.json` choose the tests with `--mode`. CONTRIBUTING.md says which test belongs to which tier. */

import { readdirSync, readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { dirname, join, relative, resolve } from "node:path";
import { defineConfig } from "vitest/config";
import type { Plugin } from "vitest/config";

/** The tags of the tests that each mode runs. */
const TIERS: Readonly<Record<string, string[]>> = {
  fast: ["!slow && !nightly"],
  slow: ["slow && !nightly"],
  nightly: ["nightly"],
  // The files with random tests, which get a new seed in this mode.
  seeded: ["!nightly"],
  all: [],
};

/** These tests are in no tier, because they build another commit, install packages, need other programs or take an hour. */
const SEPARATE = [
  "test/package/{frameworks,installed,installed-keyv,installed-plain}.test.ts",
  "test/{sim/playground,tools/dashboard}/browser.test.ts",
  "test/system/acceptance/{commands,embedded-service,indexes,large-values,memory,s3}.test.ts",
  "test/system/{acceptance/http,acceptance/postgres,acceptance/upgrade,kubernetes,windows}/**",
];

/** Returns the files that have no test of a tier. Vitest would load each of them only to skip its tests. */
function filesWithout(tier: string): string[] {
  const isNeeded = (text: string): boolean =>
    tier === "fast"
      ? !text.includes("// @module-tag")
      : tier === "seeded"
        ? /from "(?:fast-check|.*\/support\/seed\.ts)"/.test(text)
        : RegExp(`@(module-tag )?${tier}`).test(text);
  return readdirSync(join(import.meta.dirname, "test"), { recursive: true, encoding: "utf8" })
    .map((name) => `test/${name.replaceAll("\\", "/")}`)
    .filter((path) => path.endsWith(".test.ts"))
    .filter((path) => !isNeeded(readFileSync(join(import.meta.dirname, path), "utf8")));
}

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

export default defineConfig(({ mode }) => ({
  // The scripts of the tiers build first. All other commands run the sources, so that they never test an old build.
  plugins: mode in TIERS ? [builtModules] : [],
  test: {
    include: ["test/**/*.test.ts"],
    exclude:
      mode === "separate" ? [] : SEPARATE.concat(TIERS[mode]?.length ? filesWithout(mode) : []),
    tags: [
      { name: "slow", description: "Starts a process, measures real time or needs 250 ms." },
      { name: "nightly", description: "Takes too long for each commit." },
      { name: "smoke", description: "Is slow, but a part of the fast tier." },
    ],
    tagsFilter: TIERS[mode] ?? [],
    runner: "test/support/tiers.ts",
    // The separate tests print what they measure.
    ...(mode === "separate"
      ? { reporters: ["verbose"], fileParallelism: false }
      : { reporters: ["./test/support/reporter.ts"], silent: "passed-only" as const }),
    // These limits only end tests that hang. Some need almost a minute when they share two cores with the others.
    testTimeout: mode === "separate" ? 300_000 : 180_000,
    expect: { poll: { timeout: 60_000 } },
    // Some hooks delete thousands of files, which takes long if the host is busy.
    hookTimeout: 60_000,
    // Test files of one worker share the modules that they import, because loading them again takes longer than most tests.
    isolate: false,
    // Each worker must warm up the same code. Only slow tests gain from more workers, because many of them wait for disks and timers.
    maxWorkers: mode === "fast" ? availableParallelism() : availableParallelism() + 2,
    server: { deps: { external: [/\/dist\/(?:src|sim|bench|bundles)\//] } },
  },
}));
