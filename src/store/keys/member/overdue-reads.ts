/**
 * Delays a read that would return a key whose TTL has passed, until a log entry has removed the key. The read must not simply hide the key,
 * because a later condition, or a read on another member, could still see it.
 *
 * While keys may be overdue, each read records those that it meets. If there are any, its answer is discarded, and it runs again when they
 * have ended. The leader names these keys in its next tick, so the read need not wait for a million others.
 */

import type { Clock, Timer } from "../../../raft/interfaces/clock.ts";
import type { AgreedTime } from "../../../raft/interfaces/hooks/wall-time.ts";
import { Wait } from "../../../raft/interfaces/waiting.ts";
import { isPromise } from "../../../raft/util/promises.ts";
import { isKey } from "../../protocol/values.ts";
import type { Times } from "../../state/budget.ts";
import type { StoreState } from "../../state/store.ts";
import type { Scans } from "../../member/scans.ts";

/** Interval at which a delayed read checks its keys again, because the clock may have been wrong. */
const RECHECK_MS = 100;

/** A follower cannot ask for a tick. So it sends a read to the leader after this many milliseconds, or at once if much is overdue. */
const FOLLOWER_MS = 1500;

/** A read that keeps finding overdue keys pauses for this share of the time that it has waited, so that it leaves room for other calls. */
const PAUSE_SHARE = 0.25;

const NONE: ReadonlySet<string> = new Set();

/** Collects the overdue keys that one run of a read meets. */
export interface OverdueCheck {
  readonly now: Times;
  /** Also accepts the entry of a count, which is overdue if a row of its table was overdue when the run began. */
  readonly isOverdue: (key: string) => boolean;
  readonly found: Set<string>;
}

interface Read<Answer> {
  readonly run: (check?: OverdueCheck) => Answer | Wait | Promise<Answer | Wait>;
  readonly agreedTime: AgreedTime;
  /** Set if each run must wait for its turn. */
  readonly scans: Scans | undefined;
  /** Keys that become overdue after this moment do not count. Otherwise a range in which keys expire all the time would never be read. */
  start?: Times;
  waitsSince?: number;
}

export class OverdueReads {
  readonly #state: StoreState;
  readonly #clock: Clock;
  readonly #redirect: () => Error | undefined;
  /** The delayed reads, each with its overdue keys and the function that checks them again. */
  readonly #waiting = new Map<Wait, { keys: readonly string[]; again: () => unknown }>();
  #timer: Timer | undefined;

  constructor(state: StoreState, clock: Clock, redirect: () => Error | undefined) {
    this.#redirect = redirect;
    this.#state = state;
    this.#clock = clock;
  }

  /** Runs a read until it meets no overdue key. */
  answer<Answer>(read: Read<Answer>): Answer | Wait | Promise<Answer | Wait> {
    const run = () => {
      const check = this.#checkFor(read);
      const answer = read.run(check);
      if (check === undefined) return answer;
      const judge = (given: Answer | Wait) =>
        check.found.size === 0 || given instanceof Wait ? given : this.#delay(read, check);
      return isPromise(answer) ? answer.then(judge) : judge(answer);
    };
    return read.scans === undefined ? run() : read.scans.run(run);
  }

  /** Returns up to `limit` keys for which reads wait. Small reads come first. */
  awaitedKeys(limit: number): readonly string[] {
    const awaited = new Set<string>();
    const lists = [...this.#waiting.values()].map(({ keys }) => keys);
    for (const keys of lists.toSorted((left, right) => left.length - right.length))
      for (const key of keys)
        if (isKey(key) && awaited.add(key).size === limit) return [...awaited];
    return [...awaited];
  }

  /**
   * Returns the keys that are overdue now, and the ids of the counts that may include them. Returns `undefined` if there are many.
   * Without `agreedTime`, the read is local, and no key counts as overdue.
   */
  list(agreedTime: AgreedTime | undefined): ReadonlySet<string> | undefined {
    const check = agreedTime && this.#checkFor({ agreedTime });
    if (check === undefined) return NONE;
    const { keys, budget, tables } = this.#state;
    if (budget.behindAt !== undefined) return undefined;
    const candidates = keys.indexes.all.map(({ id }) => id);
    for (const { ends } of keys.expiries.groups) {
      const due = ends.peek(check.now.wallTime, tables.bounds.duePerTick);
      if (due === undefined) return undefined;
      candidates.push(...due);
    }
    return new Set(candidates.filter(check.isOverdue));
  }

  /** Makes all delayed reads check their keys again. Must be called when keys have expired. */
  wake(): void {
    if (this.#waiting.size === 0) return;
    for (const [wait, { again }] of this.#waiting) wait.wake(again);
    this.#waiting.clear();
    this.#stopTimer();
  }

  /** Returns `undefined` if no key is overdue. */
  #checkFor({
    agreedTime,
    start,
  }: Pick<Read<unknown>, "agreedTime" | "start">): OverdueCheck | undefined {
    const { expiries, indexes } = this.#state.keys;
    const { behindAt } = this.#state.budget;
    const next = expiries.groups.reduce((least, { ends }) => Math.min(least, ends.next), Infinity);
    if (behindAt === undefined && (next === Infinity || (agreedTime() ?? -1) < next))
      return undefined;
    const ofLog = behindAt === undefined ? undefined : expiries.wallTime.at(behindAt);
    const wallTime = Math.max(agreedTime() ?? -1, ofLog ?? -1);
    const now = {
      time: start?.time ?? behindAt ?? -1,
      wallTime: Math.min(wallTime, start?.wallTime ?? Infinity),
    };
    const counts = indexes.all.filter(
      ({ kind, prefix }) => kind === "count" && expiries.isBehind(prefix, now),
    );
    const isOverdue = (key: string): boolean =>
      counts.some(({ id }) => key.startsWith(id)) || expiries.isOverdue(key, now);
    return { now, isOverdue, found: new Set() };
  }

  #delay(read: Read<unknown>, { now: start, found }: OverdueCheck): Wait {
    const now = this.#clock.now();
    const notBefore = now + PAUSE_SHARE * (now - (read.waitsSince ??= now));
    read.start ??= start;
    let keys = [...found].slice(0, this.#state.tables.bounds.duePerTick);
    const wait = (): Wait => {
      const isLong =
        this.#state.budget.behindAt !== undefined || this.#clock.now() > now + FOLLOWER_MS;
      const redirect = isLong ? this.#redirect() : undefined;
      if (redirect !== undefined) throw redirect;
      return this.#wait(keys, again);
    };
    const again = (): unknown => {
      const check = this.#checkFor(read);
      const first = check === undefined ? -1 : keys.findIndex(check.isOverdue);
      keys = first === -1 ? [] : keys.slice(first);
      const mayRun = check === undefined || (first === -1 && this.#clock.now() >= notBefore);
      return mayRun ? this.answer(read) : wait();
    };
    return wait();
  }

  #wait(keys: readonly string[], again: () => unknown): Wait {
    const wait = new Wait(() => {
      this.#waiting.delete(wait);
      if (this.#waiting.size === 0) this.#stopTimer();
    });
    this.#waiting.set(wait, { keys, again });
    this.#timer ??= this.#clock.setTimer(RECHECK_MS, () => this.wake());
    return wait;
  }

  #stopTimer(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
