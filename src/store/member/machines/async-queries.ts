/**
 * Decides how many `async` queries may run at the same time. After an `await`, their code continues whenever its promise resolves, and nothing
 * can make it wait for a turn. So a query must first show that it does not block the member, like a connection in the slow start of TCP.
 *
 * Each query of a machine begins with one place, and gets another one with each call that ends without a stall of the event loop. All queries
 * that were running during a stall share a single place, until one of their calls ends without one.
 */

import type { Clock, Timer } from "../../../raft/interfaces/clock.ts";
import { SLOW_MS, TURN_MS } from "./time-limit.ts";
import type { Task, TimeLimit } from "./time-limit.ts";

/** A call gives up its place after this many milliseconds without a stall, because it may wait for long. */
const PLACE_MS = 200;

/** Stands for the label of all queries that share a place. */
const SHARED = "";

interface Call {
  placeEndsAt: number;
  hasSeenStall: boolean;
}

export class AsyncQueries {
  readonly #clock: Clock;
  readonly #timeLimit: TimeLimit;
  readonly #onRoom: () => void;
  readonly #running = new Map<Task, Call>();
  /** Number of places by label: 1 by default, 0 for the shared one, and `Infinity` if the query is not `async`. */
  readonly #places = new Map<string, number>();
  /** The labels of the calls that have found no place. */
  readonly #crowded = new Set<string>();
  #timer: Timer | undefined;
  /** The value of `#timeOutsideTurns` at the last look. */
  #seenAt = 0;
  #stalledAt = -Infinity;

  /** `onRoom` is called when a place may have become free. */
  constructor(clock: Clock, timeLimit: TimeLimit, onRoom: () => void) {
    this.#clock = clock;
    this.#timeLimit = timeLimit;
    this.#onRoom = onRoom;
  }

  /** Returns the waiting calls that have a place. */
  admit<Each extends Task>(waiting: readonly Each[]): readonly Each[] {
    this.#look();
    const taken = new Map<string, number>();
    const take = ({ label }: Task): boolean => {
      const places = this.#places.get(label) ?? 1;
      const key = places === 0 ? SHARED : label;
      const count = (taken.get(key) ?? 0) + 1;
      taken.set(key, count);
      return count <= Math.max(1, places);
    };
    const now = this.#clock.now();
    for (const [task, { placeEndsAt }] of this.#running) if (now < placeEndsAt) take(task);
    // This turn may have been due before the stall. The rest after a stall is longer than this.
    if (now < this.#stalledAt + TURN_MS) taken.set(SHARED, 1);
    this.#crowded.clear();
    return waiting.filter((task) => {
      const hasPlace = take(task);
      if (!hasPlace) this.#crowded.add(task.label);
      return hasPlace;
    });
  }

  /** Must be called right after the turn in which a call has returned a promise. */
  onStart(task: Task): void {
    if ((this.#places.get(task.label) ?? Infinity) === Infinity) this.#places.set(task.label, 1);
    if (this.#running.size === 0) this.#watch();
    this.#running.set(task, { placeEndsAt: this.#clock.now() + PLACE_MS, hasSeenStall: false });
  }

  /** Must be called when a call has returned something else. */
  onResult({ label }: Task): void {
    if (!this.#places.has(label)) this.#places.set(label, Infinity);
  }

  /** Must be called when a call has ended. */
  onEnd(task: Task): void {
    const { label } = task;
    const call = this.#running.get(task);
    if (call === undefined) return;
    this.#look();
    this.#running.delete(task);
    const places = this.#places.get(label) ?? 1;
    if (!call.hasSeenStall && (places === 0 || this.#crowded.has(label)))
      this.#places.set(label, places + 1);
    if (this.#running.size === 0) this.#timer?.cancel();
    this.#onRoom();
  }

  #watch(): void {
    this.#seenAt = this.#timeOutsideTurns;
    this.#timer = this.#clock.setTimer(TURN_MS, () => {
      this.#look();
      this.#watch();
      this.#onRoom();
    });
  }

  /** Notices a stall since the last look. Its cause is unknown, so all running calls get the blame. */
  #look(): void {
    const elapsedMs = this.#timeOutsideTurns - this.#seenAt;
    this.#seenAt += elapsedMs;
    if (this.#running.size === 0 || elapsedMs <= TURN_MS + SLOW_MS) return;
    const now = this.#clock.now();
    this.#stalledAt = now;
    this.#timeLimit.restAfter(now - elapsedMs);
    for (const [{ label }, call] of this.#running) {
      this.#places.set(label, 0);
      Object.assign(call, { placeEndsAt: now + PLACE_MS, hasSeenStall: true });
    }
  }

  get #timeOutsideTurns(): number {
    return this.#clock.now() - this.#timeLimit.spentMs;
  }
}
