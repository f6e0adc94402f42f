/** Ends calls that consist of several requests and pauses, and iterations over events. */

import type { CallOptions } from "../../client/options.ts";
import { isRaftError, rejection } from "../../errors.ts";
import type { RaftErrorCode } from "../../errors.ts";
import type { Clock } from "../../interfaces/clock.ts";
import { onAbort } from "../../util/abort.ts";

/** Ends a call when its time is over or a signal aborts. The first reason counts. */
export class CallLimit {
  /** `undefined` if there is no limit. */
  readonly timeoutMs: number | undefined;
  #cause = "";
  readonly #ending = new AbortController();
  readonly #cleanups: (() => void)[] = [];

  /** `problem` is the beginning of the error message if the time is over. */
  constructor(clock: Clock, { signal, timeoutMs }: CallOptions, problem: string) {
    this.timeoutMs = timeoutMs;
    if (signal !== undefined)
      this.endWith(signal, (cause) => rejection("RAFT_ABORTED", "the call was aborted", { cause }));
    if (timeoutMs === undefined) return;
    const timer = clock.setTimer(timeoutMs, () => {
      const text = `${problem} within ${timeoutMs} ms${this.#cause && `: ${this.#cause}`}`;
      this.#ending.abort(rejection("RAFT_TIMEOUT", text));
    });
    this.#cleanups.push(() => timer.cancel());
  }

  /** Sets the cause that the error message gives if the time runs out, in addition to `problem`. May be empty. */
  explain(cause: string): void {
    this.#cause = cause;
  }

  /** Aborts when the call ends. The reason is the error with which the call rejects. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  /** Also ends the call when another signal aborts, by default for the same reason. */
  endWith(signal: AbortSignal, toError = (reason: unknown): unknown => reason): void {
    const end = (): void => this.#ending.abort(toError(signal.reason));
    if (signal.aborted) end();
    else this.#cleanups.push(onAbort(signal, end));
  }

  dispose(): void {
    for (const cleanUp of this.#cleanups) cleanUp();
  }
}

/** Waits for a promise. Rejects with the reason of `signal` when that aborts. */
export function unlessAborted<Value>(promise: Promise<Value>, signal: AbortSignal): Promise<Value> {
  return new Promise((resolve, reject) => {
    const end = (): void => reject(signal.reason as Error);
    const ignore = onAbort(signal, end);
    void promise.then(resolve, reject).finally(ignore);
    if (signal.aborted) end();
  });
}

/** Waits for a while, or until `signal` aborts. Adds no listener of its own to the signal, because many calls can share it. */
export async function pause(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  const ending = new AbortController();
  const end = (): void => ending.abort();
  const timer = clock.setTimer(delayMs, end);
  const ignore = signal && onAbort(signal, end);
  if (signal?.aborted !== true) await untilAborted(ending.signal);
  timer.cancel();
  ignore?.();
}

export async function untilAborted(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await new Promise<void>((resolve) => onAbort(signal, resolve));
}

const TEMPORARY: ReadonlySet<RaftErrorCode> = new Set([
  "RAFT_LOST",
  "RAFT_OVERLOADED",
  "RAFT_SESSION_EXPIRED",
  "RAFT_TIMEOUT",
]);

/** Returns whether a call that waits for the cluster should try again after this error. */
export function isTemporary(error: unknown): boolean {
  return isRaftError(error) && TEMPORARY.has(error.code);
}

/**
 * Iterates over the events of a generator. The iteration ends at once and without an error when a signal aborts or the caller ends it, even if
 * a call of `next` is waiting. A generator alone would only end after its next event, and ask the members until then.
 */
export class Events<Event> implements AsyncIterableIterator<Event, undefined> {
  readonly #closing: AbortSignal;
  readonly #signal: AbortSignal | undefined;
  readonly #ending = new AbortController();
  readonly #events: AsyncGenerator<Event, undefined>;

  /** `closing` aborts when the client is closed. The calls of the generator must end when the signal that it gets aborts. */
  constructor(
    closing: AbortSignal,
    signal: AbortSignal | undefined,
    generate: (ending: AbortSignal) => AsyncGenerator<Event, undefined>,
  ) {
    this.#closing = closing;
    this.#signal = signal;
    this.#events = generate(this.#ending.signal);
  }

  async next(): Promise<IteratorResult<Event, undefined>> {
    const end = (): void => this.#ending.abort();
    if (this.#signal?.aborted === true) end();
    // Only while a call is waiting, because the caller may never call again.
    const ignore = this.#signal && onAbort(this.#signal, end);
    try {
      return await this.#events.next();
    } catch (error) {
      if (this.#ending.signal.aborted || this.#closing.aborted)
        return { done: true, value: undefined };
      throw error;
    } finally {
      ignore?.();
    }
  }

  /** Ends the iteration. A call of `next` that is waiting ends at once. */
  return(): Promise<IteratorResult<Event, undefined>> {
    this.#ending.abort();
    return this.#events.return(undefined);
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}
