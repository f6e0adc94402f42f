/**
 * Captures the state of a state machine: for the storage, for another member, or for a backup. The machine must be idle when the first
 * chunk is requested, because it captures its state then. Later commands are applied while the other chunks are read.
 */

import type { LogIndex } from "../../core/types.ts";
import type { StateMachine } from "../../interfaces/state-machine.ts";
import { MAX_CHUNK_BYTES } from "../../interfaces/storage.ts";
import { applyError } from "../failures.ts";

/** Initial size of the buffer for a chunk. It grows if necessary, because many snapshots are small. */
const FIRST_CHUNK_BYTES = 4096;

/**
 * Yields the state at `index` in chunks. Ends early when `isWanted` returns false, so the caller must check that before it uses a chunk. An
 * error of the state machine becomes `RAFT_APPLY_FAILED`, or is ignored if the snapshot is no longer wanted.
 */
export function snapshotChunks(
  machine: Pick<StateMachine, "snapshot">,
  index: LogIndex,
  isWanted: () => boolean,
  maxBytes?: number,
): AsyncGenerator<Uint8Array, void> {
  async function* whileWanted(): AsyncGenerator<Uint8Array> {
    try {
      for await (const bytes of bytesOf(machine)) {
        if (!isWanted()) return;
        yield bytes;
      }
    } catch (cause) {
      if (isWanted())
        throw applyError(`the state machine cannot take a snapshot at ${index}`, cause);
    }
  }
  return inChunks(whileWanted(), maxBytes);
}

/** Yields the output of `machine.snapshot()`. Throws a `TypeError` for a value that is not a `Uint8Array`. */
export async function* bytesOf(
  machine: Pick<StateMachine, "snapshot">,
): AsyncGenerator<Uint8Array> {
  for await (const bytes of machine.snapshot()) {
    // Other values may have no length. They would be ignored, and the log would be compacted although the snapshot is
    // incomplete.
    if (!(bytes instanceof Uint8Array)) {
      const kind = Object.prototype.toString.call(bytes).slice("[object ".length, -1);
      throw new TypeError(`snapshot() must yield Uint8Array, got ${kind}: encode it first`);
    }
    yield bytes;
  }
}

/**
 * Combines or splits the bytes of `source` into chunks of `maxBytes`. Yields at least one chunk, which is empty if there are no
 * bytes. Starts reading `source` as soon as the first chunk is requested.
 */
export async function* inChunks(
  source: AsyncIterable<Uint8Array>,
  maxBytes: number = MAX_CHUNK_BYTES,
): AsyncGenerator<Uint8Array, void> {
  let chunk = Buffer.allocUnsafeSlow(FIRST_CHUNK_BYTES);
  let size = 0;
  let hasYielded = false;
  for await (const bytes of source) {
    for (let offset = 0; offset < bytes.length;) {
      // Copies the bytes before it requests the next ones, because the state machine may reuse its buffer.
      const part = bytes.subarray(offset, offset + maxBytes - size);
      if (size + part.length > chunk.length) chunk = enlarged(chunk, size + part.length);
      chunk.set(part, size);
      size += part.length;
      offset += part.length;
      if (size < maxBytes) continue;
      yield chunk.subarray(0, size);
      hasYielded = true;
      chunk = Buffer.allocUnsafeSlow(maxBytes);
      size = 0;
    }
  }
  if (size > 0 || !hasYielded) yield Buffer.from(chunk.subarray(0, size));
}

/** Copies the chunk to a buffer with room for twice the needed bytes, but at most for the maximum chunk size. */
function enlarged(chunk: Uint8Array, needed: number): Buffer<ArrayBuffer> {
  const larger = Buffer.allocUnsafeSlow(Math.min(2 * needed, MAX_CHUNK_BYTES));
  larger.set(chunk);
  return larger;
}
