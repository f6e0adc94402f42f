/**
 * The simulated time: a queue of events, ordered by time in microseconds, then by the order in which they were
 * scheduled. The scheduler runs an event, then all promises that it has settled, then the checks, then the next event.
 * Nothing else runs in between: the thread returns to Node's event loop only when a run begins.
 *
 * An event can belong to an actor, which is a process. It is dropped if the process is dead, and waits while the
 * process is paused or busy.
 */

import { MessageChannel } from "node:worker_threads";
import { RollingHash } from "../util/rolling-hash.ts";
import { steadyMs, wallClockMs, type SteadyClocks } from "./wall-clock.ts";

/** A simulated process: one incarnation of a node, or a client. */
export interface Actor {
  /** Number of the node. Clients are numbered after the nodes. Used in the hash and by the checks. */
  readonly slot: number;
  isAlive: boolean;
  /** The process runs nothing before this time, in microseconds. */
  gateUs: number;
  /** Whether its disk operations take no time and never fail. */
  readonly isInstant?: boolean;
}

export interface SimEvent {
  timeUs: number;
  readonly order: number;
  readonly kind: number;
  readonly actor: Actor | undefined;
  /** `undefined` after the event has run or was cancelled. */
  run: (() => void) | undefined;
  /** A hash of the event's content, which becomes a part of the run's hash. */
  readonly digest: number;
  /** Whether the event waits for the end of a pause. */
  isLate: boolean;
}

/** Kinds of events, which are a part of the hash. Never change a number, because recorded hashes depend on it. */
export const KIND = {
  timer: 1,
  turn: 2,
  deliver: 3,
  disk: 4,
  clientFrame: 5,
  fault: 6,
  operation: 7,
  process: 8,
  send: 9,
  admit: 10,
  phase: 11,
  apply: 12,
} as const;

export interface SchedulerHooks {
  /** Called after each event and all promises that it has settled. */
  readonly onStep: (actor: Actor | undefined) => void;
  /** Called if the code under test throws outside of a promise. */
  readonly onThrow: (error: unknown, actor: Actor | undefined) => void;
}

const NOW: Promise<void> = Promise.resolve();

export class Scheduler {
  readonly hash: RollingHash = new RollingHash();
  /** Milliseconds by which the wall clock was set ahead for the rest of the run. It jumps all the same. */
  wallLeadMs = 0;
  /** If it is set, only `Date.now` jumps, and `wallTime` of the clocks does not. */
  steadyClocks: SteadyClocks | undefined;
  readonly #hooks: SchedulerHooks;
  readonly #enter: (begin: () => void) => void;
  readonly #heap: SimEvent[] = [];
  #nowUs = 0;
  #order = 0;
  #steps = 0;
  #isStopped = false;

  /** `enter` must call `begin` from outside of any promise, because only there can all promises be run. */
  constructor(hooks: SchedulerHooks, enter: (begin: () => void) => void = inNextTurn) {
    this.#hooks = hooks;
    this.#enter = enter;
  }

  /** The simulated time in microseconds. */
  get nowUs(): number {
    return this.#nowUs;
  }

