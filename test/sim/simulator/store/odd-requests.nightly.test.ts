/** Runs the differential test. */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";

test("members that differ in all but their log have the same results and records", async () => {
  const program = fileURLToPath(
    new URL("../../../../dist/sim/tools/differential/main.js", import.meta.url),
  );

  const ended: unknown = await promisify(execFile)(process.execPath, [program]).catch(
    (error: unknown) => error,
  );

  expect(ended).toMatchObject({
    stdout: expect.stringContaining("all members have the checksum") as string,
    stderr: "",
  });
});
