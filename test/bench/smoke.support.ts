/** Runs the benchmark in a new folder. */

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { PROGRAM } from "../tools/cli/support.ts";

/** Runs the benchmark without a PATH, so that it finds no other system. */
export function bench(cwd: string, args: string): Promise<{ stdout: string; stderr: string }> {
  const options = { cwd, env: { ...process.env, PATH: "" } };
  return promisify(execFile)(
    process.execPath,
    [PROGRAM, "bench", "--quick", ...args.split(" ")],
    options,
  );
}
