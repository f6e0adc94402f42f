/** Tests in a real process which unhandled rejections it survives. */

import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";

// Under tsx, a CommonJS service has one copy of this module for its workflows, and one for its queries.
const TWO_COPIES = `
  const path = "./src/store/jobs/client/unhandled-rejections.ts";
  const first = require(path).survivable;
  import(path).then(({ survivable: second }) => {
    console.log(first === second ? "one copy" : "two copies");
    for (const survivable of [first, second]) Promise.reject(survivable(new Error("marked")));
    setImmediate(() => Promise.reject(new Error("a bug")));
  });`;

test("a process with two copies of the package survives the marked errors of both, and no other", () => {
  const { stdout, stderr } = spawnSync(process.execPath, ["--import", "tsx", "-e", TWO_COPIES], {
    cwd: new URL("../../../..", import.meta.url),
    encoding: "utf8",
  });

  expect(stdout).toBe("two copies\n");
  expect(stderr.match(/^Error: .*/gm)).toEqual(["Error: a bug"]);
});
