/** Vitest's runner for all tests. It reads the tier and the operating systems from the name of a test, and keeps processes out of the fast tier. */

import childProcess from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { syncBuiltinESMExports } from "node:module";
import * as fc from "fast-check";
import { TestRunner, type RunnerTestCase, type TestContext } from "vitest";
import { seed } from "./seed.ts";

fc.configureGlobal({ seed });

let hasStartedProcess = false;

if (process.env["MODE"] === "fast") {
  subscribe("child_process", () => (hasStartedProcess = true));
  // These functions do not publish on the channel.
  Object.assign(childProcess, { execFileSync: refuse, execSync: refuse, spawnSync: refuse });
  syncBuiltinESMExports();
}

// Node reads these certificates at each start. Only the separate tests download anything.
if (process.env["MODE"] !== "separate") delete process.env["NODE_EXTRA_CA_CERTS"];

/** Sends the output of a stream to the console, which Vitest shows only for tests that fail. */
function redirect(stream: NodeJS.WriteStream, print: (text: string) => void): void {
  const write = stream.write.bind(stream);
  stream.write = (chunk: string | Uint8Array, ...rest: unknown[]): boolean => {
    const text = Buffer.from(chunk).toString();
    // A warning of Node can reveal a leak in a test that passes.
    if (text.startsWith("(node:")) write(text);
    else print(text.trimEnd());
    const callback = rest.at(-1);
    if (typeof callback === "function") process.nextTick(callback);
    return true;
  };
}

function refuse(): never {
  throw new Error('A test of the fast tier must not start a process. End its name with "@slow".');
}

// oxlint-disable-next-line import/no-default-export
export default class extends TestRunner {
  constructor(config: TestRunner["config"]) {
    super(config);
    // Node's own console writes to these streams.
    if (config.disableConsoleIntercept) return;
    redirect(process.stdout, (text) => console.log(text)); // oxlint-disable-line no-console
    redirect(process.stderr, (text) => console.error(text)); // oxlint-disable-line no-console
  }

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
