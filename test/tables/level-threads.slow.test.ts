/** LevelDB has a thread for compactions that never ends, so its code must outlast the worker thread that has loaded it. */

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { temporaryFolder } from "../tools/cli/support.ts";

const MODULE = new URL("../../dist/src/tables/leveldb/level.js", import.meta.url).href;

const THREAD = `
import("${MODULE}").then(async ({ LevelTableStore }) => {
  const store = new LevelTableStore(process.argv.at(-1));
  await store.open({ isNew: false });
  await store.close();
});
`;

/** Opens a database in two threads, one after the other. After each one, it prints whether the process still has LevelDB's code. */
const PROGRAM = `
import { once } from "node:events";
import { Worker } from "node:worker_threads";

for (let round = 0; round < 2; round += 1) {
  await once(new Worker(${JSON.stringify(THREAD)}, { eval: true, argv: [process.argv[1]] }), "exit");
  console.log(/classic.level[^/]*\\.node/.test(process.report.getReport().sharedObjects.join()));
}
`;

test("LevelDB stays loaded after the only thread that has used it has ended", async () => {
  const flags = ["--input-type=module", "--eval", PROGRAM, await temporaryFolder()];

  const { stdout } = await promisify(execFile)(process.execPath, flags);

  expect(stdout).toBe("true\ntrue\n");
});
