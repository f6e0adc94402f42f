/** Cancellation: work that ends with a signal, after a time, or on request. */

import { isRaftError, RaftError, type Outcome } from "../errors.ts";
import type { Clock, Timer } from "../interfaces/clock.ts";

/** The part of a `Clock` that a scope needs. `AbortSignal.timeout` would always use the clock of the host. */
interface Timers {
  setTimer(delayMs: number, callback: () => void): { cancel(): void };
}

/**
 * The lifetime of some work. It ends when a parent ends, its time limit passes, or `end` is called. Declare it with `using`, or call
 * `dispose` when the work is done. Hot paths call `dispose`, because `using` takes 100 ns longer.
 *
 * Node creates a controller's signal on first access, which costs more than the rest of a scope. So `hasEnded`, `race` and child scopes
 * avoid accessing the signal.
 */
export class Scope {
  readonly #clock: Timers;
  readonly #ending = new AbortController();
  readonly #detach: (() => void)[] = [];
  #hasEnded = false;
  /** Callbacks to run when the scope ends. Child scopes and `race` register them. */
  #callbacks: Set<() => void> | undefined;
  #timeoutMs: number | undefined;
  #timer: { cancel(): void } | undefined;

  /** Creates a scope that ends when one of the `parents` ends, with the same reason. */
  constructor(clock: Timers, ...parents: readonly (Scope | AbortSignal | undefined)[]) {
    this.#clock = clock;
    for (const parent of parents) this.endWith(parent);
  }

  /** Aborts when the scope ends. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** The time limit in milliseconds, if there is one. With it, a scope can serve as the options of a call. */
  get timeoutMs(): number | undefined {
    return this.#timeoutMs;
  }

  /** Ends the scope, unless it has ended. */
  end(reason?: unknown): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#ending.abort(reason);
    for (const callback of this.#callbacks ?? []) callback();
  }

  /** Also ends the scope when another one ends or a signal aborts, by default for the same reason. */
  endWith(
    parent: Scope | AbortSignal | undefined,
    toReason = (reason: unknown): unknown => reason,
  ): this {
    if (parent === undefined) return this;
    const end = (): void => this.end(toReason(reasonOf(parent)));
    if (hasEnded(parent)) end();
    else this.#detach.push(onAbort(parent, end));
    return this;
  }

  /** Also ends the scope after `delayMs`. Replaces an earlier time limit. */
  endAfter(delayMs: number, toReason = (): unknown => undefined): this {
    this.#timeoutMs = delayMs;
    this.#timer?.cancel();
    this.#timer = this.#clock.setTimer(delayMs, () => this.end(toReason()));
    return this;
  }

  /** Resolves when the scope has ended. */
  async ended(): Promise<void> {
    if (!this.hasEnded) await new Promise<void>((resolve) => onAbort(this.signal, resolve));
  }

