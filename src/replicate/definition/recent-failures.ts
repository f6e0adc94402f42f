/**
 * Remembers the commands that have failed recently, for the status. Every member takes them from the log, so a failover loses none. All times
 * are cluster times, so a failure stays old when a member applies it again after a restart.
 */

import type { RecentFailure } from "../../raft/interfaces/members.ts";
import type { RaftErrorCode } from "../../raft/errors.ts";
import { privateText } from "../../raft/util/logging.ts";

/** Time in milliseconds for which a failure counts as recent. */
export const RECENT_MS = 300_000;

/** Maximum number of failures in a status, and maximum length of each message. */
const MAX_LISTED = 10;
const MAX_LENGTH = 200;

export class RecentFailures {
  /** The cluster time. Only a leader knows it, so for the other members nothing is recent. */
  now = Infinity;
  readonly #byName = new Map<string, { count: number; time: number; result: string }>();

  /** `name` must be declared, which limits the memory. `result` is an `errorLine`. */
  add(name: string, result: string, time: number): void {
    const last = this.#byName.get(name);
    const earlier = last !== undefined && time < last.time + RECENT_MS ? last.count : 0;
    this.#byName.set(name, { count: earlier + 1, time, result });
  }

  /** Returns the latest failure first. */
  list(): RecentFailure[] {
    return [...this.#byName]
      .filter(([, { time }]) => this.now < time + RECENT_MS)
      .toSorted(([, a], [, b]) => b.time - a.time)
      .slice(0, MAX_LISTED)
      .map(([name, { count, time, result }]) => {
        const [code, , text] = JSON.parse(result.slice(1)) as [RaftErrorCode, string, string];
        const message = privateText(code, text.slice(0, MAX_LENGTH).toWellFormed());
        return { name, count, agoMs: Math.max(0, Math.round(this.now - time)), message };
      });
  }
}
