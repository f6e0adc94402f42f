/**
 * Lets the readers of one client share a poll if they wait for the same changes. A service with a watch for each of its users then sends one
 * request for each change, instead of one for each user. A reader that is slow joins a later poll or has its own, so it delays no other one.
 */

import { rejection } from "../../../raft/errors.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import { onAbort } from "../../../raft/util/scope.ts";

/** Each reader decodes the answer. In one turn of the event loop, readers get about this many bytes of it. */
const TURN_BYTES = 256 * 1024;

/** The work to wake a reader, as a number of bytes. */
const READER_BYTES = 256;

type Send<Answer> = (signal: AbortSignal | undefined) => Promise<Answer | undefined>;

interface Reader<Answer> {
  readonly signal: AbortSignal | undefined;
  readonly resolve: (answer: Answer | undefined) => void;
  readonly reject: (error: unknown) => void;
  /** Stops listening to the signal. */
  readonly ignore: (() => void) | undefined;
}

export class SharedPolls<Answer extends { readonly bytes: number }> {
  readonly #clock: Clock;
  /** The readers of each poll in flight. */
  readonly #polls = new Map<string, Set<Reader<Answer>>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Waits for the poll with this name. Calls `send` if there is none. Rejects with `RAFT_ABORTED` when the signal aborts. */
  join(
    name: string,
    signal: AbortSignal | undefined,
    send: Send<Answer>,
  ): Promise<Answer | undefined> {
    if (signal?.aborted === true) return Promise.reject(aborted(signal));
    return new Promise((resolve, reject) => {
      const known = this.#polls.get(name);
      const readers = known ?? new Set();
      const ignore =
        signal &&
        onAbort(signal, () => {
          readers.delete(reader);
          reject(aborted(signal));
        });
      const reader = { signal, resolve, reject, ignore };
      readers.add(reader);
      if (known === undefined) void this.#run(name, readers, send);
    });
  }

  /** Sends the poll with the signal of its first reader. If that reader leaves, sends it again for the others. */
  async #run(name: string, readers: Set<Reader<Answer>>, send: Send<Answer>): Promise<void> {
    this.#polls.set(name, readers);
    for (const { signal } of readers) {
      try {
        const answer = await send(signal);
        this.#polls.delete(name);
        return this.#wake(readers, answer);
      } catch (error) {
        if (signal?.aborted === true) continue;
        for (const { ignore, reject } of readers) {
          ignore?.();
          reject(error);
        }
        break;
      }
    }
    this.#polls.delete(name);
  }

  #wake(readers: Set<Reader<Answer>>, answer: Answer | undefined): void {
    let bytes = 0;
    for (const reader of readers) {
      if (bytes >= TURN_BYTES) return this.#clock.defer(() => this.#wake(readers, answer));
      bytes += READER_BYTES + (answer?.bytes ?? 0);
      readers.delete(reader);
      reader.ignore?.();
      reader.resolve(answer);
    }
  }
}

function aborted({ reason }: AbortSignal): Error {
  return rejection("RAFT_ABORTED", "the call was aborted", { cause: reason });
}
