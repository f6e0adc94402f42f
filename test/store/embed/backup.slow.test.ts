/** Tests `db.backup`. */

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createWriteStream } from "node:fs";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { expect, test } from "vitest";
import { testCluster } from "../../../src/store/testing/index.ts";
import { checkBackup } from "../../../src/tools/admin/index.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";
import { ask, start } from "./members.ts";

async function filled() {
  const folder = await temporaryFolder();
  const db = await start({ data: join(folder, "data") });
  await db.put("large", randomBytes(900_000));
  const metric = async () =>
    Number(/^quorate_backup_timestamp_seconds\S* (\S+)/m.exec(await ask(db, "/metrics"))?.[1]);
  return { db, metric, file: join(folder, "backup") };
}

test("a backup that was read to its end is intact, and counts for the metric", async () => {
  const { db, metric, file } = await filled();

  const result = await db.backup(async (stream) => {
    await db.put("later", 1);
    await pipeline(stream, createWriteStream(file));
    return "saved";
  });

  const { content, createdAt } = await checkBackup(file);
  expect([result, content?.keys]).toEqual(["saved", 1]);
  expect(await metric()).toBeCloseTo(createdAt / 1000, -1);
});

const failing = async (stream: Readable) => {
  await buffer(stream);
  throw new Error("the upload has failed");
};
const partial = async (stream: Readable) => {
  await once(stream, "readable");
};
const leaving = async (stream: Readable) => {
  for await (const _ of stream) break;
};

test("a backup does not count if the function throws or stops early, and the next one works", async () => {
  const { db } = await filled();
  await expect(db.backup(failing)).rejects.toThrow("the upload has failed");
  for (const save of [() => undefined, partial, leaving])
    await expect(db.backup(save)).rejects.toMatchObject({ code: "RAFT_ABORTED" });
  await expect(db.backup("file" as never)).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });

  expect((await db.get("_backup")).value).toBeUndefined();
  await db.backup(buffer);
  expect((await db.get("_backup")).value).toBeGreaterThan(0);
});

test("a backup rejects if the member stops, even if the function ignores the error of the stream", async () => {
  const { db } = await filled();
  const backup = db.backup(async (stream) => {
    await db.close();
    await buffer(stream).catch(() => undefined);
  });
  await expect(backup).rejects.toMatchObject({ code: "RAFT_ABORTED" });
});

test("a backup works in a test cluster", async () => {
  await using db = await testCluster();
  expect((await db.backup(buffer)).includes("quorate-backup")).toBe(true);
});
