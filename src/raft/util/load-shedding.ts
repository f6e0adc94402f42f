/**
 * Limits a queue by time. If more calls arrive than can be served, the surplus is refused before any work is spent on it.
 *
 * Simpler designs fail:
 *
 * - With a limit on the number of calls, the oldest call starts just before its caller gives up. All work is wasted, and each outcome is unknown.
 * - With a short time limit, a burst is refused although it would have finished in time.
 * - With a long time limit, the queue stays long. Each call is slow, also for a long time after the overload.
 *
 * So a call has two limits, as in Facebook's variant of CoDel (Maurer, "Fail at Scale", 2015). It may wait for most of its time, which is
 * its queue timeout. But if the queue has been overloaded for longer than that, this is no burst, and the call only waits briefly.
 *
 * Senders take turns (`Line`), and the brief limit is only for those whose calls were refused lately. So an overload hits those who send most.
 *
 * `Pace` refuses nothing. It limits the large pieces of work in one turn of the event loop.
 */

import { rejection, type RaftError } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import { BOUNDS, atLimit } from "./bounds.ts";

/** Says how long a call may wait for its turn. */
export interface QueueTimeout {
  /** When the call began to wait, in milliseconds of the clock. */
  readonly since: number;
  /** `Infinity` if the call is never refused. */
  readonly queueTimeoutMs: number;
  /** The connection of the call, if several share the queue. The `Shedder` records when it has last refused one of its calls. */
  readonly sender?: { refusedAt: number };
}

/** The part of its remaining time for which a call may wait in one process. It is above a half, and leaves time for the work itself. */
export const QUEUE_TIMEOUT_PART: number = 2 / 3;

/**
 * The error of a call that has waited too long. Clients do not retry it. All calls share one object, because creating an error costs
 * about as much as serving a small call.
 */
export const SHED: RaftError = rejection(
  "RAFT_OVERLOADED",
  "the cluster gets more calls than it can serve, and this one has waited too long for its turn: try again later",
);

/** Maximum wait in milliseconds during a lasting overload. */
const BRIEF_MS = 500;

/** An overload is over for the calls that arrive this many milliseconds after its last refusal. */
const CALM_MS = 100;

/** Minimum time in milliseconds between two searches of a queue. */
const SEARCH_MS = 20;

/** Maximum number of calls that one search refuses. Refusing a long queue at once would hold up heartbeats. */
const MAX_REFUSALS = 1024;

/** Returns whether the sender of a call is known, and has had no refusal lately. */
export function isSpared({ since, queueTimeoutMs, sender }: QueueTimeout): boolean {
  return sender !== undefined && since > sender.refusedAt + queueTimeoutMs;
}

/** Decides which calls of one queue are refused. */
export class Shedder {
  /** When the first refused call of the last overload began to wait. */
  #overloadedSince = 0;
  #refusedAt = -Infinity;
  #searchedAt = -Infinity;

  /**
   * Calls `visit` unless it has just done so. `visit` must refuse each waiting call for which `isLate` returns true. Use this only when the
   * queue has made progress: a queue that stands still, for example without a leader, is not overloaded.
   */
  search(now: number, visit: (isLate: (call: QueueTimeout | undefined) => boolean) => void): void {
    if (now < this.#searchedAt + SEARCH_MS) return;
    this.#searchedAt = now;
    let left = MAX_REFUSALS;
    visit((call) => {
      if (call === undefined || left === 0 || now - call.since <= this.limitMs(call)) return false;
      this.onRefused(call, now);
      left -= 1;
      return true;
    });
  }

  /** Returns the time in milliseconds for which a call may wait. */
  limitMs(call: QueueTimeout): number {
    const { since, queueTimeoutMs } = call;
    if (isSpared(call)) return queueTimeoutMs;
    const isLasting = this.#refusedAt - this.#overloadedSince >= queueTimeoutMs;
    return isLasting && !this.#isOverAt(since)
      ? Math.min(BRIEF_MS, queueTimeoutMs / 2)
      : queueTimeoutMs;
  }

  /** Records a refusal. Call it for those that `search` has not caused. */
  onRefused({ since, sender }: Omit<QueueTimeout, "queueTimeoutMs">, now: number): void {
    if (sender !== undefined) sender.refusedAt = now;
    if (this.#isOverAt(since)) this.#overloadedSince = since;
    this.#refusedAt = now;
  }

  #isOverAt(time: number): boolean {
    return time > this.#refusedAt + CALM_MS;
  }
}

/** Extra room above a limit, as a fraction of that limit. Only senders that use little get it. */
const RESERVE = 1 / 4;

/** A queue in which the senders take turns. The calls of each sender keep their order. */
export class Line<Call> {
  readonly #senders = new Map<Call, unknown>();
  /** The calls of each sender. The senders are in the order of their turns. */
  readonly #calls = new Map<unknown, Set<Call>>();

