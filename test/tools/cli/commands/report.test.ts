/** Tests of `quorate report` with a member in this process. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { freeBasePort } from "../../../../bench/ports.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { RaftNode } from "../../../../src/raft/node/node.ts";
import { memoryStorage } from "../../../../src/raft/storage/memory.ts";
import { TcpTransport } from "../../../../src/raft/transport/tcp.ts";
import { quorate, temporaryFolder } from "../support.ts";

test("quorate report writes what all members say about themselves, without keys and values", async () => {
  const basePort = await freeBasePort(2);
  const address = `127.0.0.1:${basePort}`;
  const node = await RaftNode.start({
    id: "n1",
    members: [{ id: "n1", address }],
    ...kvStore(),
    storage: memoryStorage(),
    transport: new TcpTransport(),
  });
  onTestFinished(() => node.stop());
  const client = Client.connect(address);
  await client.put("hidden-key", "hidden-value");
  const lock = await client.lock("hidden-lock").acquire();
  const path = join(await temporaryFolder(), "report.json");
  const other = `127.0.0.1:${basePort + 1}`;
  const args = ["report", path, "--endpoints", `${address},${other}`];
  expect(await quorate(...args)).toMatchObject({ code: 0, stderr: "" });

  const text = readFileSync(path, "utf8");
  expect(text).not.toContain("hidden");
  for (const encoding of ["hex", "base64"] as const)
    expect(text).not.toContain(Buffer.from("hidden").toString(encoding));
  expect(JSON.parse(text)).toMatchObject({
    version: expect.stringMatching(/^\d+\.\d+\.\d+$/) as string,
    members: [
      {
        status: { endpoint: address, role: "leader" },
        diagnostics: {
          runtime: expect.stringContaining(process.version) as string,
          status: { id: "n1", role: "leader" },
          options: { electionTimeoutMs: 500, snapshot: { everyEntries: 200_000 } },
          events: expect.arrayContaining([
            expect.objectContaining({ text: "leader in term 2" }),
          ]) as object,
        },
      },
      { status: { endpoint: other, reachable: false }, diagnostics: null },
    ],
  });
  expect(await quorate(...args)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("use --force to replace it") as string,
  });
  await lock.release();
  await client.close();
});
