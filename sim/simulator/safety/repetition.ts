/** `no-flooding`: a leader does not flood a follower. It may send lost or refused entries again, but not without limit. */

import type { AppendEntries, Heartbeat } from "../../../src/core/message.ts";
import type { Ghost, NodeView } from "./ghost.ts";

/**
 * A leader may send each entry of its term to the same follower `MAX_TIMES` times on average, and `FREE` entries in
 * addition. Each heartbeat allows one more append: if the follower's disk is slow, its response to a heartbeat triggers
 * the same probe again.
 */
const MAX_TIMES = 20;
const FREE = 1000;

/**
 * Maximum number of appends that begin with the same entry between two heartbeats. Several may be refused or lost in a
 * row: correct runs send up to six. A flood consists of dozens.
 */
const MAX_BETWEEN_HEARTBEATS = 20;

interface Sent {
  readonly term: number;
  lowest: number;
  highest: number;
  entries: number;
  /** Number of entries in the longest append. */
  longest: number;
  heartbeats: number;
  /** Number of appends since the last heartbeat, by the index of their first entry. */
  readonly since: Map<number, number>;
}

export class Repetition {
  readonly #ghost: Ghost;
  /** Appends by sender and receiver. */
  readonly #sent = new Map<string, Sent>();

  constructor(ghost: Ghost) {
    this.#ghost = ghost;
  }

  onHeartbeat(view: NodeView, { term, to }: Heartbeat): void {
    const sent = this.#sentOf(view.id, to, term);
    sent.heartbeats += 1;
    sent.since.clear();
  }

  onAppend(view: NodeView, { term, to, entries }: AppendEntries): void {
    const first = entries[0]?.index;
    if (first === undefined) return;
    const sent = this.#sentOf(view.id, to, term);
    const times = (sent.since.get(first) ?? 0) + 1;
    sent.since.set(first, times);
    if (times > MAX_BETWEEN_HEARTBEATS) {
      const text = `${view.id} has sent entry ${first} to ${to} ${times} times since the last heartbeat`;
      this.#ghost.report("no-flooding", text, view.slot);
    }
    sent.entries += entries.length;
    sent.longest = Math.max(sent.longest, entries.length);
    sent.lowest = Math.min(sent.lowest, first);
    sent.highest = Math.max(sent.highest, first + entries.length - 1);
    const different = sent.highest - sent.lowest + 1;
    const probes = sent.heartbeats * sent.longest;
    if (sent.entries <= FREE + MAX_TIMES * different + probes) return;
    const text = `${view.id} has sent ${sent.entries} entries to ${to} in term ${term}, of which only ${different} are different`;
    this.#ghost.report("no-flooding", text, view.slot);
  }

  #sentOf(from: string, to: string, term: number): Sent {
    const pair = `${from} ${to}`;
    const known = this.#sent.get(pair);
    if (known?.term === term) return known;
    const sent: Sent = {
      term,
      lowest: Infinity,
      highest: 0,
      entries: 0,
      longest: 0,
      heartbeats: 0,
      since: new Map(),
    };
    this.#sent.set(pair, sent);
    return sent;
  }
}
