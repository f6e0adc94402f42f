/**
 * `bounded-retries`: a leader does not keep sending an append that the follower has refused. After a refusal it sends a different one.
 */

import type { AppendEntries, AppendEntriesResponse } from "../../../src/core/message.ts";
import type { LogIndex, NodeId, Term } from "../../../src/core/types.ts";
import type { Ghost, NodeView } from "./ghost.ts";

/** Maximum number of repetitions. A few are normal, because refusals can be late or duplicated. */
const MAX_TIMES = 20;

interface Refused {
  readonly term: Term;
  readonly prevLogIndex: LogIndex;
  /** Whether the leader has received the refusal since it last sent this append. */
  isReceived: boolean;
  /** Number of times that the leader has sent this append again after receiving the refusal. */
  times: number;
}

export class Refusals {
  readonly #ghost: Ghost;
  /** The last refused append for each pair of leader and follower. */
  readonly #refused = new Map<string, Refused>();

  constructor(ghost: Ghost) {
    this.#ghost = ghost;
  }

  /** A response was delivered to the leader. */
  onAnswer(answer: AppendEntriesResponse): void {
    const pair = pairOf(answer.to, answer.from);
    if (answer.success) return void this.#refused.delete(pair);
    const { term, prevLogIndex } = answer;
    const before = this.#refused.get(pair);
    if (before?.term === term && before.prevLogIndex === prevLogIndex) before.isReceived = true;
    else this.#refused.set(pair, { term, prevLogIndex, isReceived: true, times: 0 });
  }

  /** The leader sends an append. */
  onAppend({ id, slot }: NodeView, { to, term, prevLog }: AppendEntries): void {
    const refused = this.#refused.get(pairOf(id, to));
    // A refusal with a newer term only says that the leader is outdated.
    if (refused?.term !== term || refused.prevLogIndex !== prevLog.index || !refused.isReceived)
      return;
    refused.isReceived = false;
    refused.times += 1;
    if (refused.times <= MAX_TIMES) return;
    const text = `${id} has sent ${refused.times} more appends after entry ${prevLog.index} to ${to}, although ${to} refused each of them`;
    this.#ghost.report("bounded-retries", text, slot);
  }
}

function pairOf(leader: NodeId, follower: NodeId): string {
  return `${leader} ${follower}`;
}