  /** The time that the wall clock shows, in milliseconds since 1970. */
  get wallMs(): number {
    if (this.steadyClocks?.offsetsMs !== undefined) return this.wallMsOf(undefined);
    return wallClockMs(this.#nowUs) + this.wallLeadMs;
  }

  /** Returns the `wallTime` of a node, or of a client if there is no `slot`. */
  wallMsOf(slot: number | undefined): number {
    if (this.steadyClocks === undefined) return this.wallMs;
    return steadyMs(this.steadyClocks, this.#nowUs, slot) + this.wallLeadMs;
  }

  /** Number of events run so far. Histories use it as their clock. */
  get steps(): number {
    return this.#steps;
  }

  /** Number of events in the queue. */
  get size(): number {
    return this.#heap.length;
  }

  /** Schedules `run` after `delayUs` microseconds. It is dropped if the actor is dead by then. */
  after(
    delayUs: number,
    kind: number,
    actor: Actor | undefined,
    run: () => void,
    digest: number = 0,
  ): SimEvent {
    const timeUs = this.#nowUs + Math.max(0, Math.floor(delayUs));
    const event = { timeUs, order: this.#order, kind, actor, run, digest, isLate: false };
    this.#order += 1;
    this.#push(event);
    return event;
  }

  /** Runs `run` together with the promises of the current event, unless the actor is dead by then. */
  soon(actor: Actor, run: () => void): void {
    void NOW.then(() => {
      if (actor.isAlive) this.#try(run, actor);
    });
  }

  /** Ends the pause of a process. It now runs what it has missed, in the same order. */
  resume(actor: Actor): void {
    actor.gateUs = 0;
    for (const event of this.#heap.splice(0)) {
      if (event.isLate && event.actor === actor) event.timeUs = this.#nowUs;
      this.#push(event);
    }
  }

  /** Ends the run: no further event runs. */
  stop(): void {
    this.#isStopped = true;
  }

  /**
   * Runs all events up to and including `untilUs`. Stops earlier if `isDone`, which is called before each event,
   * returns `true`. Resolves to whether that happened. Meanwhile `Date.now` returns the time of the simulated wall clock.
   */
  run(untilUs: number, isDone: () => boolean = () => false): Promise<boolean> {
    return new Promise((resolve, reject) => {
      this.#enter(() => {
        const { now } = Date;
        Date.now = () => this.wallMs;
        this.#run(untilUs, isDone)
          .finally(() => (Date.now = now))
          .then(resolve, reject);
      });
    });
  }

  async #run(untilUs: number, isDone: () => boolean): Promise<boolean> {
    while (!this.#isStopped && !isDone()) {
      const next = this.#heap[0];
      if (next === undefined || next.timeUs > untilUs) {
        this.#nowUs = Math.max(this.#nowUs, untilUs);
        return false;
      }
      this.#pop();
      if (!this.#step(next)) continue;
      if (runPromises === undefined) await nextImmediate();
      else runPromises();
      this.#hooks.onStep(next.actor);
    }
    return !this.#isStopped;
  }

  /** Runs an event. Returns `false` if it was dropped or postponed instead. */
  #step(event: SimEvent): boolean {
    const { run, actor } = event;
    if (run === undefined || actor?.isAlive === false) return false;
    if (actor !== undefined && actor.gateUs > event.timeUs) {
      event.timeUs = actor.gateUs;
      event.isLate = true;
      this.#push(event);
      return false;
    }
    this.#nowUs = event.timeUs;
    this.#steps += 1;
    this.hash.mix(event.timeUs, event.kind, actor?.slot ?? 255, event.digest);
    event.run = undefined;
    this.#try(run, actor);
    return true;
  }

  #try(run: () => void, actor: Actor | undefined): void {
    try {
      run();
    } catch (error) {
      this.#hooks.onThrow(error, actor);
    }
  }

  #push(event: SimEvent): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(event);
    while (at > 0) {
      const above = (at - 1) >>> 1;
      const parent = heap[above];
      if (parent === undefined || isBefore(parent, event)) break;
      heap[at] = parent;
      at = above;
    }
    heap[at] = event;
  }

  #pop(): void {
    const heap = this.#heap;
    const moved = heap.pop();
    if (moved === undefined || heap.length === 0) return;
    let at = 0;
    for (;;) {
      let below = 2 * at + 1;
      let child = heap[below];
      if (child === undefined) break;
      const right = heap[below + 1];
      if (right !== undefined && isBefore(right, child)) {
        below += 1;
        child = right;
      }
      if (isBefore(moved, child)) break;
      heap[at] = child;
      at = below;
    }
    heap[at] = moved;
  }
}

function isBefore(a: SimEvent, b: SimEvent): boolean {
  return a.timeUs < b.timeUs || (a.timeUs === b.timeUs && a.order < b.order);
}

/**
 * Runs what Node runs between two callbacks: all promises that can settle, and the report of unhandled rejections. This
 * function is not documented. If it is missing, a turn of the event loop does the same, but more slowly.
 */
const runPromises = Reflect.get(process, "_tickCallback") as (() => void) | undefined;

/** Resolves in the next turn of Node's event loop. */
export function nextImmediate(): Promise<void> {
  return new Promise((resolve) => inNextTurn(resolve));
}

/** Like `setImmediate`, which the fake timers of test runners replace, even in the module `node:timers`. */
export function inNextTurn(callback: () => void): void {
  const { port1, port2 } = new MessageChannel();
  port1.once("message", () => {
    port1.close();
    callback();
  });
  port2.postMessage(0, []);
}
