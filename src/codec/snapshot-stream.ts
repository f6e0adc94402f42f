/**
 * Writes snapshots as a stream of blocks, each with its length and its CRC-32 in front. Storage and network may split the stream at
 * any byte, so the reader accepts chunks of any size.
 */

import { crc32 } from "node:zlib";
import { isRaftError, RaftError } from "../errors.ts";
import { decode } from "./msgpack.ts";

/** Maximum size of a written chunk. */
const CHUNK_BYTES = 64 * 1024;

const CHECKSUM_AT = 4;
const PREFIX_BYTES = 8;

/** Joins blocks to chunks of at most 64 KiB. Takes the next block only when its chunk is requested. */
export async function* chunksOf(
  blocks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  let pieces: Uint8Array[] = [];
  let used = 0;
  for await (const block of blocks) {
    const prefix = Buffer.allocUnsafe(PREFIX_BYTES);
    prefix.writeUInt32BE(block.length);
    prefix.writeUInt32BE(crc32(block), CHECKSUM_AT);
    for (const piece of [prefix, block]) {
      for (let offset = 0; offset < piece.length;) {
        const taken = Math.min(piece.length - offset, CHUNK_BYTES - used);
        pieces.push(piece.subarray(offset, offset + taken));
        offset += taken;
        used += taken;
        if (used < CHUNK_BYTES) continue;
        // A copy, because the receiver of a chunk owns its bytes.
        yield Buffer.concat(pieces);
        pieces = [];
        used = 0;
      }
    }
  }
  if (used > 0) yield Buffer.concat(pieces);
}

/** Reads the blocks of a snapshot. Throws `RAFT_CORRUPT` if the stream ends within a block. */
export class BlockReader {
  readonly #chunks: AsyncIterator<Uint8Array>;
  #buffered: Buffer = Buffer.alloc(0);

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** Returns the next block. Throws `RAFT_CORRUPT` if there is none, or if it was altered. */
  async read(): Promise<Uint8Array> {
    await this.#fill(PREFIX_BYTES);
    const length = this.#buffered.readUInt32BE();
    await this.#fill(PREFIX_BYTES + length);
    const block = this.#buffered.subarray(PREFIX_BYTES, PREFIX_BYTES + length);
    if (crc32(block) !== this.#buffered.readUInt32BE(CHECKSUM_AT))
      throw corrupt("a block with a wrong checksum");
    this.#buffered = this.#buffered.subarray(PREFIX_BYTES + length);
    return block;
  }

  /** Throws `RAFT_CORRUPT` if bytes are left. */
  async end(): Promise<void> {
    if (this.#buffered.length > 0 || (await this.#next()) !== undefined) {
      throw corrupt("bytes after the last block");
    }
  }

  /** Returns all bytes after the last block that was read. */
  async *rest(): AsyncGenerator<Uint8Array> {
    if (this.#buffered.length > 0) yield this.#buffered;
    for (let chunk = await this.#next(); chunk !== undefined; chunk = await this.#next()) {
      yield chunk;
    }
  }

  async #fill(bytes: number): Promise<void> {
    if (this.#buffered.length >= bytes) return;
    const pieces: Uint8Array[] = [this.#buffered];
    for (let total = this.#buffered.length; total < bytes;) {
      const chunk = await this.#next();
      if (chunk === undefined) throw corrupt("an incomplete block");
      pieces.push(chunk);
      total += chunk.length;
    }
    this.#buffered = Buffer.concat(pieces);
  }

  async #next(): Promise<Uint8Array | undefined> {
    const { done, value } = await this.#chunks.next();
    return done === true ? undefined : value;
  }
}

/**
 * Reads the first block of a snapshot: an array of its format, its version and any other fields, which are returned. Throws
 * `RAFT_FORMAT_VERSION` if the format or version is another one.
 */
export async function readHeader(
  reader: BlockReader,
  format: string,
  version: number,
): Promise<readonly unknown[]> {
  const header = decode(await reader.read());
  const fields: readonly unknown[] = Array.isArray(header) ? header : [];
  if (fields[0] === format && fields[1] === version) return fields.slice(2);
  const found = fields[0] === format ? `version ${String(fields[1])}` : "another format";
  throw new RaftError(
    "RAFT_FORMAT_VERSION",
    `the snapshot has ${found}; expected version ${version} of ${format}`,
  );
}

/** Converts `RAFT_BAD_FRAME` to `RAFT_CORRUPT`: bytes of a snapshot that cannot be decoded are damaged. */
export async function readingSnapshot<Value>(reading: Promise<Value>): Promise<Value> {
  try {
    return await reading;
  } catch (cause) {
    if (!isRaftError(cause, "RAFT_BAD_FRAME")) throw cause;
    throw new RaftError("RAFT_CORRUPT", `the snapshot is damaged: ${cause.message}`, { cause });
  }
}

function corrupt(what: string): RaftError {
  return new RaftError("RAFT_CORRUPT", `the snapshot is damaged: it has ${what}`);
}
