/** `quorate verify` and `quorate repair` with real processes, whose LevelDB is changed behind their backs. */

import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { remarksOnCheck } from "../../../../src/tools/cli/commands/verify.ts";
import type { Verification } from "../../../../src/raft/interfaces/verification.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { MemberClient } from "../../../../src/raft/client/index.ts";
import { readBackup } from "../../../../src/raft/storage/backup-file.ts";
import { LONG_TIMEOUT_MS } from "../support.ts";
import { makeLeader } from "../../../support/leadership.ts";
import { loadedCluster, deleteKey } from "./verify.support.ts";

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
