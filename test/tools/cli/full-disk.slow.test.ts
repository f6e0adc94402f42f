/** Tests a member with real files whose folder reaches its quota. */

import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Client } from "../../../src/store/client/client.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { failureOf } from "../../raft/node/support/outcome.ts";
import { freePorts, LONG_TIMEOUT_MS, quorate, startMember, temporaryFolder } from "./support.ts";

test("a full member refuses new data and says so, restarts, and accepts data again after deletes", async () => {
  const folder = await temporaryFolder();
  const address = `127.0.0.1:${await freePorts()}`;
  const place = ["--id", "n1", "--peers", `n1=${address}`, "--data", join(folder, "n1")];
  const start = () => startMember("node", ...place, "--quota-mib", "16");
  const first = start();
  const link = new TcpClientLink();
  const client = Client.connect({ endpoints: [address], link, timeoutMs: LONG_TIMEOUT_MS });
  onTestFinished(() => client.close());
  let count = 0;
  const fill = async (): Promise<void> => {
    for (; count < 200; count += 1) await client.put(`key ${count}`, randomBytes(256 * 1024));
  };

  const error = await failureOf(fill());
  const { stderr: log } = await first.stop();
  await start().shows(/ leader in term /);
  const backup = await quorate("backup", join(folder, "backup"), "--endpoints", address);
  for (let at = 0; at < count; at += 1) await client.delete(`key ${at}`);

  expect(error).toMatchObject({ code: "RAFT_NO_SPACE", outcome: "rejected" });
  // One flush of the database can skip the level "low" of so small a quota. `test/raft/cluster/disk-space.slow.test.ts` tests its warning.
  expect(log).toContain(" error the disk has no room for new data");
  expect(backup.code).toBe(0);
  // A member with enough room does not flush the last deletes, so the used bytes depend on the timing.
  const space = async () => (await client.status()).space;
  await expect.poll(space, { timeout: 40_000, interval: 200 }).toBe("ok");
  await expect.poll(() => client.put("again", 1), { timeout: LONG_TIMEOUT_MS }).toBeDefined();
});

test("members and status name a member whose disk has no room, and backup still works", async () => {
  const folder = await temporaryFolder();
  const address = `127.0.0.1:${await freePorts()}`;
  const place = ["--id", "n1", "--peers", `n1=${address}`, "--data", join(folder, "n1")];

  await startMember("node", ...place, "--reserve-mib", "1000000000").shows(/refuses new data/);

  const endpoints = ["--endpoints", address];
  expect((await quorate("members", ...endpoints)).stdout).toContain("The disk of n1 has no room");
  expect((await quorate("status", ...endpoints)).stdout).toContain("(no room for new data)");
  expect(await quorate("backup", join(folder, "backup"), ...endpoints)).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/^The metrics do not show this backup: .*\n$/),
  });
});
