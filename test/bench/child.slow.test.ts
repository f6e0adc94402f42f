/** Child processes of the benchmark. */

import { expect, onTestFinished, test } from "vitest";
import { Child } from "../../bench/child.ts";

test("a process that fails to start rejects with its output", async () => {
  const said = JSON.stringify({ type: "error", message: "no member of etcd leads" });
  const script = `console.log(${JSON.stringify(said)}); process.exitCode = 1;`;
  await expect(Child.start(process.execPath, ["-e", script])).rejects.toThrow(
    /^no member of etcd leads$/,
  );
  await expect(Child.start(process.execPath, ["-e", "console.error(6 * 7)"])).rejects.toThrow(
    /^42\n.* has ended$/,
  );
});

test("a member that does not lead in time fails with its log, which says what it waits for", async () => {
  const script = `console.error("wrong secret"); console.log('{"type":"ready"}'); process.stdin.resume()`;
  const member = await Child.start(process.execPath, ["-e", script]);
  onTestFinished(() => member.kill());
  await expect.poll(() => member.errorOutput).not.toBe("");

  await expect(member.untilLeader(AbortSignal.timeout(1))).rejects.toThrow(
    /^wrong secret\n.* has not responded in time$/,
  );
});
