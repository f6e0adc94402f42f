/** A cluster of three real members with the key-value store, and its clients. Disks, network and time are simulated. */

import { Client, type ClientOptions } from "../../../src/store/client/client.ts";
import { kvStore, type StoreOptions } from "../../../src/store/member/kv-store.ts";
import { Cluster, type ClusterOptions, type JournalOptions } from "../../support/cluster.ts";
import { seededRandom } from "../../support/random.ts";

/** Starts a cluster of one member with the store. The member does not lead yet. */
export async function startSolo(options: Pick<JournalOptions, "limits"> = {}) {
  const cluster = await Cluster.start({
    size: 1,
    node: (_, clock) => ({ ...options, ...kvStore({ clock }) }),
  });
  return { cluster, clock: cluster.clock, node: cluster.node("n1") };
}

export class World {
  readonly cluster: Cluster;
  readonly clients: Client[] = [];

  private constructor(cluster: Cluster) {
    this.cluster = cluster;
  }

  static async start(
    options: Pick<ClusterOptions, "storage" | "diskMs" | "policy"> & {
      readonly timing?: Pick<
        JournalOptions,
        "electionTimeoutMs" | "heartbeatIntervalMs" | "snapshot"
      >;
    } = {},
    store: (id: string, clock: Cluster["clock"]) => StoreOptions = () => ({}),
  ): Promise<World> {
    const cluster = await Cluster.start({
      ...options,
      node: (id, clock) => ({
        ...(kvStore({ ...store(id, clock), clock }) as unknown as JournalOptions),
        ...options.timing,
      }),
    });
    await cluster.leader();
    return new World(cluster);
  }

  /** Creates a client that first connects to this member. */
  client(id: string, options: Partial<ClientOptions> = {}): Client {
    const { network, clock } = this.cluster;
    const name = `client ${this.clients.length}`;
    const random = seededRandom(this.clients.length);
    const client = Client.connect({
      endpoints: [`${id}:1`],
      link: network.clientLink(name),
      clock,
      random,
      ...options,
    });
    this.clients.push(client);
    return client;
  }

  /** Cuts a client off from all members, as if its process had been killed. */
  kill(client: Client): void {
    const name = `client ${this.clients.indexOf(client)}`;
    for (const id of this.cluster.ids) {
      this.cluster.network.cut(name, id);
      this.cluster.network.cut(id, name);
    }
  }

  /** Stops everything. Returns the number of timers that are left. */
  async stop(): Promise<number> {
    const { clock } = this.cluster;
    for (const client of this.clients) await clock.settle(client.close());
    await this.cluster.stop();
    return clock.timers;
  }
}
