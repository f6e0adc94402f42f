/**
 * Runs the selectors of all watches of a member in one loop. A timer, a signal and a read for each watch and each change would cost many times
 * more than the selectors. The loop waits for a change, runs the selectors in slices, and wakes only the watches whose value differs.
 */

import { observed } from "./commands.ts";
import type { Machine } from "./machine.ts";
import { digestOf } from "../../raft/codec/exact-query.ts";
import { fromText, toText } from "../../raft/codec/values.ts";
import { codeOf } from "../../raft/errors.ts";
import type { Clock } from "../../raft/interfaces/clock.ts";
import { Scope } from "../../raft/util/scope.ts";
import { restAfter } from "../../raft/util/rest.ts";

export type Select = (state: unknown, info: unknown) => unknown;

/** Runs a query on this member, and waits while it returns a `Wait`. */
type Poll = (query: Select, signal: AbortSignal) => Promise<unknown>;

/** A selector runs at most once in `minMs`. After a slice, the loop rests. */
const PACE = { minMs: 10, sliceMs: 8, factor: 4, maxMs: 5000 };

/** Maximum length of the text of a value that a watch keeps while it waits. Of a longer one, it keeps the digest. */
const KEPT_LENGTH = 4096;

/** One watch. */
export class Watch {
  /** The revision of the state at its last look, and the text or the digest of the value that it has found there. */
  revision = -1;
  seen = "";
  /** The rest in milliseconds that its last look has caused, and when the whole rest ends. */
  debt = { ms: 0, until: 0 };
  readonly #machine: Machine;
  readonly #select: Select;
  /** The text of a new value, until `take`. */
  #text = "";

  constructor(machine: Machine, select: Select) {
    this.#machine = machine;
    this.#select = select;
  }

  readonly look: Select = (state, info) => {
    this.revision = this.#machine.revision;
    const text = toText("answer", observed(this.#select(state, info)));
    const seen = text.length > KEPT_LENGTH ? digestOf(text) : text;
    if (seen !== this.seen) this.#text = text;
    return (this.seen = seen);
  };

  /** Returns the new value that a look has found. */
  take(): unknown {
    const text = this.#text;
    this.#text = "";
    return fromText(text, "trusted");
  }
}

/** Gets nothing if the value differs. Otherwise it gets a query that fails with the error of the watch. */
type Wake = (failing?: Select) => void;

export class Watches {
  readonly #machine: Machine;
  readonly #clock: Clock;
  readonly #poll: Poll;
  /** The watches that wait for another value, the one with the oldest look first. */
  readonly #waiting = new Map<Watch, Wake>();
  #loop: Scope | undefined;
  #restsUntil = -Infinity;

  constructor(machine: Machine, clock: Clock, poll: Poll) {
    this.#machine = machine;
    this.#clock = clock;
    this.#poll = poll;
  }

  /** Resolves when `watch.seen` has changed. Rejects like a read, also when `scope` ends. */
  async nextOf(watch: Watch, scope: Scope): Promise<void> {
    for (const { seen } = watch; watch.seen === seen;) {
      const woken = new Promise<Select | undefined>((wake) => this.add(watch, wake));
      try {
        const failing = await scope.race(woken);
        if (failing !== undefined) await this.#poll(failing, scope.signal);
      } finally {
        this.remove(watch);
      }
    }
  }

  /** Calls `wake` once, when a look at the state finds another `watch.seen`. */
  add(watch: Watch, wake: Wake): void {
    this.#waiting.set(watch, wake);
    if (this.#loop === undefined) void this.#run((this.#loop = new Scope(this.#clock)));
    // The state has changed while the consumer of this watch was busy.
    else if (watch.revision !== this.#machine.revision) this.#machine.wakeReads();
  }

  remove(watch: Watch): void {
    if (this.#waiting.delete(watch) && this.#waiting.size === 0) this.#end();
  }

  /** Must be called when a watch ends. The others need not rest for its last look. */
  forget(watch: Watch): void {
    this.remove(watch);
    if (watch.debt.until !== this.#restsUntil) return;
    this.#restsUntil -= watch.debt.ms;
    this.#end();
    if (this.#waiting.size > 0) void this.#run((this.#loop = new Scope(this.#clock)));
  }

  async #run(loop: Scope): Promise<void> {
    try {
      while (this.#waiting.size > 0 && !loop.hasEnded) {
        await loop.sleep(this.#restsUntil - this.#clock.now());
        await this.#poll(this.#lookAtSome, loop.signal).catch((error: unknown) => {
          if (codeOf(error) !== "RAFT_OVERLOADED") throw error;
          this.#restsUntil = this.#clock.now() + PACE.minMs;
        });
      }
    } catch {
      // The member has stopped. A read of its own gives each watch the reason.
      if (!loop.hasEnded) for (const [watch, wake] of this.#waiting) wake(watch.look);
    } finally {
      if (this.#loop === loop) this.#end();
    }
  }

  #end(): void {
    this.#loop?.end();
    this.#loop?.dispose();
    this.#loop = undefined;
  }

  readonly #lookAtSome: Select = (state, info) => {
    const [machine, waiting, startedAt] = [this.#machine, this.#waiting, this.#clock.now()];
    let last: { watch: Watch; at: number } | undefined;
    for (const [watch, wake] of waiting) {
      if (watch.revision === machine.revision) continue;
      const at = this.#clock.now();
      if (last !== undefined && at > startedAt + PACE.sliceMs) break;
      last = { watch, at };
      const { seen } = watch;
      waiting.delete(watch);
      try {
        // Each selector is a read of its own, so that it gets its own copies of dates and bytes.
        if (machine.view(() => watch.look(state, info)) === seen) waiting.set(watch, wake);
        else wake();
      } catch (error) {
        wake(() => {
          throw error;
        });
      }
    }
    if (last === undefined) return machine.nextChange();
    const now = this.#clock.now();
    const restMs = restAfter(now - startedAt, PACE);
    this.#restsUntil = now + Math.max(PACE.minMs, restMs);
    // Only the last look of a slice can be a long one.
    const ms = Math.min(restAfter(now - last.at, PACE), restMs - PACE.minMs);
    if (ms > PACE.minMs) last.watch.debt = { ms, until: this.#restsUntil };
    return undefined;
  };
}
