/** Memory that a member has freed is returned to the operating system. */

import { execFileSync } from "node:child_process";
import { describe, expect, test } from "vitest";

const MIB = 2 ** 20;

/** Frees a large buffer, then 100 MiB in small ones, and prints how much memory the process still has of those: at once, and when idle. */
const PROGRAM = `
  async function collectGarbage() {
    for (let n = 0; n < 3; n += 1) {
      gc();
      await new Promise(setImmediate);
    }
  }
  const { isSaving = true, writtenMiB = 0, limitMiB = 2048 } = JSON.parse(process.argv[2]);
  let passSecond = () => {};
  globalThis.setInterval = (callback) => ((passSecond = callback), { unref() {} });
  process.constrainedMemory = () => limitMiB * ${MIB};
  const { channel } = await import("node:diagnostics_channel");
  const { saveMemory } = await import(process.argv[1]);
  if (isSaving) saveMemory();
  channel("quorate:sync").publish({ bytes: writtenMiB * ${MIB} });
  passSecond();
  let buffers = [Buffer.allocUnsafeSlow(${30 * MIB}).fill(1)];
  buffers = undefined;
  await collectGarbage();
  const before = process.memoryUsage.rss();
  buffers = Array.from({ length: 100 }, () => Buffer.allocUnsafeSlow(${MIB}).fill(1));
  const last = Buffer.allocUnsafeSlow(${MIB}).fill(1);
  buffers = undefined;
  await collectGarbage();
  const keptMiB = () => (process.memoryUsage.rss() - before - last.length) / ${MIB};
  const atOnce = keptMiB();
  for (let n = 0; n < 4; n += 1) passSecond();
  console.log(JSON.stringify({ atOnce, whenIdle: keptMiB() }));
`;

function keptMib(setup: { isSaving?: boolean; writtenMiB?: number; limitMiB?: number }) {
  const module = new URL("../../../dist/src/raft/util/process-memory.js", import.meta.url).href;
  const options = ["--expose-gc", "--input-type=module", "--eval", PROGRAM];
  const output = execFileSync(process.execPath, [...options, module, JSON.stringify(setup)]);
  return JSON.parse(String(output)) as { atOnce: number; whenIdle: number };
}

const { header } = process.report.getReport() as { readonly header: object };

describe.skipIf(!("glibcVersionRuntime" in header))("with glibc", () => {
  test("freed memory is returned to the operating system under light writes, unlike by default", () => {
    expect(keptMib({ writtenMiB: 1 }).atOnce).toBeLessThan(20);
    expect(keptMib({ isSaving: false }).atOnce).toBeGreaterThan(80);
  });

  test("freed memory is returned under 10 MiB of writes per second", () => {
    expect(keptMib({ writtenMiB: 10 }).atOnce).toBeLessThan(20);
  });

  test("freed memory is kept during heavy writes, and returned four seconds after them", () => {
    const { atOnce, whenIdle } = keptMib({ writtenMiB: 200 });

    expect(atOnce).toBeGreaterThan(80);
    expect(whenIdle).toBeLessThan(20);
  });

  test("freed memory is returned during heavy writes in a container of 256 MiB", () => {
    expect(keptMib({ writtenMiB: 200, limitMiB: 256 }).atOnce).toBeLessThan(20);
  });
});
