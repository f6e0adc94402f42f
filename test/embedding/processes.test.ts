/** Tests `embed` in processes of their own, with the built package. */

import { execFile } from "node:child_process";
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { temporaryFolder } from "../cli/support.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));

/** Runs Node in a new folder with these files, in which the package is installed. Returns standard output. */
async function run(
  files: Readonly<Record<string, string>>,
  ...operands: string[]
): Promise<string> {
  const cwd = await temporaryFolder();
  await mkdir(join(cwd, "node_modules"));
  await symlink(root, join(cwd, "node_modules/quorate"));
  for (const [name, text] of Object.entries({ "package.json": '{ "type": "module" }', ...files }))
    await writeFile(join(cwd, name), text);
  const { stdout } = await promisify(execFile)(process.execPath, operands, {
    cwd,
    timeout: 50_000,
  });
  return stdout.trim();
}

test("a process ends by itself after close, and loads native code only for a member (embedding rule 17)", async () => {
  const program = `
    import { embed } from "quorate";
    console.log(process.report.getReport().sharedObjects.filter((name) => /koffi|level/.test(name)));
    const db = await embed();
    await db.lock("report").acquire();
    const working = db.queue("mail").work(() => {});
    await db.ready();
    await db.close();
    await working;
    console.log("closed");`;

  expect(await run({}, "--input-type=module", "--eval", program)).toBe("[]\nclosed");
});

test("no call fails if the worker of node:cluster that runs the member is killed (embedding rule 14)", async () => {
  const program = `
    import cluster from "node:cluster";
    import { once } from "node:events";
    import { embed } from "quorate";

    if (cluster.isPrimary) {
      const first = cluster.fork();
      await once(first, "message");
      const second = cluster.fork();
      await once(second, "message");
      first.process.kill("SIGKILL");
    } else {
      const db = await embed({ timeoutMs: 40_000 });
      await db.ready();
      process.send("ready");
      if (!db.member.isHere) {
        let count = 0;
        const write = async () => {
          while (!db.member.isHere) await db.increment("count").then(() => (count += 1));
        };
        await Promise.all(Array.from({ length: 16 }, write));
        console.log(count > 0 && (await db.get("count")).value === count);
        await db.close();
        process.disconnect();
      }
    }`;

  expect(await run({ "main.js": program }, "main.js")).toBe("true");
});
