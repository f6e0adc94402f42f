/** Tests that members find damaged states without an operator. */

import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Level } from "level";
import { expect, test, vi } from "vitest";
import { LONG_TIMEOUT_MS } from "../support.ts";
import { makeLeader } from "../../../support/leadership.ts";
import { KEYS, loadedCluster, deleteKey } from "./verify.support.ts";

test("the members find a lost key by themselves", async () => {
  const { run, tamper, untilQuarantine, endLoad } = await loadedCluster("--verify-every", "1000");
  await tamper(deleteKey);
  await untilQuarantine();
  expect(await run("repair", "n2", "--yes")).toMatchObject({ code: 0 });
  await endLoad();
});

test("a member finds a changed bit in a key of LevelDB, and heals without an operator", async () => {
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
