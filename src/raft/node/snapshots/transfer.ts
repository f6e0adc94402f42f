/**
 * Both ends of the transfer of a snapshot, chunk by chunk (figure 13). The next chunk is sent when the last one is on the receiver's
 * disk, so a snapshot never fills the queue that heartbeats share.
 */

import type { LogIndex, NodeId, SnapshotMeta, Term } from "../../core/types.ts";
import type { Timer } from "../../interfaces/clock.ts";
import { MAX_CHUNK_BYTES } from "../../interfaces/storage.ts";
import type {
  SnapshotChunk,
  SnapshotChunkResponse,
  Transport,
} from "../../interfaces/transport.ts";
import type { NodeContext } from "../context.ts";
import { snapshotChunks } from "./chunks.ts";
import type { InstallSnapshot } from "../../core/message.ts";

/** Maximum number of times that a chunk is sent. */
const MAX_ATTEMPTS = 5;

/** Maximum time to wait for a response, as a multiple of the election timeout, which is the minimum. */
const MAX_PATIENCE = 8;

interface Addressed {
  readonly peer: NodeId;
  readonly term: Term;
  readonly snapshot: SnapshotMeta;
}

/**
 * Sends the current state to another member. A chunk without a response is sent again. Earlier chunks are not kept: a transfer that has
 * failed is replaced by one with a newer state.
 */
export class SnapshotSender {
  readonly #addressed: Addressed;
  readonly #context: NodeContext;
  readonly #onEnd: (delivered: boolean) => void;
  readonly #chunks: AsyncGenerator<Uint8Array, void>;
  /** The chunk after the one that is being sent. It is read in advance, because each message says whether it is the last one. */
  #following: IteratorResult<Uint8Array, void> | undefined;
  #attempts = 0;
  #sentBytes = 0;
  /**
   * Time to wait for the next response. It doubles after each timeout, because on a slow line the chunk may still be on its
   * way, and every copy delays the next one. It halves with each response.
   */
  #patienceMs: number;
  /** The message that waits for a response. `undefined` while a chunk is read. */
  #message: SnapshotChunk | undefined;
  #timer: Timer | undefined;
  #ended = false;

  /**
   * Captures the state, so the state machine must be idle. `onEnd` is called once, when the member has everything or the sender has
   * given up.
   */
  constructor(addressed: Addressed, context: NodeContext, onEnd: (delivered: boolean) => void) {
    this.#addressed = addressed;
    this.#context = context;
    this.#onEnd = onEnd;
    this.#patienceMs = context.raft.electionTimeoutMs;
    this.#chunks = snapshotChunks(context.stateMachine, this.index, () => !this.#ended);
    context.track(this.#readAndSend(0));
  }

  /** Log index of the snapshot. */
  get index(): LogIndex {
    return this.#addressed.snapshot.lastIncluded.index;
  }

  /** Size in bytes of the snapshot up to the last chunk that was sent. */
  get sentBytes(): number {
    return this.#sentBytes;
  }

  onResponse({ snapshotId, next }: SnapshotChunkResponse): void {
    if (this.#ended || snapshotId !== this.#addressed.snapshot.id) return;
    if (next === 0) return this.end(false);
    const message = this.#message;
    // Any other response is late, or a copy.
    if (message?.chunk !== next - 1) return;
    if (message.done) return this.end(true);
    this.#timer?.cancel();
    this.#patienceMs = Math.max(this.#context.raft.electionTimeoutMs, this.#patienceMs / 2);
    this.#attempts = 0;
    this.#message = undefined;
    this.#context.track(this.#readAndSend(next));
  }

  /** Stops sending. Calls after the first have no effect. */
  end(delivered: boolean): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#timer?.cancel();
    // Does not reject, because errors of the state machine are ignored from now on.
    void this.#chunks.return();
    this.#onEnd(delivered);
  }

  async #readAndSend(chunk: number): Promise<void> {
    const current = this.#following ?? (await this.#chunks.next());
    this.#following = await this.#chunks.next();
    if (this.#ended || current.done === true) return;
    const { peer, term, snapshot } = this.#addressed;
    const header = { type: "SnapshotChunk", from: this.#context.raft.id, to: peer, term } as const;
    const done = this.#following.done === true;
    this.#message = { ...header, snapshot, chunk, data: current.value, done };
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

/** The services that a receiver uses. */
type Context = Pick<NodeContext, "storage" | "track"> & {
  readonly transport: Pick<Transport, "send">;
};

export interface ReceiverOptions {
  /** The first chunk of a snapshot has arrived. */
  readonly onBegin?: (message: SnapshotChunk) => void;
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

/**
 * Receives a leader's snapshot (figure 13). Chunks are written in order, and each response says which one is needed next.
 * After the last chunk the core gets an InstallSnapshot.
 */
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
      this.#options.onBegin?.(message);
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
