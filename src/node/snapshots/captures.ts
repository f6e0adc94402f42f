/**
 * Captures the state of a running node, for a backup or for another member. The capture is a read, so the state machine is idle at
 * that moment. Later commands are applied while the chunks are being read.
 */

import type { LogIndex } from "../../core/types.ts";
import { RaftError, rejection } from "../../errors.ts";
import type { StateMachine } from "../../interfaces/state-machine.ts";
import { Call } from "../call.ts";
import type { IndexedValue } from "../call.ts";
import { bytesOf, inChunks } from "./chunks.ts";
import type { Read } from "../reads.ts";

export class Captures implements Pick<StateMachine, "query"> {
  readonly #machine: StateMachine;
  readonly #current = new Set<Capture>();
  #hasBackup = false;

  constructor(machine: StateMachine) {
    this.#machine = machine;
  }

  /** Answers the queries of all reads. A capture takes the place of a query. */
  query(query: unknown, index: LogIndex): unknown {
    return query instanceof Capture
      ? query.begin(this.#machine)
      : this.#machine.query(query, index);
  }

  /** Returns a capture. It is empty until `query` gets it. */
  create(onEnd: () => void = () => undefined): Capture {
    const capture = new Capture(() => {
      if (this.#current.delete(capture)) onEnd();
    });
    this.#current.add(capture);
    return capture;
  }

  /**
   * Captures the state for a backup with a linearizable read, which `submit` starts. Rejects with `RAFT_OVERLOADED` if there is
   * another backup, because a captured state takes up memory, or like a read.
   */
  async backup(
    submit: (read: Read<unknown, unknown>) => void,
  ): Promise<IndexedValue<AsyncIterable<Uint8Array>>> {
    if (this.#hasBackup) {
      throw rejection("RAFT_OVERLOADED", "this member already has a backup in progress");
    }
    this.#hasBackup = true;
    const capture = this.create(() => (this.#hasBackup = false));
    const call = new Call<unknown>(undefined, () => true);
    submit({ query: capture, handler: call, requestId: 0 });
    try {
      const { index } = await call.promise;
      return { index, value: capture };
    } catch (error) {
      await capture.return();
      throw error;
    }
  }

  /** Ends all captures, because the state machine restores another state or the node stops. */
  interrupt(): void {
    for (const capture of this.#current) capture.interrupt();
  }
}

/** The chunks of a captured state. */
export class Capture implements AsyncIterableIterator<Uint8Array> {
  readonly #onEnd: () => void;
  #chunks: AsyncGenerator<Uint8Array> | undefined;
  #first: Promise<IteratorResult<Uint8Array>> | undefined;
  #isInterrupted = false;

  /** `onEnd` is called when the last chunk was read, or when reading has failed or was given up. */
  constructor(onEnd: () => void) {
    this.#onEnd = onEnd;
  }

  begin(machine: StateMachine): void {
    // Another state may have been restored between the request and now.
    this.#isInterrupted = false;
    this.#chunks = inChunks(bytesOf(machine));
    // State machines capture their state at the latest when the first chunk is requested.
    this.#first = this.#chunks.next();
    // The error is thrown by `next`. Until then, it must not count as an unhandled rejection.
    this.#first.catch(() => undefined);
  }

  interrupt(): void {
    this.#isInterrupted = true;
  }

  async next(): Promise<IteratorResult<Uint8Array>> {
    const step = this.#first ?? this.#chunks?.next();
    this.#first = undefined;
    try {
      const result = await step;
      if (this.#isInterrupted) {
        throw new RaftError("RAFT_ABORTED", "the member has stopped or has received a newer state");
      }
      if (result !== undefined && result.done !== true) return result;
    } catch (error) {
      await this.return();
      throw error;
    }
    return await this.return();
  }

  async return(): Promise<IteratorResult<Uint8Array>> {
    this.#onEnd();
    // A generator of users may throw if it is interrupted.
    await this.#chunks?.return(undefined).catch(() => undefined);
    return { done: true, value: undefined };
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}
