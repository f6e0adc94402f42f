/** An async iterator of events that an abort signal can end. */

import { onAbort } from "../../../raft/util/scope.ts";

/**
 * Iterates over the events of a generator. When a signal aborts or the caller stops iterating, the iteration ends at once and without an
 * error, even if `next` is waiting. A plain generator would keep polling the members until its next event.
 */
export class Events<Event> implements AsyncIterableIterator<Event, undefined> {
  readonly #closing: AbortSignal;
  readonly #signal: AbortSignal | undefined;
  readonly #ending = new AbortController();
  readonly #events: AsyncGenerator<Event, undefined>;

  /** `closing` aborts when the client is closed. `generate` must cancel its pending calls when `ending` aborts. */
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
    // Listens to the signal only during this call. The caller may never call again, and the listener would then leak.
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
