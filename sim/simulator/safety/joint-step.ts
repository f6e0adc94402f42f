/**
 * `available-during-change`: a leader appends a joint configuration only if a majority of the new voters has recently responded. Otherwise the change
 * could stop a cluster whose old voters can go on. Time is measured on the leader's own clock.
 */

import type { RaftState } from "../../../src/core/state.ts";
import type { NodeId, Term } from "../../../src/core/types.ts";
import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";
import { configurationIn, isQuorum, type Ghost, type NodeView } from "./ghost.ts";

/** Maximum time since the last response, in minimum election timeouts. The nodes allow half of it. */
const HEARD_WITHIN = 2;

/** Checks one incarnation of a node. */
export class JointStepChecks {
  readonly #ghost: Ghost;
  readonly #view: NodeView;
  /** Peers whose responses were delivered since the last turn. */
  readonly #arrived = new Set<NodeId>();
  /** Time of the last response of each peer in the current term. */
  readonly #heardAt = new Map<NodeId, number>();
  #now = -Infinity;
  #term: Term = 0;
  /** Whether the active configuration was joint after the last turn. */
  #isJoint = false;

  constructor(ghost: Ghost, view: NodeView) {
    this.#ghost = ghost;
    this.#view = view;
  }

  onDelivered(message: PeerMessage): void {
    const isResponse = message.type.endsWith("Response");
    if (isResponse && "term" in message && message.term === this.#term)
      this.#arrived.add(message.from);
  }

  look(state: Readonly<RaftState>): void {
    const { now, role, currentTerm } = state;
    const isJoint = configurationIn(state).votersOutgoing.length > 0;
    if (currentTerm !== this.#term) {
      this.#arrived.clear();
      this.#heardAt.clear();
    } else if (role === "leader" && isJoint && !this.#isJoint) this.#checkStep(state);
    if (now > this.#now) {
      for (const id of this.#arrived) this.#heardAt.set(id, now);
      this.#arrived.clear();
    }
    this.#now = now;
    this.#term = currentTerm;
    this.#isJoint = isJoint;
  }

  #checkStep(state: Readonly<RaftState>): void {
    const { now, options } = state;
    const earliest = now - HEARD_WITHIN * options.electionTimeoutMs;
    const responds = (id: NodeId): boolean =>
      id === options.id ||
      this.#arrived.has(id) ||
      (this.#heardAt.get(id) ?? -Infinity) >= earliest;
    const next = { ...configurationIn(state), votersOutgoing: [] };
    if (isQuorum(next, responds)) return;
    const silent = next.voters.map(({ id }) => id).filter((id) => !responds(id));
    const text = `${this.#view.id} appended a joint configuration, but most of its new voters do not respond: ${silent.join(", ")}`;
    this.#ghost.report("available-during-change", text, this.#view.slot);
  }
}
