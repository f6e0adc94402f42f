/** The chunks of a snapshot that is being sent: those in the storage, or those of a state that was captured for this purpose. */

import type { SnapshotMeta } from "../../core/types.ts";
import type { Storage } from "../../interfaces/storage.ts";
import { applyError } from "../failures.ts";

export interface SourceChunk {
  readonly data: Uint8Array;
  /** Whether this is the last chunk. */
  readonly done: boolean;
}

export interface ChunkSource {
  readonly snapshot: SnapshotMeta;
  /** Returns `"end"` after the last chunk, and `undefined` if the chunk is not available any more. */
  read(chunk: number): Promise<SourceChunk | "end" | undefined>;
  close(): void;
}

/** The chunks in the storage. They can be read in any order, until the snapshot is dropped. */
export function storedChunks(
  storage: Pick<Storage, "readChunk">,
  snapshot: SnapshotMeta,
): ChunkSource {
  const { id } = snapshot;
  return {
    snapshot,
    async read(chunk) {
      const data = await storage.readChunk(id, chunk);
      const following = await storage.readChunk(id, chunk + 1);
      if (data !== undefined) return { data, done: following === undefined };
      const isComplete = chunk > 0 && (await storage.readChunk(id, chunk - 1)) !== undefined;
      return isComplete ? "end" : undefined;
    },
    close: () => undefined,
  };
}

/** The chunks of a captured state. Each is read from the state machine when it is needed, and only the last ones are kept. */
export class CapturedChunks implements ChunkSource {
  readonly snapshot: SnapshotMeta;
  readonly #chunks: AsyncIterator<Uint8Array>;
  /** The last chunks that were requested, and the one after them. */
  readonly #known = new Map<number, Promise<IteratorResult<Uint8Array>>>();

  constructor(snapshot: SnapshotMeta, chunks: AsyncIterator<Uint8Array>) {
    this.snapshot = snapshot;
    this.#chunks = chunks;
  }

  async read(chunk: number): Promise<SourceChunk | "end" | undefined> {
    const [step, following] = [this.#step(chunk), this.#step(chunk + 1)];
    this.#known.delete(chunk - 2);
    try {
      const current = await step;
      if (current === undefined) return undefined;
      if (current.done === true) return "end";
      return { data: current.value, done: (await following)?.done === true };
    } catch (cause) {
      throw applyError("the state machine cannot take a snapshot", cause);
    }
  }

  close(): void {
    void this.#chunks.return?.().catch(() => undefined);
  }

  #step(chunk: number): Promise<IteratorResult<Uint8Array>> | undefined {
    const isNext = chunk === 0 ? this.#known.size === 0 : this.#known.has(chunk - 1);
    if (!this.#known.has(chunk) && isNext) {
      const step = this.#chunks.next();
      // The error is thrown by `read`, if the chunk is needed.
      step.catch(() => undefined);
      this.#known.set(chunk, step);
    }
    return this.#known.get(chunk);
  }
}
