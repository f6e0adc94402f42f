/** Real members with a simulated network and clock, whose modules a test replaces. */

import { onTestFinished } from "vitest";
import type { Module } from "../../../src/index.ts";
import { MemoryDisk } from "../../../src/raft/storage/memory.ts";
import { Client } from "../../../src/store/client/client.ts";
import { STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import { FORMAT_VERSION } from "../../../src/store/protocol/commands.ts";
import { storeOfBuild } from "../../../src/store/member/kv-store.ts";
import { Cluster, type JournalOptions } from "../../support/cluster.ts";
import { seededRandom } from "../../support/random.ts";

/** Starts members with these modules. */
export async function start(
  modules: readonly Module[],
  { size = 3, indexRows = STORE_BOUNDS.indexRows, node = {} } = {},
) {
  /** The types and the receivers of messages that never arrive. */
  const lost = new Set<string>();
  const cluster = Cluster.prepare({
    size,
    node,
    policy: ({ type }, _, to) => (lost.has(type) || lost.has(to) ? [] : [2]),
  });
  const { clock, network } = cluster;
  const optionsOf = (own: readonly Module[]) =>
    storeOfBuild(
      FORMAT_VERSION,
      { clock, modules: own, runCommands: (run) => run() },
      { ...STORE_BOUNDS, indexRows },
    ) as unknown as JournalOptions;
  for (const id of cluster.ids) await cluster.boot(id, undefined, optionsOf(modules));
  const clients: Client[] = [];
  const connect = (id: string): Client => {
    const link = network.clientLink(`client ${clients.length}`);
    const client = Client.connect({
      endpoints: [`${id}:1`],
      link,
      clock,
      random: seededRandom(1),
    });
    clients.push(client);
    return client;
  };
  onTestFinished(async () => {
    for (const client of clients) await clock.settle(client.close());
    await cluster.stop();
  });
  const db = connect("n1");
  const done = <Value>(call: Promise<Value>) => clock.settle(call);
  const failure = (call: Promise<unknown>) => done(call.catch((error: unknown) => error));
  const deploy = async (id: string, own: readonly Module[], downMs = 0): Promise<void> => {
    if (cluster.server(id).isUp) await cluster.shutDown(id);
    await clock.advance(downMs);
    await cluster.boot(id, undefined, optionsOf(own));
    await clock.advance(1000);
  };
  const lead = async (id: string): Promise<void> => {
    await failure((await cluster.leader()).transferLeadership(id));
  };
  const join = async (id: string, own: readonly Module[], learner: boolean): Promise<void> => {
    const place = { members: undefined, join: ["n1:1"], address: `${id}:1` };
    await cluster.boot(id, new MemoryDisk(), { ...optionsOf(own), ...place });
    await done(db.changeMembers({ add: [{ id, address: `${id}:1`, learner }] }));
  };
  /** Returns the version of the first module of the active release. */
  const activeVersion = async () => Number((await done(db.listReleases()))[0]?.modules[0]?.version);
  return { cluster, clock, db, connect, done, failure, deploy, lead, join, activeVersion, lost };
}
