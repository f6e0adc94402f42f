/** Memory that a member has freed is returned to the operating system. */
// @module-tag slow

import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";

const MIB = 2 ** 20;

/** Frees a large buffer, then 100 MiB in small ones, and prints how much memory the process still has of those. */
const PROGRAM = `
  async function collectGarbage() {
    for (let n = 0; n < 3; n += 1) {
      gc();
      await new Promise(setImmediate);
    }
  }
  const { returnFreedMemory } = await import(process.argv[1]);
  if (process.argv[2] === "yes") returnFreedMemory();
  let buffers = [Buffer.allocUnsafeSlow(${30 * MIB}).fill(1)];
  buffers = undefined;
  await collectGarbage();
  const before = process.memoryUsage.rss();
  buffers = Array.from({ length: 100 }, () => Buffer.allocUnsafeSlow(${MIB}).fill(1));
  const last = Buffer.allocUnsafeSlow(${MIB}).fill(1);
  buffers = undefined;
  await collectGarbage();
  console.log(process.memoryUsage.rss() - before - last.length);
`;

function keptMib(isReturned: boolean): number {
  const module = new URL("../../../dist/src/raft/util/libc.js", import.meta.url).href;
  const options = ["--expose-gc", "--input-type=module", "--eval", PROGRAM];
  const output = execFileSync(process.execPath, [...options, module, isReturned ? "yes" : "no"]);
  return Number(output) / MIB;
}

const { header } = process.report.getReport() as { readonly header: object };

test.skipIf(!("glibcVersionRuntime" in header))(
  "freed memory is returned to the operating system, unlike by default",
  () => {
    expect(keptMib(true)).toBeLessThan(20);
    expect(keptMib(false)).toBeGreaterThan(80);
  },
);
