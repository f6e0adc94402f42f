/** A worker thread of `main.ts`, which runs one task after the other. */

import { parentPort } from "node:worker_threads";
import { runSeed, type SeedTask } from "./simulator/batch/seed-run.ts";

parentPort?.on("message", (task: SeedTask) => {
  runSeed(task).then(
    (result) => parentPort?.postMessage(result),
    (error: unknown) => {
      throw error;
    },
  );
});
