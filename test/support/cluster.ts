/**
 * A cluster of real nodes whose disks and network are in memory. It runs in virtual time, with any state machine. Unlike `scenario`, it lets
 * a test reach into a node, hold a single write or message, and set every option.
 */

import type { RaftClientOptions } from "../../src/raft/client/options.ts";
import { RaftNode, type NodeOptions } from "../../src/raft/node/node.ts";
import { LogStorage } from "../../src/raft/storage/log/storage.ts";
import { MemoryDisk } from "../../src/raft/storage/memory.ts";
import type { Storage } from "../../src/raft/interfaces/storage.ts";
import { MemoryNetwork } from "../../src/raft/transport/memory.ts";
import type { DeliveryPolicy, MemoryTransport } from "../../src/raft/transport/memory.ts";
import { Journal } from "./journal.ts";
import { seededRandom } from "./random.ts";
import { SlowFolder } from "./slow-folder.ts";
import { ManualClock } from "./manual-clock.ts";

/** Small, so that segments are soon full, and are removed or reused. */
const SEGMENT_BYTES = 8192;

export type JournalNode = RaftNode<number, undefined, readonly string[]>;
export type JournalOptions = Options<number, undefined, readonly string[]>;
type Options<Result, Query, Answer> = Partial<NodeOptions<Result, Query, Answer>>;

export interface ClusterOptions<Result = number, Query = undefined, Answer = readonly string[]> {
  readonly clock?: ManualClock;
  readonly size?: number;
  readonly seed?: number;
  readonly policy?: DeliveryPolicy;
  /** Options for all members, or a function that returns those of one member. Without `stateMachine`, it runs a `Journal`. */
  readonly node?:
    | Options<Result, Query, Answer>
    | ((id: string, clock: ManualClock) => Options<Result, Query, Answer>);
  readonly machine?: (id: string, clock: ManualClock) => Journal;
  /** Returns how long a write or a read takes. By default they take no time. */
  readonly diskMs?: (random: () => number) => number;
  /** Wraps the storage of a member. */
  readonly storage?: (storage: Storage, id: string) => Storage;
}

export interface Server<Result = number, Query = undefined, Answer = readonly string[]> {
  readonly id: string;
  readonly disk: MemoryDisk;
  /** The files of the member since its last start. */
  readonly store: SlowFolder;
  readonly transport: MemoryTransport;
  readonly machine: Journal;
  readonly node: RaftNode<Result, Query, Answer>;
  /** Whether the member runs. `false` after a stop or a crash. */
  isUp: boolean;
}

export class Cluster<Result = number, Query = undefined, Answer = readonly string[]> {
  readonly clock: ManualClock;
  readonly random: () => number;
  readonly network: MemoryNetwork;
  readonly servers = new Map<string, Server<Result, Query, Answer>>();
  readonly log: string[] = [];
  readonly #options: ClusterOptions<Result, Query, Answer>;

  private constructor(options: ClusterOptions<Result, Query, Answer>) {
    this.#options = options;
    this.clock = options.clock ?? new ManualClock();
    this.random = seededRandom(options.seed ?? 1);
    this.network = new MemoryNetwork({ clock: this.clock, policy: options.policy });
  }

  /** Creates a cluster and starts its members, one after the other. */
  static async start<Result = number, Query = undefined, Answer = readonly string[]>(
    options: ClusterOptions<Result, Query, Answer> = {},
  ): Promise<Cluster<Result, Query, Answer>> {
    const cluster = Cluster.prepare(options);
    for (const id of cluster.ids) await cluster.boot(id);
    return cluster;
  }

  /** Bootstraps a cluster, then stops the member `id`. It is behind when it is booted again. */
  static async startWithout(id: string, options: ClusterOptions = {}): Promise<Cluster> {
    const cluster = await Cluster.start(options);
    await cluster.leader();
    await cluster.agreement();
    await cluster.shutDown(id);
    return cluster;
  }

  /** Creates a cluster without starting its members. */
  static prepare<Result = number, Query = undefined, Answer = readonly string[]>(
    options: ClusterOptions<Result, Query, Answer> = {},
  ): Cluster<Result, Query, Answer> {
    return new Cluster(options);
  }

