/**
 * Makes a client's transaction functions take turns when they conflict on a key. Otherwise they would all retry together, and only one
 * would succeed. Turns only save work: correctness depends on the conditions of each transaction.
 */

import type { Clock } from "../../../raft/interfaces/clock.ts";
import { Scope } from "../../../raft/util/scope.ts";
import type { RawRow } from "./keys.ts";
import type { GetResult } from "../../client/calls.ts";
import { loopOf } from "../../client/event-loop.ts";
import {
  QUEUE_TIMEOUT_PART,
  SHED,
  Shedder,
  type QueueTimeout,
} from "../../../raft/util/load-shedding.ts";

/** Maximum duration of a turn in milliseconds. A function can be slow, or wait for another transaction that is behind it in the line. */
const MAX_TURN_MS = 1000;

/** The state of a key, as a request has found or left it. */
export interface Seen {
  readonly read: GetResult<RawRow>;
  readonly timeline: string;
  /**
   * The value of `Turns.started` when the request was sent. The key had this state at some point after that many transactions had started.
   */
  readonly started: number;
}

/** The place of a transaction in the line for a key. */
export interface Place extends QueueTimeout {
  since: number;
  queueTimeoutMs: number;
  /** Clock time at which the transaction is refused if it is still waiting. `Infinity` unless its time limit is strict. */
  readonly latest: number;
  readonly key: string;
  /** Ends when the transaction need not wait any longer. */
  readonly wait: Scope;
  /** The key's state after the previous transaction in the line. Passing it on saves a read. */
  seen: Seen | undefined;
  /** Whether the transaction has waited too long, and must be refused. */
  isShed: boolean;
}

/** Resolves when the wait of a place is over. Rejects with `RAFT_OVERLOADED` if the line is too long. */
export async function turnOf(place: Place): Promise<void> {
  await place.wait.ended();
  if (place.isShed) throw SHED;
}

/** The waiting lines of a client's transactions, one line per key. */
export class Turns {
  /** Number of transactions that have started. */
  started = 0;
  readonly #clock: Clock;
  /** The waiting line for each key. The first transaction in a line has the turn. No line is empty. */
  readonly #lines = new Map<string, Set<Place>>();
  /** The time limit of each turn. */
  readonly #limits = new Map<Place, { cancel(): void }>();
  readonly #shedder = new Shedder();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  hasLine(key: string): boolean {
    return this.#lines.has(key);
  }

  hasTurn(place: Place): boolean {
    return this.#limits.has(place);
  }

  /** Adds a place at the end of a line. Its wait also ends with `signal`, and after `timeoutMs`. `isStrict` says that the limit counts blocked time, too. The caller must call `leave`. */
  join(key: string, signal: AbortSignal | undefined, timeoutMs: number, isStrict = false): Place {
    const wait = new Scope(this.#clock, signal).endAfter(timeoutMs);
    const [since, queueTimeoutMs] = [this.#now(), QUEUE_TIMEOUT_PART * timeoutMs];
    const latest = isStrict ? this.#clock.now() + 0.9 * timeoutMs : Infinity;
    const place = { key, wait, latest, since, queueTimeoutMs, seen: undefined, isShed: false };
    const line = this.#lines.get(key) ?? new Set();
    this.#lines.set(key, line.add(place));
    if (line.size === 1) this.#begin(place, undefined);
    return place;
  }

  /** Removes a place from its line, if it is still there. If the place had the turn, passes the turn and `seen` to the next place. */
  leave(place: Place | undefined, seen?: Seen): void {
    const line = place && this.#lines.get(place.key);
    if (place === undefined || line?.delete(place) !== true) return;
    endWait(place);
    this.#limits.get(place)?.cancel();
    const hadTurn = this.#limits.delete(place);
    const [next] = line;
    if (next === undefined) this.#lines.delete(place.key);
    else if (hadTurn) this.#begin(next, seen);
    // Only a transaction that has reached the cluster shows that the line moves.
    if (seen !== undefined) this.#shed();
  }

  /** Leaves out the time in which the application blocks the process, which is no overload of the cluster. */
  #now(): number {
    return this.#clock.now() - loopOf(this.#clock).blockedMs;
  }

  #shed(): void {
    this.#shedder.search(this.#now(), (isLate) => {
      for (const line of this.#lines.values())
        for (const place of line) {
          place.isShed =
            !this.hasTurn(place) && (isLate(place) || this.#clock.now() > place.latest);
          if (place.isShed) this.leave(place);
        }
    });
  }

  #begin(place: Place, seen: Seen | undefined): void {
    const limit = this.#clock.setTimer(MAX_TURN_MS, () => {
      // The line has stood still, for example without a leader. That time is no overload.
      for (const each of this.#lines.get(place.key) ?? []) {
        const stillMs = Math.min(MAX_TURN_MS, this.#now() - each.since);
        each.since += stillMs;
        each.queueTimeoutMs -= QUEUE_TIMEOUT_PART * stillMs;
      }
      this.leave(place);
    });
    this.#limits.set(place, limit);
    place.seen = seen;
    endWait(place);
  }
}

function endWait({ wait }: Place): void {
  // The default reason is an exception, whose stack takes time.
  wait.end("over");
  wait.dispose();
}
