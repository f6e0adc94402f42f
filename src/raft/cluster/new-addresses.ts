/**
 * Tries the new address of a member before it may enter the log. A member that gives a wrong address still works as long as it dials the
 * others. But if that address replaced a good one in the log, two such members could no longer find each other.
 *
 * Followers try, too, so that a new leader knows the result at once.
 */

import type { Member, NodeId } from "../../core/types.ts";
import { Scope } from "../util/scope.ts";
import type { Host, Part, PartSettings } from "./part.ts";

/** Durations in election timeouts: how long an attempt may take, and the time between two attempts at one address. */
const ANSWER_WITHIN = 2;
const INTERVAL = 4;

export class NewAddresses implements Part {
  readonly moment = "before sending";
  readonly #settings: PartSettings;
  readonly #node: Host;
  /** The last attempt for each member that has not answered yet. */
  #attempts = new Map<NodeId, { readonly address: string; readonly at: number }>();
  /** `Members.version` at the last look, and the time of the next look if it stays the same. */
  #version = -1;
  #lookAt = Infinity;

  constructor(settings: PartSettings, node: Host) {
    this.#settings = settings;
    this.#node = node;
  }

  get idleUntil(): number {
    return this.#lookAt;
  }

  onTurn(): void {
    const { members, state } = this.#node;
    if (members.version === this.#version && state.now < this.#lookAt) return;
    const intervalMs = INTERVAL * state.options.electionTimeoutMs;
    const former = this.#attempts;
    [this.#version, this.#lookAt, this.#attempts] = [members.version, Infinity, new Map()];
    for (const { id, address } of members.unreached) {
      const last = former.get(id);
      const isRecent = last?.address === address && state.now < last.at + intervalMs;
      const at = isRecent ? last.at : state.now;
      this.#attempts.set(id, { address, at });
      this.#lookAt = Math.min(this.#lookAt, at + intervalMs);
      if (!isRecent) void this.#try({ id, address });
    }
  }

  /** Never rejects. */
  async #try(member: Member): Promise<void> {
    const { clock, raft, transport } = this.#settings;
    using deadline = new Scope(clock).endAfter(ANSWER_WITHIN * raft.electionTimeoutMs);
    const peer = await transport
      .identify(member.address, deadline.signal, true)
      .catch(() => undefined);
    if (peer?.nodeId === member.id) this.#node.members.onReached(member);
  }
}
