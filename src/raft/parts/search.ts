/**
 * Lets a member without a leader find members that its log does not name, or names with an old address.
 *
 * The log alone is not enough. If n2 moves while n4 is added, n2 does not know n4, and n4 has the old address of n2. Both would wait for a
 * leader that needs their votes. Dialling all addresses in the options all the time would also do, but these often name removed members
 * for years, and other clusters reuse such addresses. So the member first asks who is there, and only while it has no leader.
 */

import { has, membersOf } from "../core/membership.ts";
import { clusterUidOf, configurationOf, type RaftState } from "../core/state.ts";
import type { Member, NodeId } from "../core/types.ts";
import { Scope } from "../util/scope.ts";
import { introductionOf, refusalOf } from "./peer-addresses.ts";
import type { Host, Part, PartSettings } from "./part.ts";

/** The minimum time between two searches, and the maximum time for an answer, in election timeouts. */
const INTERVAL = 2;
const ANSWER_WITHIN = 4;

/** Searches the addresses in the options `members` and `join`. The option `discover` has a search of its own. */
export class Search implements Part {
  readonly moment = "before sending";
  readonly #settings: PartSettings;
  readonly #node: Host;
  /** The members that have answered and that the log lacks, by address. */
  readonly #found = new Map<string, Member>();
  #searchedAt = -Infinity;

  constructor(settings: PartSettings, node: Host) {
    this.#settings = settings;
    this.#node = node;
  }

  /** Without a leader, the election timer causes turns. */
  onTurn(): void {
    const { state } = this.#node;
    const { now, leader = "", leadership, leaderContact, options } = state;
    if (leadership !== undefined || now - leaderContact < options.electionTimeoutMs) {
      if (this.#found.size === 0 || !isInLog(state, leader)) return;
      this.#found.clear();
      return this.#node.setHints([]);
    }
    const isDue = now - this.#searchedAt >= INTERVAL * options.electionTimeoutMs;
    if (!isDue || clusterUidOf(state) === "") return;
    this.#searchedAt = now;
    const { address: own, addresses, join } = this.#settings;
    for (const each of [...addresses.values(), ...join])
      if (each !== own) void this.#ask(each, state);
  }

  async #ask(address: string, state: Readonly<RaftState>): Promise<void> {
    const { clock, raft, transport } = this.#settings;
    const deadline = new Scope(clock).endAfter(ANSWER_WITHIN * raft.electionTimeoutMs);
    const peer = await transport.identify(address, deadline.signal).catch(() => undefined);
    deadline.dispose();
    const self = introductionOf(state, this.#settings);
    if (peer?.clusterUid !== self.clusterUid || refusalOf(state, self, peer) !== undefined) return;
    this.#node.onPeer(peer);
    if (isInLog(state, peer.nodeId)) return;
    this.#found.set(address, { id: peer.nodeId, address });
    this.#node.setHints([...this.#found.values()]);
  }
}

function isInLog(state: Readonly<RaftState>, id: NodeId): boolean {
  return has(membersOf(configurationOf(state)), id);
}
