/** The client's side of channels that are not durable. `member/broadcasts.ts` explains them. */

import type { Calls } from "../../../raft/client/calls.ts";
import type { ReadOptions } from "../../../raft/client/options.ts";
import type { Confirmation } from "../../../core/types.ts";
import { isRaftError, rejection } from "../../../raft/errors.ts";
import type { BroadcastsAnswer, Cursor } from "../protocol/broadcasts.ts";
import type { StoreCalls } from "../../client/calls.ts";

export class Broadcaster {
  readonly #store: StoreCalls;
  readonly #settings: Calls["settings"];
  readonly #confirmation: () => Confirmation | undefined;
  /** The cursor after the last broadcast. The next broadcast uses it, and so needs no query for the end of the stream. */
  #last: Cursor | undefined;

  constructor(
    store: StoreCalls,
    settings: Calls["settings"],
    confirmation: () => Confirmation | undefined,
  ) {
    this.#confirmation = confirmation;
    this.#store = store;
    this.#settings = settings;
  }

  /** Sends messages. Tries another stream only if no attempt can have reached the former one. */
  async send(channel: string, lines: string): Promise<void> {
    const { clock, timeoutMs } = this.#settings;
    const deadline = clock.now() + timeoutMs;
    const rest = () => ({ timeoutMs: Math.max(1, Math.ceil(deadline - clock.now())) });
    while (clock.now() < deadline) {
      const after = this.#last ?? (await this.#ask(channel, undefined, rest())).next;
      if (after === undefined) continue;
      try {
        const command = {
          type: "broadcast",
          channel,
          lines,
          after,
          confirmation: this.#confirmation(),
        } as const;
        const { result } = await this.#store.call(command, rest());
        if (result.status === "sent") this.#last = result.next;
        return;
      } catch (error) {
        this.#last = undefined;
        if (!isRaftError(error, "RAFT_OWNERSHIP_LOST") || error.outcome !== "rejected") throw error;
      }
    }
    throw rejection("RAFT_TIMEOUT", `no leader has accepted the message within ${timeoutMs} ms`);
  }

  /** Returns the end of the present stream. The read is linearizable, so a client never returns to an earlier term. */
  async end(channel: string, options: ReadOptions): Promise<Cursor> {
    for (;;) {
      const { next } = await this.#ask(channel, undefined, options);
      if (next !== undefined) return next;
    }
  }

  /** Yields the lines of each broadcast after `start`, and `undefined` for a gap. */
  async *follow(
    channel: string,
    start: Cursor,
    signal: AbortSignal,
  ): AsyncGenerator<string | undefined> {
    for (let after = start; ;) {
      const { found, next } = await this.#ask(channel, after, { signal, consistency: "local" });
      if (next === undefined) {
        const end = await this.end(channel, { signal });
        // A new stream is read from its start, because publishers may have reached the new leader before this subscriber.
        after = end.stream === after.stream ? end : { ...end, offset: 0 };
        yield undefined;
      } else {
        after = next;
        yield* found;
      }
    }
  }

  async #ask(
    channel: string,
    after: Cursor | undefined,
    options: ReadOptions,
  ): Promise<BroadcastsAnswer> {
    const query = { type: "broadcasts", channel, after } as const;
    return (await this.#store.wait(query, options, undefined)).answer;
  }
}