  get size(): number {
    return this.#senders.size;
  }

  /** The calls in the order of their arrival. The caller can delete them meanwhile. */
  get all(): Iterable<Call> {
    return this.#senders.keys();
  }

  /** Adds a call that is not in the line. A new sender gets the last turn. */
  add(call: Call, sender: unknown): void {
    this.#senders.set(call, sender);
    this.#calls.set(sender, (this.#calls.get(sender) ?? new Set<Call>()).add(call));
  }

  /** Removes a call. Its sender keeps the turn. Returns whether the call was in the line. */
  delete(call: Call): boolean {
    const sender = this.#senders.get(call);
    if (!this.#senders.delete(call)) return false;
    const calls = this.#calls.get(sender);
    if (calls?.delete(call) === true && calls.size === 0) this.#calls.delete(sender);
    return true;
  }

  /** Like `delete`, for a call that has its turn. Its sender gets the last turn. */
  serve(call: Call): boolean {
    const sender = this.#senders.get(call);
    if (!this.delete(call)) return false;
    const calls = this.#calls.get(sender);
    if (calls !== undefined && this.#calls.delete(sender)) this.#calls.set(sender, calls);
    return true;
  }

  /** Restores the order of arrival. The senders of the `urgent` calls get the first turns, and the others keep their order. */
  sort(byArrival: (left: Call, right: Call) => number, urgent: readonly Call[]): void {
    const turns = [...urgent.map((call) => this.#senders.get(call)), ...this.#calls.keys()];
    const calls = [...this.#senders].toSorted(([left], [right]) => byArrival(left, right));
    this.#senders.clear();
    this.#calls.clear();
    for (const sender of turns) this.#calls.set(sender, new Set());
    for (const [call, sender] of calls) this.add(call, sender);
  }

  /** Returns the calls in the order of their turns. The line must not change meanwhile. */
  *[Symbol.iterator](): Generator<Call, void> {
    const turns: Iterator<Call>[] = [];
    for (const calls of this.#calls.values()) {
      const rest = calls.values();
      turns.push(rest);
      yield rest.next().value as Call;
    }
    // The loop comes back to a sender that it has added again.
    for (const rest of turns) {
      const next = rest.next();
      if (next.done === true) continue;
      turns.push(rest);
      yield next.value;
    }
  }
}

/** Counts how much of a shared limit each sender uses. */
export class Shares {
  total = 0;
  readonly #used = new Map<unknown, number>();

  of(sender: unknown): number {
    return this.#used.get(sender) ?? 0;
  }

  /** A negative `amount` gives back what the sender has used. */
  add(sender: unknown, amount: number): void {
    const used = this.of(sender) + amount;
    this.total += amount;
    if (used === 0) this.#used.delete(sender);
    else this.#used.set(sender, used);
  }

  /** Returns whether the sender may add nothing more. */
  isFullFor(sender: unknown, limit: number): boolean {
    if (this.total < limit) return false;
    const reserve = RESERVE * limit;
    return this.total >= limit + reserve || this.of(sender) * this.#used.size >= reserve;
  }
}

// Spreads large pieces of work over several turns of the event loop. After a long turn, followers would take their leader for dead.

/** A piece counts as large from this part of a turn on: 16 KiB by default. */
const LARGE_PART = 1 / 256;

export class Pace {
  readonly #clock: Clock;
  readonly #bytesPerTurn: number;
  /** Total size of the large pieces of this turn. */
  #bytes = 0;
  /** Resolves in the next turn. Only defined if there was a large piece in this one. */
  #next: Promise<void> | undefined;

  constructor(clock: Clock, bytesPerTurn: number = BOUNDS.pacedBytes) {
    this.#clock = clock;
    this.#bytesPerTurn = bytesPerTurn;
  }

  /** Resolves when there may be room for another piece. `undefined` if there is room now. */
  get pause(): Promise<void> | undefined {
    return atLimit("pacedBytes", this.#bytes >= this.#bytesPerTurn) ? this.#next : undefined;
  }

  /** Counts a piece that is handled now. */
  count(bytes: number): void {
    if (bytes < LARGE_PART * this.#bytesPerTurn) return;
    this.#bytes += bytes;
    this.#next ??= new Promise((resolve) =>
      this.#clock.defer(() => {
        this.#bytes = 0;
        this.#next = undefined;
        resolve();
      }),
    );
  }
}
