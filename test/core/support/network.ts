/** A cluster of cores and a network that delivers messages only when a test asks for it. It has no nodes, so each step of a core is visible. */

import type { Message } from "../../../src/core/message.ts";
import type { RaftOptions } from "../../../src/core/options.ts";
import { must } from "../../../sim/tools/model-checker/disk.ts";
import { Server, type Setup, type SnapshotStore } from "./server.ts";

export interface NetworkSetup {
  /** One letter per voter; `abc` by default. */
  readonly voters?: string;
  readonly learners?: string;
  /** Servers with an empty log and without a configuration, which a change can add. */
  readonly blank?: string;
  readonly options?: Partial<RaftOptions>;
  /** Settings of single servers, by id. */
  readonly servers?: Readonly<Record<string, Setup>>;
}

const MAX_STEPS = 100_000;

export class Network {
  readonly servers = new Map<string, Server>();
  readonly snapshots: SnapshotStore = new Map();
  /** Messages that have been sent but not delivered. */
  inFlight: Message[] = [];
  /** Returns true for messages that the network loses. */
  drops: (message: Message) => boolean = () => false;
  readonly #cut = new Set<string>();

  constructor(setup: NetworkSetup = {}) {
    const { voters = "abc", learners = "", blank = "", options, servers = {} } = setup;
    for (const id of voters + learners + blank) {
      const own = servers[id] ?? {};
      const server = new Server({
        id,
        voters: blank.includes(id) ? "" : voters,
        learners: blank.includes(id) ? "" : learners,
        snapshots: this.snapshots,
        ...own,
        options: { ...options, ...own.options },
      });
      this.servers.set(id, server);
    }
  }

  server(id: string): Server {
    const server = this.servers.get(id);
    must(server !== undefined, `there is a server ${id}`);
    return server;
  }

  all(): Server[] {
    return [...this.servers.values()];
  }

  /** Loses all messages from and to these servers. */
  isolate(...ids: string[]): this {
    for (const id of ids) this.#cut.add(id);
    return this;
  }

  heal(): this {
    this.#cut.clear();
    this.drops = () => false;
    return this;
  }

  /** Adds the messages that the servers have sent since the last call to `inFlight`, except lost ones. */
  collect(): this {
    for (const server of this.all()) {
      for (const message of server.sent()) if (!this.#isLost(message)) this.inFlight.push(message);
      this.#sendSnapshots(server);
    }
    return this;
  }

  /** Delivers all messages and the responses to them, until no message is left. */
  settle(): this {
    this.collect();
    for (let count = 0; this.inFlight.length > 0; count += 1) {
      must(count < MAX_STEPS, "all messages are delivered after a limited number of steps");
      const message = this.inFlight.shift();
      if (message !== undefined && !this.#isLost(message)) this.server(message.to).receive(message);
      this.collect();
    }
    return this;
  }

  /** Advances the time of all servers in steps of 1 ms and delivers all messages after each step. */
  advance(ms: number): this {
    for (let passed = 0; passed < ms; passed += 1) {
      for (const server of this.all()) server.advance(1);
      this.settle();
    }
    return this;
  }

  /** Makes `id` the leader. The other servers are made to believe that their election timeouts have passed. */
  elect(id: string): this {
    const server = this.server(id);
    for (let attempt = 0; attempt < 20 && server.role !== "leader"; attempt += 1) {
      for (const other of this.all())
        if (other !== server) other.now += 10 * other.options.electionTimeoutMs;
      server.timeOut();
      this.settle();
    }
    must(server.role === "leader", `${id} wins an election`);
    return this.beat(id);
  }

  /** Sends one round of heartbeats from the leader `id` and delivers all messages. */
  beat(id: string): this {
    const server = this.server(id);
    server.now += server.options.heartbeatIntervalMs;
    server.step({ type: "tick" });
    return this.settle();
  }

  #isLost(message: Message): boolean {
    return this.#cut.has(message.from) || this.#cut.has(message.to) || this.drops(message);
  }

  /** Delivers or loses each snapshot as a whole. */
  #sendSnapshots(server: Server): void {
    const requests = server.sendSnapshots;
    server.sendSnapshots = [];
    for (const { peer, term, snapshot } of requests) {
      const message: Message = {
        type: "InstallSnapshot",
        from: server.id,
        to: peer,
        term,
        snapshot,
      };
      const delivered = !this.#isLost(message);
      if (delivered) this.inFlight.push(message);
      server.step({ type: "snapshotSent", peer, id: snapshot.id, delivered });
    }
  }
}
