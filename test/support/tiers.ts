/** Vitest's runner for all tests. It reads the tier and the operating systems from the name of a test, and keeps processes out of the fast tier. */

import childProcess from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { syncBuiltinESMExports } from "node:module";
import { TestRunner } from "vitest";
import type { RunnerTestCase, TestContext } from "vitest";

let hasStartedProcess = false;

if (process.env["MODE"] === "fast") {
  subscribe("child_process", () => (hasStartedProcess = true));
  // These functions do not publish on the channel.
  Object.assign(childProcess, { execFileSync: refuse, execSync: refuse, spawnSync: refuse });
  syncBuiltinESMExports();
}

function refuse(): never {
  throw new Error('A test of the fast tier must not start a process. End its name with "@slow".');
}

// oxlint-disable-next-line import/no-default-export
export default class extends TestRunner {
  /** Turns the marks in a name into tags. With the option `tags` instead, Prettier would spread each such test over four more lines. */
  override extendTaskContext(context: TestContext): TestContext {
    const { tags, fullTestName } = context.task;
    tags?.push(...(fullTestName.match(/(?<= @)(?:slow|nightly|smoke)\b/g) ?? []));
    return super.extendTaskContext(context);
  }

  /** Skips a test on other systems if its name has "(only Linux: REASON)" or "(not Windows: REASON)". */
  override async onBeforeRunTask(test: RunnerTestCase): Promise<void> {
    const has = (mark: string): boolean => test.fullTestName.includes(`(${mark}: `);
    if (has("only Linux") && process.platform !== "linux") test.mode = "skip";
    if (has("not Windows") && process.platform === "win32") test.mode = "skip";
    await super.onBeforeRunTask(test);
  }

  override onAfterTryTask(test: RunnerTestCase): void {
    super.onAfterTryTask(test);
    if (hasStartedProcess && !test.tags?.includes("smoke")) refuse();
  }

  override onAfterRunTask(test: RunnerTestCase): void {
    super.onAfterRunTask(test);
    hasStartedProcess = false;
  }
}
