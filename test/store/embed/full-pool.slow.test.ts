/** Tests members in a process whose thread pool does no work at all. */

import { execFileSync } from "node:child_process";
import { closeSync, openSync, read, writeSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, onTestFinished, test } from "vitest";
import { fileStorage } from "../../../src/raft/index.ts";
import { commands, hard, identity, snapshotAt, write } from "../../raft/storage/support.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";
import { Lines, start, threeMembers } from "./members.ts";

/** Blocks all threads of the pool in reads of a pipe, until the test ends. */
async function fillPool(): Promise<void> {
  const path = join(await temporaryFolder(), "pipe");
  execFileSync("mkfifo", [path]);
  const [pipe, length] = [openSync(path, "r+"), Number(process.env["UV_THREADPOOL_SIZE"] ?? 4)];
  const reads = Array.from({ length }, () => promisify(read)(pipe, Buffer.alloc(1), 0, 1, null));
  onTestFinished(async () => {
    writeSync(pipe, Buffer.alloc(length));
    await Promise.all(reads);
    closeSync(pipe);
  });
}

describe("rule 65: a full thread pool (only Linux: needs mkfifo)", () => {
  test("the storage saves votes, segments and snapshots, reads them, and measures its disk", async () => {
    const storage = fileStorage(await temporaryFolder(), {
      segmentBytes: 65_536,
      inlineWrites: false,
    });
    await storage.open(identity);
    onTestFinished(() => storage.close());
    await fillPool();

    for (let n = 1; n <= 8; n += 1) {
      const [entries, snapshot] = [commands(n, n, n, "x".repeat(40_000)), snapshotAt(n, n)];
      await storage.write(write(2 * n - 1, { hardState: hard(n), entries }));
      expect(await storage.readEntries({ from: n, to: n, maxBytes: 1 })).toHaveLength(1);
      await storage.stageChunk(snapshot.id, 0, Buffer.of(n));
      await storage.write(write(2 * n, { snapshot, compactTo: snapshot.lastIncluded }));
      await storage.dropSnapshot(snapshotAt(n - 1, n - 1).id);
      expect(await storage.readChunk(snapshot.id, 0)).toEqual(Buffer.of(n));
    }

    const { diskUsage } = storage;
    await expect.poll(() => storage.diskUsage).not.toBe(diskUsage);
  });

  test("members write and read beyond a flush and an expiry without an election, and their log names the cause", async () => {
    const [{ optionsOf }, logger] = [await threeMembers(), new Lines()];
    const options = { logger, electionTimeoutMs: 3000 };
    const member = (n: number) => start({ ...optionsOf(n), ...options });
    const all = await Promise.all([member(1), member(2), member(3)]);
    await Promise.all(all.map((db) => db.ready()));
    const { currentTerm } = await all[0].waitForLeader();
    await fillPool();

    for (let n = 0; n < 10; n += 1)
      for (const [at, db] of all.entries()) {
        await db.put(`${n}/${at}`, "x".repeat(200_000));
        expect((await db.get(`${n}/${at}`)).value).toHaveLength(200_000);
      }

    await all[0].put("brief", 1, { ttlMs: 1000 });
    await expect
      .poll(async () => (await all[0].get("brief")).value, { timeout: 10_000 })
      .toBeUndefined();
    await all[0].put("later", 1);

    await logger.shows(/thread pool of Node is full.*UV_THREADPOOL_SIZE/);
    expect(await all[0].waitForLeader()).toMatchObject({ currentTerm });
  });
});
