import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { LocalCluster } from "../../../src/tools/cli/local-cluster/cluster.ts";
import { freePorts, temporaryFolder } from "./support.ts";

const built = (path: string): string =>
  JSON.stringify(pathToFileURL(join(import.meta.dirname, "../../../dist/src", path)).href);

test("a local cluster reports an error that a member logs while it stops", async () => {
  const folder = await temporaryFolder();
  const program = join(folder, "program.mjs");
  await writeFile(
    program,
    `import { TcpTransport } from ${built("raft/index.js")};
    const { close } = TcpTransport.prototype;
    TcpTransport.prototype.close = async function () {
      await close.call(this);
      throw new Error("it is stuck");
    };
    await import(${built("tools/cli/main.js")});`,
  );
  const cluster = new LocalCluster({ folder, basePort: await freePorts(), ids: ["n1"], program });
  onTestFinished(() => cluster.stop());
  const problems: string[] = [];
  cluster.on("problem", (_, line) => problems.push(line));
  await cluster.start();

  await cluster.stop();

  expect(await cluster.member("n1").exited).toEqual({ reason: 0, failure: undefined });
  await expect.poll(() => problems.join("\n")).toContain("closing the transport: it is stuck");
});
