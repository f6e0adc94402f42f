/** Prepares a worker of Vitest. `setup.ts` runs again for each test file, but this module runs only once. */

import childProcess from "node:child_process";
import nodeConsole from "node:console";
import { subscribe } from "node:diagnostics_channel";
import { syncBuiltinESMExports } from "node:module";

/** Number of processes that were started since the end of the last test. */
export const processes = { started: 0 };

if (process.env["TIER"] === "fast") {
  subscribe("child_process", () => (processes.started += 1));
  // These functions do not publish on the channel.
  for (const name of ["execFileSync", "execSync", "spawnSync"] as const) {
    const counted = new Proxy(childProcess[name], {
      apply: (start, self, args) => ((processes.started += 1), Reflect.apply(start, self, args)),
    });
    Object.assign(childProcess, { [name]: counted });
  }
  syncBuiltinESMExports();
}

// Node reads these certificates at each start. Only the separate tests download anything.
if (process.env["TIER"] !== "separate") delete process.env["NODE_EXTRA_CA_CERTS"];

/** Sends the output of a stream to Vitest's console, which shows it only for tests that fail. */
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

// With `--disableConsoleIntercept`, the console is Node's own, and writes to these streams.
if (globalThis.console !== nodeConsole) {
  redirect(process.stdout, (text) => console.log(text)); // oxlint-disable-line no-console
  redirect(process.stderr, (text) => console.error(text)); // oxlint-disable-line no-console
}
