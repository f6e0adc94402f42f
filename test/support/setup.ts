/** Runs before each test file. It sets the seed, skips the tests for other systems, and keeps processes out of the fast tier. */

import * as fc from "fast-check";
import { aroundEach } from "vitest";
import { processes } from "./worker.ts";
import { seed } from "./seed.ts";

fc.configureGlobal({ seed });

aroundEach(async (runTest, { task, skip }) => {
  const has = (mark: string): boolean => task.fullTestName.includes(`(${mark}: `);
  skip(has("only Linux") && process.platform !== "linux");
  skip(has("not Windows") && process.platform === "win32");

  await runTest();

  const { started } = processes;
  processes.started = 0;
  if (started > 0 && task.file.projectName === "fast" && task.file.name !== "test/smoke.test.ts")
    throw new Error("A fast test must not start a process. Move it to a file NAME.slow.test.ts.");
});
