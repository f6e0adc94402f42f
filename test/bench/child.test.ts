/** Child processes of the benchmark. */

import { expect, test } from "vitest";
import { Child } from "../../bench/child.ts";

test("a process that fails to start rejects with its output @slow", async () => {
  const said = JSON.stringify({ type: "error", message: "no member of etcd leads" });
  const script = `console.log(${JSON.stringify(said)}); process.exitCode = 1;`;
  await expect(Child.start(process.execPath, ["-e", script])).rejects.toThrow(
    /^no member of etcd leads$/,
  );
  await expect(Child.start(process.execPath, ["-e", "console.error(6 * 7)"])).rejects.toThrow(
    /^42\n.* has ended$/,
  );
});
