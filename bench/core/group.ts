/** Three cores in memory. Writes are durable at once and messages arrive at once. It uses only `quorate/core`, and has no checks that would cost time. */

import type * as Core from "../../src/raft/core/index.ts";
import type { Configuration, Input, Ready, StoredState } from "../../src/raft/core/index.ts";

const IDS = ["n1", "n2", "n3"];

const CONFIGURATION: Configuration = {
  clusterUid: "bench",
  voters: IDS.map((id) => ({ id, address: `${id}:1` })),
  votersOutgoing: [],
  learners: [],
};

const EMPTY: StoredState = {
  hardState: { currentTerm: 0, votedFor: undefined, commitIndex: 0, promiseMs: 0 },
  snapshot: {
    id: "",
    lastIncluded: { term: 0, index: 0 },
    time: 0,
    configuration: { index: 0, configuration: CONFIGURATION },
  },
  compacted: { term: 0, index: 0 },
  lastIndex: 0,
  lastTime: 0,
  runs: [],
  configurations: [{ index: 0, configuration: CONFIGURATION }],
};

interface Server {
  readonly raft: Core.Raft;
  hasInput: boolean;
}

export class CoreGroup {
  readonly #servers: ReadonlyMap<string, Server>;
  readonly #leader: Server;
  #now = 0;

  /** Makes the first core the leader. */
  constructor({ defaultRaftOptions, Raft }: typeof Core) {
    this.#servers = new Map(
      IDS.map((id, n) => {
        const options = { ...defaultRaftOptions, id, seed: n + 1 };
        return [id, { raft: Raft.open(options, EMPTY, 0), hasInput: false }];
      }),
    );
    const [first] = this.#servers.values();
    if (first === undefined) throw new Error("there is no server");
    this.#leader = first;
    this.#now = first.raft.deadline;
    this.#step(first, { type: "tick" });
    this.#settle();
    if (first.raft.state.role !== "leader") throw new Error("no core was elected");
  }

  /** Proposes the commands together and returns when all three cores have applied them. */
  propose(commands: readonly Uint8Array[]): void {
    this.#step(this.#leader, { type: "propose", commands });
    this.#settle();
  }

  /** Number of commands that the leader has applied. */
  get applied(): number {
    return this.#leader.raft.state.lastApplied;
  }

  #step(server: Server, input: Input): void {
    server.raft.step(this.#now, input);
    server.hasInput = true;
  }

  #settle(): void {
    let isBusy = true;
    while (isBusy) {
      isBusy = false;
      for (const server of this.#servers.values()) {
        if (!server.hasInput) continue;
        isBusy = true;
        server.hasInput = false;
        this.#act(server, server.raft.takeReady());
      }
    }
  }

  #act(server: Server, { write, apply, messages }: Ready): void {
    if (write !== undefined) this.#step(server, { type: "persisted", sequence: write.sequence });
    if (apply?.type === "entries") this.#step(server, { type: "applied", index: apply.to });
    for (const message of messages) {
      const receiver = this.#servers.get(message.to);
      if (receiver !== undefined) this.#step(receiver, { type: "message", message });
    }
  }
}
