/** `quorate verify` and `quorate repair` with real processes, whose LevelDB is changed behind their backs. */
// @module-tag slow

import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Level } from "level";
import { expect, onTestFinished, test, vi } from "vitest";
import { LocalCluster } from "../../../../src/tools/cli/local-cluster/cluster.ts";
import { remarksOnCheck } from "../../../../src/tools/cli/commands/verify.ts";
import type { Verification } from "../../../../src/raft/interfaces/verification.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { MemberClient } from "../../../../src/raft/client/index.ts";
import { readBackup } from "../../../../src/raft/storage/backup-file.ts";
import {
  freePorts,
  LONG_TIMEOUT_MS,
  PROGRAM,
  QUICK,
  quorate,
  temporaryFolder,
} from "../support.ts";
import { makeLeader } from "../../../support/leadership.ts";

const KEYS = Array.from({ length: 2000 }, (_, at) => `user/${String(at).padStart(4, "0")}`);

/** Starts three processes that have `KEYS` on their disks. */
async function loadedCluster(...nodeArguments: readonly string[]) {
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

async function deleteKey(path: string): Promise<void> {
  const database = new Level(path);
  const keys = await database.keys().all();
  await database.del(keys.findLast((key) => key.endsWith("/keys/user/1234")) ?? "");
  await database.close();
}

test("a cache and a watch that a wrong member has filled are right after its repair", async () => {
  const { cluster, client, run, tamper, endLoad } = await loadedCluster();
  await tamper(deleteKey);
  await endLoad();
  await makeLeader(client, "n2");
  await using reader = Client.connect({ endpoints: [cluster.endpoints[1] ?? ""] });
  using cache = await reader.cache({ prefix: "user/123" });
  const events = reader.watch({ key: "user/1234" });
  expect([cache.size, (await events.next()).value]).toMatchObject([9, { changes: [] }]);

  expect(await run("repair", "n2", "--yes")).toMatchObject({ code: 0 });

  await expect.poll(() => cache.get("user/1234"), { timeout: LONG_TIMEOUT_MS }).toBe(9);
  for await (const { type, changes } of events) if (type === "state" && changes.length === 1) break;
});

test("a lost key is found, the member stops answering, and repair heals it, all under load", async () => {
  const { folder, cluster, client, run, tamper, untilQuarantine, endLoad } = await loadedCluster();
  expect(await run("verify")).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/n1, n2, n3 were equal at index/),
    stderr: expect.stringContaining("This can take minutes"),
  });
  await tamper(deleteKey);

  const found = await run("verify", "--json");
  const { outcome, members } = JSON.parse(found.stdout) as Verification;
  expect([found.code, outcome, ...members.map(({ result }) => result)]).toEqual([
    1,
    "different",
    "equal",
    "differs",
    "equal",
  ]);
  const [{ table, first = "", last = "" } = { table: "" }, ...others] =
    members[1]?.differences ?? [];
  expect([table, first <= "user/1234", "user/1234" <= last, others]).toEqual([
    "keys",
    true,
    true,
    [],
  ]);
  expect(remarksOnCheck(JSON.parse(found.stdout) as Verification)).toContainEqual(
    expect.stringContaining("n2 is about to stop answering"),
  );
  await untilQuarantine();
  expect((await run("members")).stdout).toMatch(
    /n2 .* voter in quarantine[^]*The state of n2 differed from that of the majority/,
  );
  expect(await run("status")).toMatchObject({ code: 1 });
  expect((await run("verify")).stdout).toContain("n2 is in quarantine");
  await using wrong = MemberClient.connect(cluster.endpoints[1] ?? "");
  await expect(wrong.backup("n2", { withoutLeader: true })).rejects.toThrow(
    "n2 answers no clients",
  );

  const shown = await run("repair", "n2");
  expect(shown.code).toBe(1);
  expect(shown.stdout).toMatch(/n2 +keys +"user\/1\d+" +"user\/1\d+"[^]*Nothing was changed/);
  expect(await run("repair", "n1", "--yes")).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/n1 has the same state as n3/),
  });
  expect(await run("repair", "n9", "--yes")).toMatchObject({ code: 2 });
  const repaired = await run("repair", "n2", "--yes");
  expect([repaired.code, repaired.stderr]).toEqual([
    0,
    expect.stringMatching(/^(Asking each member.*\n){2}$/),
  ]);
  expect(repaired.stdout).toContain("n1, n2, n3 were equal at index");
  expect(await run("status")).toMatchObject({ code: 0 });
  await endLoad();

  await makeLeader(client, "n2");
  expect((await client.get("user/1234"))?.value).toBe(9);
  const kept = (await readdir(join(folder, "n2"))).filter((name) => name.endsWith(".backup"));
  expect(repaired.stdout).toContain(kept[0]);
  expect(await readBackup(join(folder, "n2", kept[0] ?? ""))).toMatchObject({
    stateMachine: "quorate/kv",
  });
});

test("the members find a lost key by themselves @nightly", async () => {
  const { run, tamper, untilQuarantine, endLoad } = await loadedCluster("--verify-every", "1000");
  await tamper(deleteKey);
  await untilQuarantine();
  expect(await run("repair", "n2", "--yes")).toMatchObject({ code: 0 });
  await endLoad();
});

test("a member finds a changed bit in a key of LevelDB, and heals without an operator @nightly", async () => {
  const { cluster, client, run, tamper, endLoad } = await loadedCluster();
  let log = "";
  cluster.on("log", (id, line) => (log += id === "n2" ? `${line}\n` : ""));
  await tamper(async (path) => {
    // The test can only find a key in a file that is not compressed.
    const database = new Level(path, { compression: false, valueEncoding: "view" });
    for (const [key, value] of await database.iterator().all()) await database.put(key, value);
    await (
      database as unknown as { compactRange(from: string, to: string): Promise<void> }
    ).compactRange("a", "z");
    await database.close();
    let flips = 0;
    for (const name of (await readdir(path)).filter((each) => each.endsWith(".ldb"))) {
      const bytes = await readFile(join(path, name));
      const at = bytes.indexOf("/keys/user/1");
      if (at < 0) continue;
      bytes.write("/keys/user/0", at);
      await writeFile(join(path, name), bytes);
      flips += 1;
    }
    expect(flips).toBeGreaterThan(0);
  });
  await vi.waitFor(
    () => expect(log).toMatch(/its state is damaged[^]*has replaced its state/),
    LONG_TIMEOUT_MS,
  );
  await endLoad();

  expect((await run("verify")).stdout).toContain("n1, n2, n3 were equal at index");
  await makeLeader(client, "n2");
  const entries = await Promise.all(KEYS.map((key) => client.get(key)));
  expect(entries.map((entry) => entry?.value)).toEqual(KEYS.map((key) => key.length));
});
