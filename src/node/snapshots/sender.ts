/**
 * Sends a snapshot to one follower, chunk by chunk (figure 13). The next chunk is sent when the last one is on the
 * follower's disk, so a snapshot never fills the queue that heartbeats share. A chunk without a response is sent again.
 */

import type { LogIndex, NodeId, Term } from "../../core/types.ts";
import type { Timer } from "../../interfaces/clock.ts";
import { MAX_CHUNK_BYTES } from "../../interfaces/storage.ts";
import type { SnapshotChunk, SnapshotChunkResponse } from "../../interfaces/transport.ts";
import type { ChunkSource } from "./chunk-source.ts";
import type { NodeContext } from "../context.ts";

/** Maximum number of times that a chunk is sent. */
const MAX_ATTEMPTS = 5;

/** Maximum time to wait for a response, as a multiple of the election timeout, which is the minimum. */
const MAX_PATIENCE = 8;

export interface Transfer {
  readonly peer: NodeId;
  readonly term: Term;
  readonly source: ChunkSource;
}

export class SnapshotSender {
  readonly #transfer: Transfer;
  readonly #context: NodeContext;
  readonly #onEnd: (delivered: boolean) => void;
  /** Number of the chunk that the follower needs next. */
  #next = 0;
  #attempts = 0;
  #sentBytes = 0;
  /**
   * Time to wait for the next response. It doubles after each timeout, because on a slow line the chunk may still be on its
   * way, and every copy delays the next one. It halves with each response.
   */
  #patienceMs: number;
  /** The message with this chunk. `undefined` until the chunk is read. */
  #message: SnapshotChunk | undefined;
  #timer: Timer | undefined;
  #ended = false;

  /** `onEnd` is called once, when the follower has everything or the sender has given up. */
  constructor(transfer: Transfer, context: NodeContext, onEnd: (delivered: boolean) => void) {
    this.#transfer = transfer;
    this.#context = context;
    this.#onEnd = onEnd;
    this.#patienceMs = context.raft.electionTimeoutMs;
    this.#load(0);
  }

  /** Log index of the snapshot. */
  get index(): LogIndex {
    return this.#transfer.source.snapshot.lastIncluded.index;
  }

  /** Id of the snapshot. */
  get id(): string {
    return this.#transfer.source.snapshot.id;
  }

  /** Size in bytes of the snapshot up to the last chunk that was sent. */
  get sentBytes(): number {
    return this.#sentBytes;
  }

  /**
   * The follower has all chunks below `next`. This can be fewer than before, if a crash has lost some, or more, if an earlier
   * sender got further. A late response only costs a detour, because the following one gives the right number.
   */
  onResponse({ snapshotId, next }: SnapshotChunkResponse): void {
    if (this.#ended || snapshotId !== this.id || next === this.#next) return;
    this.#patienceMs = Math.max(this.#context.raft.electionTimeoutMs, this.#patienceMs / 2);
    this.#load(next);
  }

  /** Stops sending. Calls after the first have no effect. */
  end(delivered: boolean): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#timer?.cancel();
    this.#transfer.source.close();
    this.#onEnd(delivered);
  }

  #load(chunk: number): void {
    this.#timer?.cancel();
    this.#next = chunk;
    this.#attempts = 0;
    this.#message = undefined;
    this.#context.track(this.#read(chunk));
  }

  async #read(chunk: number): Promise<void> {
    const { peer, term, source } = this.#transfer;
    let found: Awaited<ReturnType<ChunkSource["read"]>>;
    try {
      found = await source.read(chunk);
    } catch (error) {
      if (this.#ended) return;
      throw error;
    }
    // Two responses can ask for the same chunk.
    if (this.#ended || this.#next !== chunk || this.#message !== undefined) return;
    // Either the follower has all chunks, or this snapshot is not available any more. The core then offers the current one.
    if (found === "end" || found === undefined) return this.end(found === "end");
    const header = { type: "SnapshotChunk", from: this.#context.raft.id, to: peer, term } as const;
    this.#message = { ...header, snapshot: source.snapshot, chunk, ...found };
    this.#sentBytes = (chunk + 1) * MAX_CHUNK_BYTES;
    this.#send(this.#message);
  }

  #send(message: SnapshotChunk): void {
    if (this.#attempts === MAX_ATTEMPTS) return this.end(false);
    this.#attempts += 1;
    const { transport, clock, raft } = this.#context;
    transport.send(message);
    this.#timer = clock.setTimer(this.#patienceMs, () => {
      this.#patienceMs = Math.min(MAX_PATIENCE * raft.electionTimeoutMs, 2 * this.#patienceMs);
      this.#send(message);
    });
  }
}
