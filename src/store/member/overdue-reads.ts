/**
 * Delays a read that would return a key whose TTL has passed, until a log entry has removed the key. The read must not simply hide the key,
 * because a later condition, or a read on another member, could still see it.
 */

import type { Clock, Timer } from "../../raft/interfaces/clock.ts";
import type { AgreedTime } from "../../raft/interfaces/state-machine.ts";
import { Wait } from "../../raft/interfaces/waiting.ts";
import type { Expiries } from "../state/keys.ts";
import type { Scans } from "./scans.ts";

/** Interval at which a delayed read checks its keys again, because the clock may have been wrong. */
const RECHECK_MS = 100;

/** The keys that a read can return. */
export type ReadKeys =
  | { readonly key: string }
  | { readonly start?: string | undefined; readonly end?: string | undefined };

export class OverdueReads {
  readonly #expiries: Expiries;
  readonly #scans: Scans;
  readonly #clock: Clock;
  /** The delayed reads, each with the function that checks its keys again. */
  readonly #waiting = new Map<Wait, () => unknown>();
  #timer: Timer | undefined;

  constructor(expiries: Expiries, scans: Scans, clock: Clock) {
    this.#scans = scans;
    this.#expiries = expiries;
    this.#clock = clock;
  }

  /**
   * Calls `answer` when none of the keys is overdue. Ignores keys that become overdue after `startTime`. Otherwise a read of a range
   * in which keys expire all the time would never be answered.
   */
  answer<Answer>(
    keys: ReadKeys,
    agreedTime: AgreedTime,
    answer: () => Answer,
    startTime: number = Infinity,
  ): Answer | Wait | Promise<Wait> {
    const time = Math.min(startTime, agreedTime() ?? -Infinity);
    if (time < this.#expiries.ends.next) return answer();
    const later = (): Wait => this.#wait(() => this.answer(keys, agreedTime, answer, time));
    const isOverdue = (key: string): boolean => this.#expiries.isOverdue(key, time);
    if ("key" in keys) return isOverdue(keys.key) ? later() : answer();
    const { start = "", end } = keys;
    const isRead = (key: string): boolean => key >= start && (end === undefined || key < end);
    return this.#scans.run(async () => {
      const listed = (await this.#expiries.listedUntil(time))?.filter(isRead);
      if (listed === undefined) return later();
      // A command may be half applied now.
      const wait = new Wait(() => undefined);
      wait.wake(() => (listed.some(isOverdue) ? later() : answer()));
      return wait;
    });
  }

  /** Makes all delayed reads check their keys again. Must be called when keys have expired. */
  wake(): void {
    if (this.#waiting.size === 0) return;
    for (const [wait, again] of this.#waiting) wait.wake(again);
    this.#waiting.clear();
    this.#stopTimer();
  }

  #wait(again: () => unknown): Wait {
    const wait = new Wait(() => {
      this.#waiting.delete(wait);
      if (this.#waiting.size === 0) this.#stopTimer();
    });
    this.#waiting.set(wait, again);
    this.#timer ??= this.#clock.setTimer(RECHECK_MS, () => this.wake());
    return wait;
  }

  #stopTimer(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
