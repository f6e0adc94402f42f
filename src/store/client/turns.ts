/**
 * Makes a client's transaction functions take turns when they conflict on a key. Otherwise they would all retry together, and only one
 * would succeed. Turns only save work: correctness depends on the conditions of each transaction. `new-code.ts` uses them for drafts.
 */

import type { Clock } from "../../raft/interfaces/clock.ts";
import { Scope } from "../../raft/util/scope.ts";
import type { StoredValue } from "../protocol/values.ts";
import type { GetResult } from "./calls.ts";

/** Maximum duration of a turn in milliseconds. A function can be slow, or wait for another transaction that is behind it in the line. */
const MAX_TURN_MS = 1000;

/** The state of a key, as a request has found or left it. */
export interface Seen {
  readonly read: GetResult<StoredValue>;
  readonly timeline: string;
  /**
   * The value of `Turns.started` when the request was sent. The key had this state at some point after that many transactions had started.
   */
  readonly started: number;
}

/** The place of a transaction in the line for a key. */
export interface Place {
  readonly key: string;
  /** Ends when the transaction need not wait any longer. */
  readonly wait: Scope;
  /** The key's state after the previous transaction in the line. Passing it on saves a read. */
  seen: Seen | undefined;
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

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  hasLine(key: string): boolean {
    return this.#lines.has(key);
  }

  hasTurn(place: Place): boolean {
    return this.#limits.has(place);
  }

  /** Adds a place at the end of a line. Its wait also ends with `signal`, and after `timeoutMs`. The caller must call `leave`. */
  join(key: string, signal: AbortSignal | undefined, timeoutMs: number): Place {
    const wait = new Scope(this.#clock, signal).endAfter(timeoutMs);
    const place = { key, wait, seen: undefined };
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
  }

  #begin(place: Place, seen: Seen | undefined): void {
    const limit = this.#clock.setTimer(MAX_TURN_MS, () => this.leave(place));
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
