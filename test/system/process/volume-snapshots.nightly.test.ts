/** Starts clusters from copies of their data folders, as from volume snapshots. The members are processes of their own. */

import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { MEMBER_IDS } from "../../../src/tools/cli/local-cluster/cluster.ts";
import { Client } from "../../../src/store/client/client.ts";
import { LONG_TIMEOUT_MS, temporaryFolder } from "../../tools/cli/support.ts";
import { comeBack, Hosts } from "./hosts.ts";

const LONG_TIMEOUT = { timeout: LONG_TIMEOUT_MS };

test("clients refuse a cluster that was started from copies, and go on with higher tokens in a cluster from their backup", async () => {
  const snapshots = await temporaryFolder();
  const hosts = await Hosts.cluster(MEMBER_IDS, { killable: MEMBER_IDS });
  const endpoints = MEMBER_IDS.map((id) => hosts.address(id));
  const client = Client.connect({ endpoints, timeoutMs: LONG_TIMEOUT_MS, retryMaxMs: 50 });
  onTestFinished(() => client.close());
  const nextToken = (): Promise<number> => client.lock("l").run(({ token }) => token);
  const putCopiesBack = async (): Promise<void> => {
    for (const id of MEMBER_IDS) {
      await hosts.member(id).kill();
      rmSync(hosts.folder(id), { recursive: true });
      cpSync(join(snapshots, id), hosts.folder(id), { recursive: true });
    }
  };

  // Each snapshot is from another moment, at which its member was running.
  for (const id of ["n3", "n1", "n2"]) {
    const { index } = await client.put("a/last-copy", id);
    await hosts.member(id).until(({ lastApplied }) => lastApplied >= index);
    await hosts
      .member(id)
      .frozen(() => cpSync(hosts.folder(id), join(snapshots, id), { recursive: true }));
  }
  await client.put("a/gone", 1);
  const cache = await client.cache({ prefix: "a/" });
  const token = await nextToken();

  await putCopiesBack();
  await Promise.all(MEMBER_IDS.map((id) => hosts.start(id, ...MEMBER_IDS)));
  await expect(nextToken()).rejects.toMatchObject({ code: "RAFT_ROLLED_BACK" });
  await expect.poll(() => [...cache.keys()], LONG_TIMEOUT).toEqual(["a/last-copy"]);

  await putCopiesBack();
  const folders = MEMBER_IDS.map((id) => hosts.folder(id));
  expect(await comeBack(hosts, "n2", "--data", ...folders, "--copies")).toContain("state of n2");
  for (const id of ["n1", "n3"]) hosts.insertDisk(id, "new");
  await Promise.all(MEMBER_IDS.map((id) => hosts.start(id, ...MEMBER_IDS)));
  expect(await hosts.change({ add: hosts.addressesOf("n1", "n3") })).toEqual(MEMBER_IDS);

  await expect.poll(nextToken, LONG_TIMEOUT).toBeGreaterThan(token);
  await client.put("a/new", 1);
  await expect
    .poll(() => Object.fromEntries(cache), LONG_TIMEOUT)
    .toEqual({ "a/last-copy": "n2", "a/new": 1 });
});
