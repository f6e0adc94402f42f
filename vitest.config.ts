import { availableParallelism } from "node:os";
import { dirname, join, relative, resolve } from "node:path";
import { defineConfig } from "vitest/config";
import type { Plugin } from "vitest/config";
import { BaseSequencer } from "vitest/node";
import type { TestSpecification } from "vitest/node";

/** `npm test` builds the package first. All other commands run the sources, so that they never test an old build. */
const isBuilt = process.env["npm_lifecycle_event"] === "test";

/** Patterns of the tests that only a script of their own runs, because they take long, build another commit, install packages or need other programs. */
const SEPARATE: Readonly<Record<string, readonly string[]>> = {
  acceptance: [
    "test/system/acceptance/embedded-service.test.ts",
    "test/system/acceptance/http/**",
    "test/system/acceptance/postgres/**",
  ],
  "test:dashboard": ["test/tools/dashboard/browser.test.ts"],
  "test:memory": ["test/system/acceptance/memory.test.ts"],
  "test:playground": ["test/sim/playground/browser.test.ts"],
  "test:postgres": ["test/system/acceptance/postgres/**"],
  "test:upgrade": ["test/system/acceptance/upgrade/**"],
  "check:setups": ["test/package/installed.test.ts"],
  "check:frameworks": ["test/package/frameworks.test.ts"],
  "check:kubernetes": ["test/system/kubernetes/drills.test.ts"],
};

/** Loads the built modules instead of the sources. Node loads and runs them faster than modules that Vitest has transformed. */
const builtModules: Plugin = {
  name: "built-modules",
  enforce: "pre",
  resolveId(source, importer) {
    if (importer === undefined || !/^\..*\.ts$/.test(source)) return undefined;
    const path = relative(import.meta.dirname, resolve(dirname(importer), source));
    if (!/^(?:src|sim|bench)\//.test(path)) return undefined;
    return join(import.meta.dirname, "dist", path.replace(/\.ts$/, ".js"));
  },
};

/**
 * Starts the longest file first. In a new checkout, Vitest starts the largest files first, so this short one would run alone at the end
 * for 15 seconds.
 */
class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const isLongest = ({ moduleId }: TestSpecification): boolean =>
      moduleId.endsWith("test/raft/node/snapshots/large-log.test.ts");
    const sorted = await super.sort(files);
    return sorted.toSorted((a, b) => Number(isLongest(b)) - Number(isLongest(a)));
  }
}

export default defineConfig({
  plugins: isBuilt ? [builtModules] : [],
  test: {
    include: ["test/**/*.test.ts"],
    sequence: { sequencer: LongestFirst },
    exclude: Object.values(SEPARATE)
      .flat()
      .filter((pattern) => !SEPARATE[process.env["npm_lifecycle_event"] ?? ""]?.includes(pattern)),
    // This limit only ends tests that hang. Some need almost a minute when they share two cores with the others.
    testTimeout: 180_000,
    // Some hooks delete thousands of files, which takes long if the machine is busy.
    hookTimeout: 60_000,
    // Test files of one worker share the modules that they import, because loading them again takes longer than most tests.
    isolate: false,
    // Two more than processors, because many tests wait for disks and for other processes.
    maxWorkers: availableParallelism() + 2,
    server: { deps: { external: [/\/dist\/(?:src|sim|bench|bundles)\//] } },
  },
});
