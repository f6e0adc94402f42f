/** Starts members from older copies of their disks. */

import { MemoryDisk } from "../../../src/raft/storage/memory.ts";
import type { Cluster } from "../../support/cluster.ts";

type Disks = ReadonlyMap<string, MemoryDisk>;

/** Returns a copy of a disk, like a snapshot of a volume. */
export async function copyOf(disk: MemoryDisk): Promise<MemoryDisk> {
  const copy = new MemoryDisk();
  const [from, to] = [disk.folder(), copy.folder()];
  await Promise.all([from.open(), to.open()]);
  for (const name of await from.list()) {
    const file = await from.openFile(name);
    await to.create(name, file.size);
    await (await to.openFile(name)).write(await file.read(0, file.size), 0);
  }
  await Promise.all([from.close(), to.close()]);
  return copy;
}

/** Starts all members again, by default with the disks that they have. Returns copies of the disks that they had. */
export async function restart(cluster: Cluster, disks?: Disks): Promise<Disks> {
  const copies = new Map<string, MemoryDisk>();
  for (const id of cluster.ids) cluster.crash(id);
  for (const id of cluster.ids) copies.set(id, await copyOf(cluster.server(id).disk));
  for (const id of cluster.ids) await cluster.boot(id, disks?.get(id));
  await cluster.leader();
  return copies;
}
