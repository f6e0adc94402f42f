/**
 * Decides how many `async` queries may run at the same time. After an `await`, their code continues whenever its promise resolves, and nothing
 * can make it wait for a turn. So a query must first show that it does not block the member, like a connection in the slow start of TCP.
 *
 * A "place" lets one call run. Each query of a module starts with one place. It can gain another place whenever one of its calls ends or
 * waits without stalling the event loop. After a stall, all queries that were running share a single place. A query gets its own place back
 * when one of its calls ends without a recent stall.
 *
 * If calls take long because they wait for each other, more places would only make all of them late. Such a call keeps its place, and its
 * query then loses one.
 */

import type { Clock, Timer } from "../../../raft/interfaces/clock.ts";
import { SLOW_MS, TURN_MS, type Task, type TimeLimit } from "./time-limit.ts";

/** Time in milliseconds without a stall after which a running call frees its place, because the call may wait for a long time. */
const PLACE_MS = 200;

/** Minimum number of running calls that can hold each other up. */
const MIN_CONGESTION = 8;

/** The key under which the calls in the shared place are counted. */
const SHARED = "";

interface RunningQuery {
  placeEndsAt: number;
  hasSeenStall: boolean;
  /** Whether the call has given up its place. */
  isQuiet?: boolean;
}

export class AsyncQueries {
  readonly #clock: Clock;
  readonly #timeLimit: TimeLimit;
  readonly #onRoom: () => void;
  readonly #isCongested: () => boolean;
  readonly #running = new Map<Task, RunningQuery>();
  /**
   * Number of concurrent calls allowed per query label. The default is 1. 0 means that the query uses the shared place, and `Infinity` that
   * it is not `async`.
   */
  readonly #places = new Map<string, number>();
  /** The labels of the waiting calls that the last `admit` had no place for. */
  readonly #crowded = new Set<string>();
  /** The time at which each label has last got the shared place. */
  readonly #sharedAt = new Map<string, number>();
  #timer: Timer | undefined;
  /** The value of `#timeOutsideTurns` at the last check for a stall. */
  #seenAt = 0;
  #stalledAt = -Infinity;

  /** `onRoom` is called when a place may have become free. `isCongested` returns whether running calls wait for each other. */
  constructor(clock: Clock, timeLimit: TimeLimit, onRoom: () => void, isCongested: () => boolean) {
    this.#isCongested = isCongested;
    this.#clock = clock;
    this.#timeLimit = timeLimit;
    this.#onRoom = onRoom;
  }

  /** Returns the waiting calls that have a place. */
  admit<Each extends Task>(waiting: readonly Each[]): readonly Each[] {
    this.#look();
    const now = this.#clock.now();
    const taken = new Map<string, number>();
    const take = ({ label }: Task): boolean => {
      const places = this.#placesOf(label);
      if (places === Infinity) return true;
      const key = places === 0 ? SHARED : label;
      const count = (taken.get(key) ?? 0) + 1;
      taken.set(key, count);
      return count <= places;
    };
    for (const [task, call] of this.#running)
      if (now < call.placeEndsAt || this.#isHeldUp(task)) take(task);
      else if (!call.isQuiet) {
        call.isQuiet = true;
        if (this.#placesOf(task.label) > 0) this.#addPlace(task.label);
      }
    const admitted = new Set(
      waiting.filter((task) => this.#placesOf(task.label) > 0 && take(task)),
    );
    // After a stall, the shared place stays empty for a while, because another stall would cost the other running queries their places. Even
    // without such queries it stays empty for one turn, because the present turn may have been scheduled before the stall.
    const freeAt = this.#stalledAt + (taken.size > 0 ? PLACE_MS : TURN_MS);
    const next = now < freeAt || taken.has(SHARED) ? undefined : this.#nextToShare(waiting);
    if (next !== undefined) admitted.add(next);
    this.#crowded.clear();
    for (const task of waiting) if (!admitted.has(task)) this.#crowded.add(task.label);
    return waiting.filter((task) => admitted.has(task));
  }

  /** Picks the next call for the shared place. Queries take turns, so a query that did not cause the stall soon gets its own place back. */
  #nextToShare<Each extends Task>(waiting: readonly Each[]): Each | undefined {
    const lastOf = ({ label }: Task): number => this.#sharedAt.get(label) ?? -Infinity;
    let next: Each | undefined;
    for (const task of waiting)
      if (this.#placesOf(task.label) === 0 && (next === undefined || lastOf(task) < lastOf(next)))
        next = task;
    return next;
  }

  #placesOf(label: string): number {
    return this.#places.get(label) ?? 1;
  }

  #isHeldUp({ label }: Task): boolean {
    return this.#running.size >= MIN_CONGESTION && this.#placesOf(label) > 0 && this.#isCongested();
  }

  #addPlace(label: string): void {
    const places = this.#placesOf(label);
    if (places === 0 || this.#crowded.has(label)) this.#places.set(label, places + 1);
  }

  /** Must be called right after the turn in which a call has returned a promise. */
  onStart(task: Task): void {
    if ((this.#places.get(task.label) ?? Infinity) === Infinity) this.#places.set(task.label, 1);
    if (this.#placesOf(task.label) === 0) this.#sharedAt.set(task.label, this.#clock.now());
    if (this.#running.size === 0) this.#watch();
    this.#running.set(task, { placeEndsAt: this.#clock.now() + PLACE_MS, hasSeenStall: false });
  }

  /** Must be called when a call has returned a value that is not a promise. */
  onResult({ label }: Task): void {
    if (!this.#places.has(label)) this.#places.set(label, Infinity);
  }

  /** Must be called when a call has ended. */
  onEnd(task: Task): void {
    const call = this.#running.get(task);
    if (call === undefined) return;
    this.#look();
    this.#running.delete(task);
    const isLong = this.#clock.now() >= call.placeEndsAt;
    if (isLong && this.#isHeldUp(task))
      this.#places.set(task.label, Math.max(1, this.#placesOf(task.label) - 1));
    // A long call is likely to see stalls that it has not caused, so they do not count against it.
    else if (!call.hasSeenStall || isLong) this.#addPlace(task.label);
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

  /** Checks whether the event loop has stalled since the last check. The cause is unknown, so all running calls are blamed. */
  #look(): void {
    const elapsedMs = this.#timeOutsideTurns - this.#seenAt;
    this.#seenAt += elapsedMs;
    if (this.#running.size === 0 || elapsedMs <= TURN_MS + SLOW_MS) return;
    const now = this.#clock.now();
    this.#stalledAt = now;
    this.#timeLimit.restAfter(now - elapsedMs);
    // Admits waiting calls later. The regular timer stops when the last call ends, which can be before the shared place is free.
    this.#clock.setTimer(2 * TURN_MS, this.#onRoom);
    for (const [{ label }, call] of this.#running) {
      this.#places.set(label, 0);
      Object.assign(call, { placeEndsAt: now + PLACE_MS, hasSeenStall: true });
    }
  }

  get #timeOutsideTurns(): number {
    return this.#clock.now() - this.#timeLimit.spentMs;
  }
}
