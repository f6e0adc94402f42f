#!/usr/bin/env node
/**
 * The `quorate` command. Results are printed to the standard output, everything else to the standard error. `quorate --help`
 * explains the exit codes.
 */

import { PROGRAMS, runAndReport } from "./run.ts";
import { afterOutput, printError } from "./terminal.ts";

// Keep data files private with the umask, because LevelDB has no option for their mode. The simulator and the benchmark write no user data.
if (!Object.hasOwn(PROGRAMS, process.argv[2] ?? "")) process.umask(0o077);

process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  // The reader of the output has ended early, like `head` does.
  if (error.code === "EPIPE") process.exit();
  printError(`cannot write to standard output: ${error.message}`);
  process.exit(1);
});

// A member continues if its log cannot be written any more.
process.stderr.on("error", () => undefined);

void runAndReport(process.argv.slice(2)).then((code) => {
  process.exitCode = code;
  // A file of the user may have left a timer or a socket open.
  if (process.argv.some((each) => /^--(?:definition|modules)\b/.test(each)))
    afterOutput(() => setTimeout(() => process.exit(), 1000).unref());
});
