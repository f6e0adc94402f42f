/**
 * Tests that a new member catches up with a log that is much larger than memory, from the log and from a snapshot. They
 * run the built code with real disks in a process with a small heap.
 */

import { execFile } from "node:child_process";
import { execPath } from "node:process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { temporaryFolder } from "../../../tools/cli/support.ts";

const HEAP_MIB = 32;
const SCRIPT = fileURLToPath(new URL("large-log-process.mjs", import.meta.url));

/** The snapshot has 64 MiB, whatever the size of the log. */
const CASES = [
  { how: "log", logMiB: 64 },
  { how: "snapshot", logMiB: 8 },
] as const;

for (const { how, logMiB } of CASES) {
  test(`a new member catches up with 64 MiB by ${how} within a heap of ${HEAP_MIB} MiB`, async () => {
    const folder = await temporaryFolder();
    const { stdout } = await promisify(execFile)(execPath, [
      `--max-old-space-size=${HEAP_MIB}`,
      SCRIPT,
      how,
      folder,
      String(logMiB),
    ]);
    const { peakRssMiB } = JSON.parse(stdout) as { peakRssMiB: number };
    // The three members need about 115 MiB, however long the log is. If two of them kept all of it, they would need 128 MiB more.
    expect(peakRssMiB).toBeLessThan(180);
  }, 240_000);
}
