/**
 * `timely-step-down`: nodes give up a role in time. A candidate that hears from the leader of its term becomes a follower (section
 * 5.2). With CheckQuorum (thesis 6.2), a leader that receives no responses from a quorum steps down. Time is measured
 * on the node's own clock. A long pause between two turns proves nothing, so the measurement starts again after it.
 *
 * `exclusive-leader-lease`: a leader that has sent `TimeoutNow` has no lease for the rest of its term. That message can arrive at any later
 * time, and the votes that it starts ignore all promises.
 */

import { hasLeaderLease } from "../../../src/core/lease.ts";
import type { RaftState } from "../../../src/core/state.ts";
import type { NodeId, Term } from "../../../src/core/types.ts";
import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";
import { configurationIn, isQuorum, type Ghost, type NodeView } from "./ghost.ts";

/**
 * Maximum time without responses from a quorum, in minimum election timeouts. Two quorum checks fit into it, even if
 * each is late by half an election timeout.
 */
const QUORUM_HEARD_WITHIN = 3;
const TURN_AT_LEAST_EVERY = 0.5;

/** Checks one incarnation of a node. */
export class AuthorityChecks {
  readonly #ghost: Ghost;
  readonly #view: NodeView;
  /** Messages that were delivered since the last turn. */
  #arrived: PeerMessage[] = [];
  #term: Term = 0;
  #now = -Infinity;
  /** Time on the node's clock since a quorum last responded, and the peers that have responded since. */
  #silentMs = 0;
  #heard = new Set<NodeId>();

  constructor(ghost: Ghost, view: NodeView) {
    this.#ghost = ghost;
    this.#view = view;
  }

  onDelivered(message: PeerMessage): void {
    this.#arrived.push(message);
  }

  look(state: Readonly<RaftState>): void {
    const elapsedMs = state.now - this.#now;
    if (elapsedMs <= 0) return;
    this.#now = state.now;
    const arrived = this.#arrived;
    this.#arrived = [];
    if (state.role === "candidate") this.#checkCandidate(state, arrived);
    if (state.role === "leader") this.#checkLeader(state, arrived, elapsedMs);
    else this.#restart();
    this.#term = state.currentTerm;
  }

  #checkCandidate({ currentTerm }: Readonly<RaftState>, arrived: readonly PeerMessage[]): void {
    const fromLeader = arrived.find(
      (message) =>
        (message.type === "AppendEntries" || message.type === "Heartbeat") &&
        message.term === currentTerm,
    );
    if (fromLeader === undefined) return;
    // The first message of a turn always fits.
    if (fromLeader !== arrived[0] && this.#ghost.excuses.allow("fullInbox")) return;
    this.#report(
      `is still a candidate after a message from ${fromLeader.from}, the leader of term ${currentTerm}`,
    );
  }

  #checkLeader(
    state: Readonly<RaftState>,
    arrived: readonly PeerMessage[],
    elapsedMs: number,
  ): void {
    const { options, currentTerm } = state;
    if (this.#ghost.handedOver.has(currentTerm) && hasLeaderLease(state, state.now)) {
      const text = `${this.#view.id} holds a leader lease, although it has asked another member to take over term ${currentTerm}`;
      this.#ghost.report("exclusive-leader-lease", text, this.#view.slot);
    }
    this.#silentMs += elapsedMs;
    for (const message of arrived) {
      const isResponse = message.type.endsWith("Response");
      if (isResponse && "term" in message && message.term === currentTerm)
        this.#heard.add(message.from);
    }
    const isNew = this.#term !== currentTerm;
    const wasAway = elapsedMs > TURN_AT_LEAST_EVERY * options.electionTimeoutMs;
    const hasQuorum = isQuorum(
      configurationIn(state),
      (id) => id === options.id || this.#heard.has(id),
    );
    if (isNew || wasAway || hasQuorum) this.#restart();
    if (!options.checkQuorum) return;
    const overdueMs = this.#silentMs - options.electionTimeoutMs;
    if (overdueMs > 0 && overdueMs <= elapsedMs) this.#ghost.onChecked("minority");
    if (this.#silentMs <= QUORUM_HEARD_WITHIN * options.electionTimeoutMs) return;
    const ms = Math.floor(this.#silentMs);
    this.#report(`leads term ${currentTerm} although no quorum has responded for ${ms} ms`);
  }

  /** Restarts the measurement, also at the beginning of each leadership. */
  #restart(): void {
    this.#silentMs = 0;
    this.#heard.clear();
  }

  #report(text: string): void {
    this.#ghost.report("timely-step-down", `${this.#view.id} ${text}`, this.#view.slot);
  }
}