  /** Resolves after `delayMs`, or when the scope ends. */
  sleep(delayMs: number): Promise<void> {
    return pause(this.#clock, delayMs, this.signal);
  }

  /** Waits for a promise. If the scope ends first, rejects with the scope's reason. */
  race<Value>(promise: Promise<Value>): Promise<Value> {
    return new Promise((resolve, reject) => {
      const end = (): void => reject(this.signal.reason as Error);
      const ignore = this.onEnd(end);
      void promise.then(resolve, reject).finally(ignore);
      if (this.#hasEnded) end();
    });
  }

  /** Cancels the timer and stops listening to the parents. Afterwards, only `end` ends the scope. */
  dispose(): void {
    this.#timer?.cancel();
    this.#timeoutMs = undefined;
    for (const detach of this.#detach.splice(0)) detach();
  }

  /** @internal */
  [Symbol.dispose](): void {
    this.dispose();
  }

  /** Calls `callback` when the scope ends. The returned function removes the callback. */
  onEnd(callback: () => void): () => void {
    const callbacks = (this.#callbacks ??= new Set());
    callbacks.add(callback);
    return () => void callbacks.delete(callback);
  }
}

/** Resolves after `delayMs`, or when `signal` aborts. */
export async function pause(clock: Timers, delayMs: number, signal?: AbortSignal): Promise<void> {
  // Without a reason, Node would create an error with a stack trace for each pause.
  using scope = new Scope(clock, signal).endAfter(delayMs, () => "elapsed");
  await scope.ended();
}

export function hasEnded(signal: AbortSignal | Scope): boolean {
  return signal instanceof Scope ? signal.hasEnded : signal.aborted;
}

export function reasonOf(signal: AbortSignal | Scope): unknown {
  return (signal instanceof Scope ? signal.signal : signal).reason;
}

/** Calls `callback` when `signal` aborts or ends. The returned function removes the callback, which must not throw. */
export function onAbort(signal: AbortSignal | Scope, callback: () => void): () => void {
  if (signal instanceof Scope) return signal.onEnd(callback);
  const listeners = listenersOf.getOrInsertComputed(signal, () => new AbortListeners(signal));
  listeners.add(callback);
  return () => listeners.remove(callback);
}

/**
 * The callbacks of one signal, in the order in which they were added. Many calls can share a signal, for example one for the end of the
 * process. An `EventTarget` searches its list for each removed listener and warns about more than ten, so each signal gets only one event
 * listener.
 */
class AbortListeners {
  readonly #signal: AbortSignal;
  readonly #callbacks = new Set<() => void>();

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  add(callback: () => void): void {
    if (this.#callbacks.size === 0) this.#signal.addEventListener("abort", this.#notify);
    this.#callbacks.add(callback);
  }

  /** Removes the event listener together with the last callback; otherwise the signal stays in memory until it aborts. */
  remove(callback: () => void): void {
    this.#callbacks.delete(callback);
    if (this.#callbacks.size === 0) this.#signal.removeEventListener("abort", this.#notify);
  }

  readonly #notify = (): void => {
    for (const callback of this.#callbacks) callback();
  };
}

const listenersOf = new WeakMap<AbortSignal, AbortListeners>();

/** Throws the error again with the outcome `"unknown"`. Use it for the failures of a call after its point of no return. */
export function withUnknownOutcome(error: unknown): never {
  if (!isRaftError(error)) throw error;
  throw new RaftError(error.code, error.message, { outcome: "unknown", cause: error.cause });
}

/**
 * Calls `start` and settles like its result, or rejects with `RAFT_ABORTED` when `signal` aborts. An abort does not stop work that has
 * begun, so its outcome is then `"unknown"`.
 */
export function abortable<Value>(
  start: () => Promise<Value>,
  signal: AbortSignal | undefined,
): Promise<Value> {
  if (signal === undefined) return start();
  const errorWith = (known: Outcome) =>
    new RaftError("RAFT_ABORTED", "the call was aborted", { outcome: known, cause: signal.reason });
  if (signal.aborted) return Promise.reject(errorWith("rejected"));
  return new Promise((resolve, reject) => {
    void start()
      .then(resolve, reject)
      .finally(onAbort(signal, () => reject(errorWith("unknown"))));
  });
}

/** A single timer for any number of deadlines. It fires at the earliest one. */
export class DeadlineTimer {
  readonly #clock: Clock;
  readonly #onDue: () => void;
  #timer: Timer | undefined;
  #at = Infinity;

  constructor(clock: Clock, onDue: () => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  /** Sets the timer to fire once at `at`, in milliseconds of the clock. Does nothing if it fires earlier anyway. */
  setFor(at: number): void {
    if (at >= this.#at) return;
    this.#timer?.cancel();
    this.#at = at;
    this.#timer = this.#clock.setTimer(at - this.#clock.now(), () => {
      this.#at = Infinity;
      this.#onDue();
    });
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#at = Infinity;
  }
}

/**
 * Makes a generator end `scope` when its consumer stops. Its own `return` would wait for the next value, and so would `throw`, which a
 * destroyed stream calls.
 */
export function endingWith<Value>(
  values: AsyncGenerator<Value, void>,
  scope: Scope,
): AsyncIterableIterator<Value> {
  const [end, fail] = [values.return.bind(values), values.throw.bind(values)];
  return Object.assign(values, {
    return: () => (scope.end(), end()),
    throw: (error: unknown) => (scope.end(), fail(error)),
  });
}
