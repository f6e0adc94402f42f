/** Tests TCP transports in workers of `node:cluster`. Uses the built code, in separate processes. */

import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { freePorts } from "../../tools/cli/support.ts";

const SCRIPT = fileURLToPath(new URL("workers-process.mjs", import.meta.url));

test("a worker that listens on the port of another worker gets RAFT_ADDRESS_IN_USE", async () => {
  const port = String(await freePorts());
  const { stdout } = await promisify(execFile)(process.execPath, [SCRIPT, port]);
  expect(stdout).toBe("first: listens\nsecond: RAFT_ADDRESS_IN_USE\n");
});
