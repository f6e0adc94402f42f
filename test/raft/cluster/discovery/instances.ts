/** Instances with the option `discover` in virtual time, each named by a letter. A list of addresses stands for the name server. */

import type { MemoryDisk } from "../../../../src/raft/storage/memory.ts";
import { Cluster, type ClusterOptions, type JournalOptions } from "../../../support/cluster.ts";

export let cluster: Cluster;
/** The address of each instance that the name server lists. */
export let listed: Map<string, string>;

/** Begins a test without instances. */
export function reset(options?: ClusterOptions): void {
  [cluster, listed] = [Cluster.prepare(options), new Map()];
}

export async function start(
  ids: string,
  options: JournalOptions = {},
  disk?: MemoryDisk,
): Promise<void> {
  for (const id of ids) {
    const { address = `${id}:1` } = options;
    listed.set(id, address);
    const discover = () => [...listed.values()];
    const { transport = cluster.network.transport(address) } = options;
    await cluster.boot(id, disk, { members: undefined, discover, ...options, transport, address });
  }
}

export async function prepare(ids: string, zones = "", options?: ClusterOptions): Promise<void> {
  reset(options);
  for (const [at, id] of ids.split("").entries()) await start(id, { zone: zones[at] });
}

export async function bootstrapped(
  ids: string,
  zones = "",
  options?: ClusterOptions,
): Promise<void> {
  await prepare(ids, zones, options);
  await bootstrap(ids[0]);
  await write("first");
  await cluster.clock.advance(5_000);
}

export const bootstrap = (id = "a"): Promise<void> =>
  cluster.clock.settle(cluster.node(id).bootstrap());

export async function write(command: string): Promise<void> {
  await cluster.clock.settle((await cluster.leader()).propose(Buffer.from(command)));
}

/** Returns the voters and the learners, such as `abc+de`. */
export async function roles(): Promise<string> {
  const { members } = (await cluster.leader()).status();
  const idsOf = (isLearner: boolean) =>
    members.flatMap(({ id, learner }) => (learner === isLearner ? id : [])).toSorted();
  return `${idsOf(false).join("")}+${idsOf(true).join("")}`;
}

export const commands = async (): Promise<(string | undefined)[]> =>
  (await cluster.agreement()).map((each) => each.split(":")[1]);
export const voters = async (): Promise<string> => (await roles()).split("+")[0] ?? "";

export function kill(id: string): void {
  cluster.crash(id);
  listed.delete(id);
}

/** Lets instances leave at the same time, and stops each one as soon as it may. Returns the time for each in milliseconds. */
export async function close(ids: string): Promise<number[]> {
  const startedAt = cluster.clock.now();
  const closing = ids.split("").map(async (id) => {
    await cluster.node(id).leave();
    cluster.server(id).isUp = false;
    await cluster.node(id).stop();
    listed.delete(id);
    return cluster.clock.now() - startedAt;
  });
  return await cluster.clock.settle(Promise.all(closing), 600_000);
}

export function separate(some: string, others: string): void {
  for (const one of some)
    for (const other of others) {
      cluster.network.cut(one, other);
      cluster.network.cut(other, one);
    }
}
