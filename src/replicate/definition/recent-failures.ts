/** Remembers what has failed recently, for the status. */

import type { RecentFailure } from "../../raft/interfaces/members.ts";
import type { RaftErrorCode } from "../../raft/errors.ts";
import { privateText } from "../../raft/util/logging.ts";

/** Time in milliseconds for which a failure counts as recent. */
export const RECENT_MS = 300_000;

/** Maximum length of a message. */
const MAX_LENGTH = 200;

export class RecentFailures {
  readonly #byName = new Map<string, { count: number; time: number; result: string }>();

  /** `name` must be declared, which limits the memory. `result` is an `errorLine`. */
  add(name: string, result: string, time: number): void {
    const last = this.#byName.get(name);
    const earlier = last !== undefined && time < last.time + RECENT_MS ? last.count : 0;
    this.#byName.set(name, { count: earlier + 1, time, result });
  }

  listAt(now: number): RecentFailure[] {
    return [...this.#byName]
      .filter(([, { time }]) => now < time + RECENT_MS)
      .map(([name, { count, time, result }]) => {
        const [code, , text] = JSON.parse(result.slice(1)) as [RaftErrorCode, string, string];
        const message = privateText(code, text.slice(0, MAX_LENGTH).toWellFormed());
        return { name, count, agoMs: Math.max(0, Math.round(now - time)), message };
      });
  }
}
