/** The rules of the linter. `scripts/layers.ts` says what each folder may import. */

import { defineConfig } from "oxlint";
import { layerOverrides } from "./scripts/layers.ts";

export default defineConfig({
  plugins: ["typescript", "import", "unicorn", "vitest"],
  categories: { correctness: "error", suspicious: "error" },
  rules: {
    "vitest/no-standalone-expect": ["error", { additionalTestBlockFunctions: ["attack"] }],
    "typescript/no-explicit-any": "error",
    "typescript/no-non-null-assertion": "error",
    "typescript/no-floating-promises": "error",
    "typescript/no-misused-promises": "error",
    "typescript/consistent-type-imports": "error",
    "typescript/switch-exhaustiveness-check": [
      "error",
      { considerDefaultExhaustiveForUnions: true },
    ],
    "import/no-default-export": "error",
    "eslint/no-console": "error",
    "eslint/no-underscore-dangle": ["error", { allow: ["_put", "_del", "_write", "_clear"] }],
    "eslint/no-restricted-globals": [
      "error",
      { name: "Date", message: "time comes through Clock" },
      { name: "setTimeout", message: "timers come through Clock" },
      { name: "setInterval", message: "timers come through Clock" },
      { name: "setImmediate", message: "turns are deferred through Clock" },
    ],
    "eslint/no-restricted-properties": [
      "error",
      { object: "Math", property: "random", message: "randomness is injected" },
      { object: "AbortSignal", property: "timeout", message: "use deadlineSignal of node/clock" },
      { object: "performance", property: "now", message: "time comes through Clock" },
    ],
    "typescript/consistent-return": "off",
    "typescript/no-unsafe-type-assertion": "off",
    "typescript/no-unsafe-class-instance-assignment": "off",
    "typescript/no-unsafe-never": "off",
    "import/no-named-as-default-member": "off",
    "unicorn/no-thenable": "off",
    // With `verbatimModuleSyntax`, such an import would load a module of which a layer may use only the types.
    "typescript/no-import-type-side-effects": "error",
    "import/no-cycle": ["error", { ignoreTypes: false }],
  },
  overrides: [
    {
      files: [
        "src/raft/interfaces/clock.ts",
        "src/store/jobs/protocol/cron.ts",
        "src/store/jobs/protocol/cron-fields.ts",
        "src/store/jobs/client/cron.ts",
        "src/store/jobs/client/queue.ts",
        "src/store/client/lists.ts",
        "src/integrations/two-phase/records.ts",
        "src/integrations/adapters/sessions.ts",
        "src/integrations/adapters/rate-limit.ts",
        "src/store/jobs/client/lookups.ts",
        "src/store/jobs/state/schedules.ts",
        "src/tools/admin/export.ts",
        "src/tools/admin/import.ts",
        "src/tools/admin/bootstrap.ts",
        "src/integrations/http/shapes.ts",
        "src/tools/cli/**",
        "src/tools/dashboard/jobs.ts",
        "src/tools/dashboard/reading.ts",
        "src/tools/dashboard/page/**",
        "sim/playground/page/**",
        "bench/**",
        "test/**",
        "*.config.ts",
        "sim/simulator/engine/scheduler.ts",
        "sim/simulator/store/model/naive-schedules.ts",
        "sim/simulator/report/explain.ts",
        "sim/tools/model-checker/main.ts",
        "sim/simulator/engine/leak-guard.ts",
        "sim/simulator/batch/seed-run.ts",
        "sim/simulator/batch/batch-report.ts",
        "sim/tools/mutants/hunt.ts",
        "sim/tools/mutants/shrinking.ts",
      ],
      rules: { "eslint/no-restricted-globals": "off", "eslint/no-restricted-properties": "off" },
    },
    {
      files: ["src/tools/cli/**", "bench/**", "test/system/deployments/**"],
      rules: { "eslint/no-console": "off" },
    },
    {
      files: ["sim/main.ts", "sim/worker.ts", "sim/playground/page/**"],
      rules: { "unicorn/require-post-message-target-origin": "off" },
    },
    {
      files: ["**/*.config.*", "docs/.vitepress/**"],
      rules: { "import/no-default-export": "off" },
    },
    {
      files: ["test/**"],
      rules: {
        "vitest/no-conditional-expect": "off",
        "vitest/valid-expect": ["error", { maxArgs: 2 }],
      },
    },
    {
      // These are programs of users and maintainers, which no simulator runs.
      files: ["examples/**", "deploy/**", "scripts/**"],
      rules: {
        "eslint/no-console": "off",
        "eslint/no-restricted-globals": "off",
        "eslint/no-restricted-properties": "off",
      },
    },
    {
      files: ["examples/**"],
      rules: {
        // The frameworks demand these.
        "import/no-default-export": "off",
        "import/no-unassigned-import": "off",
        "typescript/no-extraneous-class": "off",
        // An example keeps its helpers where they are read, and names the arguments that its reader can use.
        "unicorn/consistent-function-scoping": "off",
        "eslint/no-unused-vars": ["error", { args: "none" }],
        // `node:test` passes `t` to each nested test, and its hooks end loops.
        "eslint/no-shadow": ["error", { allow: ["t"] }],
        "eslint/no-unmodified-loop-condition": "off",
      },
    },
    ...layerOverrides(),
  ],
});
