/** Lists the files on a memory disk, for tests that look for files that should have been removed. */

import type { MemoryDisk } from "../../../../src/raft/storage/memory.ts";

/** Returns the names of the files with snapshots. The disk must not be open. */
export async function snapshotsOn(disk: MemoryDisk): Promise<readonly string[]> {
  const folder = disk.folder();
  await folder.open();
  try {
    return (await folder.list()).filter((name) => name.includes("snapshot"));
  } finally {
    await folder.close();
  }
}
