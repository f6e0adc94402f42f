/** Starts clusters that grow, and changes their members. */

import type { MemberChange } from "../../../../src/raft/interfaces/members.ts";
import { MemoryDisk } from "../../../../src/raft/storage/memory.ts";
import { Cluster } from "../../../support/cluster.ts";
import type { ClusterOptions, JournalNode, JournalOptions } from "../../../support/cluster.ts";

export function membersNamed(...names: readonly string[]): { id: string; address: string }[] {
  return names.map((id) => ({ id, address: `${id}:1` }));
}

/** Starts a cluster of n1, and members that wait until it adds them. */
export async function startAlone(
  waiting: readonly string[] = [],
  options: ClusterOptions = {},
): Promise<Cluster> {
  const cluster = Cluster.prepare(options);
  await cluster.boot("n1", undefined, { members: membersNamed("n1") });
  await cluster.leader();
  await join(cluster, ...waiting);
  return cluster;
}

/** Starts members with new disks that wait until a cluster adds them. */
export async function join(cluster: Cluster, ...ids: readonly string[]): Promise<void> {
  for (const id of ids) await cluster.boot(id, new MemoryDisk(), joining(id));
}

export function joining(id: string): JournalOptions {
  return { members: undefined, join: ["n1:1"], address: `${id}:1` };
}

export function namesIn(node: JournalNode): string[] {
  return node
    .status()
    .members.map(({ id }) => id)
    .toSorted();
}

export async function change(cluster: Cluster, request: MemberChange): Promise<string[]> {
  const leader = await cluster.leader();
  const { members } = await cluster.clock.settle(leader.changeMembers(request));
  return members.map(({ id }) => id).toSorted();
}

/** Waits until these members have stopped because of their removal. */
export async function removed(cluster: Cluster, ...ids: readonly string[]): Promise<void> {
  const isRemoved = (id: string): boolean => cluster.node(id).failure?.code === "RAFT_REMOVED";
  await cluster.clock.until(() => ids.every(isRemoved));
  for (const id of ids) cluster.server(id).isUp = false;
}
