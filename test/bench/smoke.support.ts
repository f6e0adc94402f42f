/** Runs the benchmark in a new folder. */

import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { onTestFinished } from "vitest";
import { PROGRAM } from "../tools/cli/support.ts";

export const ROOT = fileURLToPath(new URL("../..", import.meta.url));

export async function newFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), "quorate-smoke-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  return folder;
}

/** Runs the benchmark without a PATH, so that it finds no other system. */
export function bench(cwd: string, args: string): Promise<{ stdout: string; stderr: string }> {
  const options = { cwd, env: { ...process.env, PATH: "" } };
  return promisify(execFile)(
    process.execPath,
    [PROGRAM, "bench", "--quick", ...args.split(" ")],
    options,
  );
}
