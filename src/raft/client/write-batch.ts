/**
 * A batch combines several writes of one client into one command. The writes share one request, one sequence number and one log entry, which
 * are the main costs of a small write.
 *
 * A batch is formed of new writes that already wait to be sent, so no call waits for another one. Each call keeps its own `Operation`, with
 * its time limit, its signal and its outcome. A call that has ended is left out of later attempts. No call joins later, because the session
 * would answer it with the result of an earlier copy.
 */

import type { Operation, Batcher, SharedCommand, WriteRequest } from "./operation.ts";
import { atLimit, type Bounds } from "../util/bounds.ts";

export class Batch implements SharedCommand {
  /** The calls of this batch in queue order, including calls that have already ended. */
  readonly calls: readonly Operation[];
  readonly #batcher: Batcher<Uint8Array | string>;
  #remaining: number;

  /**
   * Forms a batch from a new write and the writes behind it in the queue, if any of them fit. The batch ends at the first write that cannot
   * join, so that writes stay in order. It also ends at a repeated key, because each write of a key needs its own log index.
   */
  static form(first: Operation, { batcher, key, length }: WriteRequest, bounds: Bounds): void {
    if (batcher === undefined || first.behind === undefined) return;
    const calls = [first];
    const keys = new Set([key]);
    let bytes = length;
    let next: Operation | undefined = first.behind;
    for (let seen = 1; next !== undefined; seen += 1) {
      if (atLimit("batchedCalls", seen >= bounds.batchedCalls)) break;
      const { request }: Operation = next;
      if (request.type === "write") {
        bytes += request.length;
        if (
          request.batcher !== batcher ||
          atLimit("writeBatchBytes", bytes > bounds.writeBatchBytes)
        )
          break;
        if (next.session !== undefined) break;
        if (request.key !== undefined && keys.has(request.key)) break;
        if (request.key !== undefined) keys.add(request.key);
        calls.push(next);
      }
      next = next.behind;
    }
    if (calls.length === 1) return;
    const batch = new Batch(calls, batcher);
    for (const [position, call] of calls.entries()) call.join(batch, position);
  }

  private constructor(calls: readonly Operation[], batcher: Batcher<Uint8Array | string>) {
    this.calls = calls;
    this.#batcher = batcher;
    this.#remaining = calls.length;
  }

  /** Returns the command for the next attempt, and gives all its calls the session and the number of `first`. */
  commandAfter(first: Operation): Uint8Array {
    const commands = this.calls.map((call) => {
      if (call.settled) return undefined;
      call.session = first.session;
      call.sequence = first.sequence;
      return (call.request as WriteRequest).command;
    });
    return this.#batcher.join(commands);
  }

  resultAt(result: unknown, position: number): unknown {
    const { key } = (this.calls[position] as Operation).request as WriteRequest;
    return this.#batcher.resultAt(result, position, key);
  }

  /** Records that a call has left. Returns whether it was the last one. */
  leave(): boolean {
    this.#remaining -= 1;
    return this.#remaining === 0;
  }
}
