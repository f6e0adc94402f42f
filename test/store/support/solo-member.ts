/** A cluster of one real member with the key-value store. */

import type { RaftClientOptions } from "../../../src/raft/client/options.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { RaftNode } from "../../../src/raft/node/node.ts";
import type { NodeOptions } from "../../../src/raft/node/node.ts";
import { memoryStorage } from "../../../src/raft/storage/memory.ts";
import { MemoryNetwork } from "../../../src/raft/transport/memory.ts";
import { ManualClock } from "../../support/manual-clock.ts";

export class SoloMember {
  readonly clock: ManualClock;
  readonly node: RaftNode;
  readonly #network: MemoryNetwork;

  private constructor(clock: ManualClock, node: RaftNode, network: MemoryNetwork) {
    this.clock = clock;
    this.node = node;
    this.#network = network;
  }

  /** Resolves when the member has started. It does not lead yet. */
  static async start(options: Pick<NodeOptions, "limits"> = {}): Promise<SoloMember> {
    const clock = new ManualClock();
    const network = new MemoryNetwork({ clock });
    const starting = RaftNode.start({
      id: "n1",
      members: [{ id: "n1", address: "n1:1" }],
      storage: memoryStorage(),
      transport: network.transport("n1:1"),
      clock,
      random: () => 0.5,
      ...options,
      ...kvStore({ clock }),
    });
    const node = (await clock.settle(starting)) as RaftNode;
    return new SoloMember(clock, node, network);
  }

  /** Returns the options for a new client. */
  clientOptions(): RaftClientOptions {
    const link = this.#network.clientLink("client");
    return { endpoints: ["n1:1"], link, clock: this.clock, random: () => 0.5 };
  }
}
