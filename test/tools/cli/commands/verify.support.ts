/** Starts a cluster with many keys, and damages a member. */

import { join } from "node:path";
import { Level } from "level";
import { expect, onTestFinished, vi } from "vitest";
import { LocalCluster } from "../../../../src/tools/cli/local-cluster/cluster.ts";
import { Client } from "../../../../src/store/client/client.ts";
import {
  freePorts,
  LONG_TIMEOUT_MS,
  PROGRAM,
  QUICK,
  quorate,
  temporaryFolder,
} from "../support.ts";

export const KEYS = Array.from({ length: 2000 }, (_, at) => `user/${String(at).padStart(4, "0")}`);

/** Starts three processes that have `KEYS` on their disks. */
export async function loadedCluster(...nodeArguments: readonly string[]) {
  const folder = await temporaryFolder();
  const cluster = new LocalCluster({
    folder,
    basePort: await freePorts(),
    program: PROGRAM,
    nodeArguments: [...QUICK, "--snapshot-entries", "50", ...nodeArguments],
  });
  onTestFinished(() => cluster.stop());
  await cluster.start();
  const client = Client.connect({ endpoints: cluster.endpoints, timeoutMs: LONG_TIMEOUT_MS });
  onTestFinished(() => client.close());
  await Promise.all(KEYS.map((key) => client.put(key, key.length)));
  let [count, isLoaded] = [0, true];
  const increment = async (): Promise<void> =>
    expect((await client.increment("count")).value).toBe((count += 1));
  for (let entries = 0; entries < 120; entries += 1) await increment();
  let load = Promise.resolve();
  const write = async (): Promise<void> => {
    // oxlint-disable-next-line no-unmodified-loop-condition
    while (isLoaded) await increment();
  };
  const endLoad = (): Promise<void> => ((isLoaded = false), load);
  onTestFinished(() => endLoad().catch(() => undefined));
  const run = (...args: readonly string[]) =>
    quorate(...args, "--endpoints", cluster.endpoints.join(), "--timeout", String(LONG_TIMEOUT_MS));
  /** Stops n2, lets `change` work on the folder of its LevelDB, starts it again, and begins the load. */
  const tamper = async (change: (path: string) => Promise<void>): Promise<void> => {
    await cluster.member("n2").stop();
    await change(join(folder, "n2", "state"));
    await cluster.launch("n2");
    // With writes in the meantime, n2 would get the state of the leader anyway.
    await run("status", "--ready");
    load = write();
  };
  const untilQuarantine = (): Promise<void> =>
    vi.waitFor(
      async () => expect((await run("status")).stdout).toContain("n2 answers no clients"),
      LONG_TIMEOUT_MS,
    );
  return { folder, cluster, client, run, tamper, untilQuarantine, endLoad };
}

export async function deleteKey(path: string): Promise<void> {
  const database = new Level(path);
  const keys = await database.keys().all();
  await database.del(keys.findLast((key) => key.endsWith("/keys/user/1234")) ?? "");
  await database.close();
}
