// Runs the scenario, and prints its result or its error. It has no top-level await, because a bundle for CommonJS cannot have one.

import { scenario } from "./scenario.mjs";

scenario().then(
  (jobs) => process.stdout.write(`jobs: ${jobs.join(", ")}\n`),
  (error) => {
    process.stdout.write(`${error.code}: ${error.message}\n`);
    process.exit(0);
  },
);