  get ids(): string[] {
    return Array.from({ length: this.#options.size ?? 3 }, (_, n) => `n${n + 1}`);
  }

  /** The members that are running. */
  get running(): Server<Result, Query, Answer>[] {
    return [...this.servers.values()].filter(({ isUp }) => isUp);
  }

  /** Starts a member, by default on the disk that it had before. */
  async boot(
    id: string,
    disk: MemoryDisk = this.servers.get(id)?.disk ?? new MemoryDisk(),
    overrides: Options<Result, Query, Answer> = {},
  ): Promise<Server<Result, Query, Answer>> {
    const { diskMs, node, machine: makeMachine } = this.#options;
    const store = new SlowFolder(disk.folder(), {
      clock: this.clock,
      random: this.random,
      delayMs: () => diskMs?.(this.random) ?? 0,
    });
    const machine = makeMachine?.(id, this.clock) ?? new Journal();
    const storage = new LogStorage(store, { segmentBytes: SEGMENT_BYTES });
    const record = (text: string): void => void this.log.push(text);
    const options = { ...(typeof node === "function" ? node(id, this.clock) : node), ...overrides };
    const transport = this.network.transport(`${id}:1`);
    const starting = RaftNode.start<Result, Query, Answer>({
      id,
      members: this.ids.map((each) => ({ id: each, address: `${each}:1` })),
      stateMachine: machine as never,
      storage: this.#options.storage?.(storage, id) ?? storage,
      transport,
      clock: this.clock,
      random: this.random,
      logger: { info: record, warn: record, error: record },
      ...options,
      tuning: { invariants: "all", ...options.tuning },
    });
    const server: Server<Result, Query, Answer> = {
      id,
      disk,
      store,
      transport,
      machine,
      node: await this.clock.settle(starting),
      isUp: true,
    };
    // Tests look at `node.failure`.
    server.node.on("error", () => undefined);
    this.servers.set(id, server);
    return server;
  }

  server(id: string): Server<Result, Query, Answer> {
    const server = this.servers.get(id);
    if (server === undefined) throw new Error(`${id} was never started`);
    return server;
  }

  node(id: string): RaftNode<Result, Query, Answer> {
    return this.server(id).node;
  }

  /** Returns the options for a client of all members. */
  clientOptions(name: string = "client"): RaftClientOptions {
    const [endpoints, link] = [this.ids.map((id) => `${id}:1`), this.network.clientLink(name)];
    return { endpoints, link, clock: this.clock, random: this.random };
  }

  /**
   * Simulates a power failure of one member. Writes in progress may be lost, and other members hear nothing more from it.
   */
  crash(id: string): void {
    const server = this.server(id);
    const { disk, node } = server;
    server.isUp = false;
    this.network.crash(id);
    disk.crash();
    // The node's callbacks cannot be cancelled, but without disk and network they have no effect.
    void node.stop();
  }

  /** Like `crash`, but the other members notice at once that the process is gone. */
  async kill(id: string): Promise<void> {
    await this.server(id).transport.close();
    this.crash(id);
  }

  /** Stops a member gracefully. */
  async shutDown(id: string): Promise<void> {
    const server = this.server(id);
    server.isUp = false;
    await this.clock.settle(server.node.stop());
  }

  /** Cuts the links between a member and all others, in both directions. */
  cutOff(id: string): void {
    for (const other of this.ids) {
      this.network.cut(id, other);
      this.network.cut(other, id);
    }
  }

  /** Waits until a member other than `but` leads. Returns the leader with the highest term. */
  async leader(but?: RaftNode<Result, Query, Answer>): Promise<RaftNode<Result, Query, Answer>> {
    const leading = (): RaftNode<Result, Query, Answer> | undefined =>
      this.running
        .map(({ node }) => node)
        .filter((node) => node !== but && node.status().role === "leader")
        .toSorted((a, b) => b.status().currentTerm - a.status().currentTerm)[0];
    await this.clock.until(() => leading() !== undefined);
    const leader = leading();
    if (leader === undefined) throw new Error("there is no leader");
    return leader;
  }

  followersOf(leader: RaftNode<Result, Query, Answer>): RaftNode<Result, Query, Answer>[] {
    return this.running.map(({ node }) => node).filter((node) => node !== leader);
  }

  /** Waits until all running members have applied all committed commands. Returns these, or throws if two members differ. */
  async agreement(): Promise<readonly string[]> {
    await this.clock.until(() => {
      for (const { node } of this.running) if (node.failure !== undefined) throw node.failure;
      const all = this.running.map(({ node }) => node.status());
      const commit = Math.max(...all.map(({ commitIndex }) => commitIndex));
      return all.every(({ lastApplied }) => lastApplied === commit);
    });
    const [first, ...others] = this.running.map(({ machine }) => machine.commands);
    for (const other of others) {
      if (JSON.stringify(other) !== JSON.stringify(first))
        throw new Error("two members have applied different commands");
    }
    return first ?? [];
  }

  async stop(): Promise<void> {
    for (const { id } of this.running) await this.shutDown(id);
  }
}
