import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { fileStorage } from "../../../src/raft/storage/file-storage.ts";
import { MemoryDisk, memoryStorage } from "../../../src/raft/storage/memory.ts";
import { storageConformance } from "../../../src/raft/conformance/storage.ts";

describe("a memory storage", () => {
  test.each(
    storageConformance(async () => {
      const disk = new MemoryDisk();
      return {
        create: () => memoryStorage(disk),
        crash: async () => disk.crash(),
        dispose: async () => undefined,
      };
    }),
  )("$name", async ({ run }) => {
    await expect(run()).resolves.toBeUndefined();
  });
});

describe.each([true, false])("a file storage with inlineWrites: %j", (inlineWrites) => {
  test.each(
    storageConformance(async () => {
      const folder = await mkdtemp(join(tmpdir(), "quorate-storage-"));
      return {
        create: () =>
          fileStorage(join(folder, "some", "data"), { inlineWrites, segmentBytes: 65_536 }),
        dispose: () => rm(folder, { recursive: true }),
      };
    }),
  )("$name", async ({ run }) => {
    await expect(run()).resolves.toBeUndefined();
  });
});
