/** Programs with `replicate` that end without `close`, and their next start. */

import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { temporaryFolder } from "../../tools/cli/support.ts";

function run(data: string, add: string, main: string, ...flags: string[]) {
  const program = `import { replicate } from "quorate/raft";
    const member = await replicate({ name: "rows", initial: [], commands: { add: ${add} }, data: ${JSON.stringify(data)} });
    ${main};
    console.log(await member.read((rows) => String(rows.length)));
    await member.close();`;
  const args = [...flags, "--input-type=module", "--eval", program];
  return spawnSync(process.execPath, args, { encoding: "utf8", timeout: 60_000 });
}

test("a program that dies of a failed command starts with the fix", async () => {
  const data = await temporaryFolder();
  const buggy = run(data, "(rows, row) => rows.psh(row)", "await member.propose('add', 1)");
  expect(buggy.stderr).toContain("RAFT_APPLY_FAILED");

  const fixed = run(data, "(rows, row) => rows.push(row)", "");

  expect(fixed.stdout).toBe("0\n");
});

test("a member warns before its heap is full, and recovers with a larger one", async () => {
  const data = await temporaryFolder();
  const add = "(rows, length) => rows.push(Buffer.alloc(length, 97).toString())";
  const fill = "for (;;) console.log(String(await member.propose('add', 100_000)))";
  const full = run(data, add, fill, "--max-old-space-size=100");
  expect(full.stderr).toMatch(/larger --max-old-space-size.*out of memory/s);

  const larger = run(data, add, "", "--max-old-space-size=500");

  const acknowledged = full.stdout.match(/^\d+$/gm)?.length ?? Infinity;
  expect(Number(larger.stdout)).toBeGreaterThanOrEqual(acknowledged);
});
