/**
 * Receives a leader's snapshot (figure 13). Chunks are written in order, and each response says which one is needed next.
 * After the last chunk the core gets an InstallSnapshot.
 */

import type { InstallSnapshot } from "../../core/message.ts";
import type { LogIndex, Term } from "../../core/types.ts";
import { MAX_CHUNK_BYTES } from "../../interfaces/storage.ts";
import type { SnapshotChunk, Transport } from "../../interfaces/transport.ts";
import type { NodeContext } from "../context.ts";

/** The services that a receiver uses. */
type Context = Pick<NodeContext, "storage" | "track"> & {
  readonly transport: Pick<Transport, "send">;
};

export interface ReceiverOptions {
  /** All chunks are durable. From now on the caller decides when to drop the snapshot. */
  readonly onComplete: (message: InstallSnapshot) => void;
  /** Removes the chunks of an incomplete snapshot that is no longer needed. */
  readonly drop: (id: string) => void;
  /** Returns whether the disk has room for a snapshot of which so many bytes have arrived. */
  readonly hasRoomFor?: (bytes: number) => boolean;
}

interface Incoming {
  readonly id: string;
  readonly index: LogIndex;
  /** Term of the leader that sends the snapshot. */
  readonly term: Term;
  /** Number of durable chunks. */
  next: number;
  isComplete: boolean;
}

export class SnapshotReceiver {
  /** Size in bytes of the chunks of the last snapshot so far. */
  receivedBytes = 0;
  readonly #context: Context;
  readonly #options: ReceiverOptions;
  #incoming: Incoming | undefined;
  #isWriting = false;

  constructor(context: Context, options: ReceiverOptions) {
    this.#context = context;
    this.#options = options;
  }

  /** Whether a snapshot is incomplete. */
  get isBusy(): boolean {
    return this.#incoming?.isComplete === false;
  }

  /** Handles a chunk of the current term with entries that this member does not have. */
  onChunk(message: SnapshotChunk): void {
    // The sender waits for the response, so another chunk is a copy. If it is not, it will be sent again.
    if (this.#isWriting) return;
    const { chunk, snapshot, term } = message;
    const { id, lastIncluded } = snapshot;
    if (id !== this.#incoming?.id && chunk === 0) {
      // Each snapshot of one leader has a higher index than the one before, so this chunk is late.
      if (term === this.#incoming?.term && lastIncluded.index < this.#incoming.index) return;
      this.#discard();
      this.#incoming = { id, index: lastIncluded.index, term, next: 0, isComplete: false };
    }
    const incoming = this.#incoming;
    if (incoming?.id !== id) return this.#respond(message, 0);
    if (chunk !== incoming.next) return this.#respond(message, incoming.next);
    this.receivedBytes = chunk * MAX_CHUNK_BYTES + message.data.length;
    if (this.#options.hasRoomFor?.(this.receivedBytes) === false) return this.#discard();

    this.#isWriting = true;
    this.#context.track(this.#write(message, incoming));
  }

  /** The snapshot was installed or dropped. If it is sent again, it starts with chunk 0. */
  forget(id: string): void {
    if (this.#incoming?.id === id) this.#incoming = undefined;
  }

  /** Drops an incomplete snapshot if its entries have arrived in another way. */
  settle(commitIndex: LogIndex): void {
    const incoming = this.#incoming;
    if (incoming === undefined || this.#isWriting || incoming.isComplete) return;
    if (incoming.index <= commitIndex) this.#discard();
  }

  #discard(): void {
    const incoming = this.#incoming;
    this.#incoming = undefined;
    if (incoming !== undefined && !incoming.isComplete) this.#options.drop(incoming.id);
  }

  async #write(message: SnapshotChunk, incoming: Incoming): Promise<void> {
    const { snapshot, chunk, data, done, from, to, term } = message;
    try {
      await this.#context.storage.stageChunk(snapshot.id, chunk, data);
    } finally {
      this.#isWriting = false;
    }
    incoming.next = chunk + 1;
    incoming.isComplete = done;
    this.#respond(message, incoming.next);
    if (done) this.#options.onComplete({ type: "InstallSnapshot", from, to, term, snapshot });
  }

  #respond(message: SnapshotChunk, next: number): void {
    const { from, to, term, snapshot } = message;
    this.#context.transport.send({
      type: "SnapshotChunkResponse",
      from: to,
      to: from,
      term,
      snapshotId: snapshot.id,
      next,
    });
  }
}
