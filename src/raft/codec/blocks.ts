/**
 * Blocks: bytes with a checksum. The headers of segments, the slots of the guard and the stored chunks of snapshots are single blocks.
 * The snapshots of tables and the files of backups are streams of blocks.
 *
 * ```
 * 0       4        8
 * | crc32 | length | body |
 * ```
 *
 * The checksum also covers the place of the block, so that an intact block in the wrong place is not accepted. In a stream, the place
 * is the checksum of the block before. So a missing, repeated or moved block is noticed, too.
 */

import { crc32 } from "node:zlib";
import { isRaftError, RaftError } from "../errors.ts";
import { readUint32, writeUint32 } from "./bytes.ts";

export const BLOCK_HEADER_BYTES = 8;
const LENGTH_AT = 4;

export function encodeBlock(body: Uint8Array, place = ""): Uint8Array {
  const bytes = Buffer.allocUnsafe(BLOCK_HEADER_BYTES + body.length);
  writeUint32(bytes, LENGTH_AT, body.length);
  bytes.set(body, BLOCK_HEADER_BYTES);
  writeUint32(bytes, 0, crc32(bytes.subarray(LENGTH_AT), crc32(place)));
  return bytes;
}

/** Returns the body of the block at the start of `bytes`, or `undefined` if there is no intact one. */
export function bodyIn(bytes: Uint8Array, place = ""): Uint8Array | undefined {
  const end = BLOCK_HEADER_BYTES + readUint32(bytes, LENGTH_AT);
  const isIntact =
    end <= bytes.length &&
    readUint32(bytes, 0) === crc32(bytes.subarray(LENGTH_AT, end), crc32(place));
  return isIntact ? bytes.subarray(BLOCK_HEADER_BYTES, end) : undefined;
}

/** Yields a stream with one block for each body. Takes the next body only when its block is requested. */
export async function* encodeBlocks(
  bodies: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  let place = "";
  for await (const body of bodies) {
    const block = encodeBlock(body, place);
    place = placeAfter(block);
    yield block;
  }
}

/** Reads a stream of blocks. Storage and network may split it at any byte, so the chunks can have any size. */
export class BlockReader {
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #name: string;
  readonly #maxBytes: number;
  #buffered: Uint8Array = new Uint8Array();
  /** The position of the next block in the stream, in bytes. */
  #position = 0;
  #place = "";

  /** `name` is the name of the stream in error messages. A body larger than `maxBytes` counts as damage, and is not read into memory. */
  constructor(chunks: AsyncIterable<Uint8Array>, name: string, maxBytes = Infinity) {
    this.#chunks = chunks[Symbol.asyncIterator]();
    this.#name = name;
    this.#maxBytes = maxBytes;
  }

  /** Returns the body of the next block. Throws `RAFT_CORRUPT` if there is none, or if it was altered. */
  async read(): Promise<Uint8Array> {
    await this.#fill(BLOCK_HEADER_BYTES);
    const length = readUint32(this.#buffered, LENGTH_AT);
    if (length > this.#maxBytes) throw this.#damaged("wrong length");
    await this.#fill(BLOCK_HEADER_BYTES + length);
    const body = bodyIn(this.#buffered, this.#place);
    if (body === undefined) throw this.#damaged("wrong checksum of the block");
    this.#place = placeAfter(this.#buffered);
    this.#buffered = this.#buffered.subarray(BLOCK_HEADER_BYTES + length);
    this.#position += BLOCK_HEADER_BYTES + length;
    return body;
  }

  /** Throws `RAFT_CORRUPT` if bytes are left. */
  async end(): Promise<void> {
    if (this.#buffered.length > 0 || (await this.#next()) !== undefined)
      throw this.#damaged("it continues after its end");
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
    const pieces = [this.#buffered];
    for (let total = this.#buffered.length; total < bytes;) {
      const chunk = await this.#next();
      if (chunk === undefined) throw this.#damaged("it has no complete block");
      pieces.push(chunk);
      total += chunk.length;
    }
    this.#buffered = Buffer.concat(pieces);
  }

  async #next(): Promise<Uint8Array | undefined> {
    const { done, value } = await this.#chunks.next();
    return done === true ? undefined : value;
  }

  #damaged(problem: string): RaftError {
    const text = `${this.#name} is incomplete or damaged: ${problem} at byte ${this.#position}`;
    return new RaftError("RAFT_CORRUPT", text);
  }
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

function placeAfter(block: Uint8Array): string {
  return String(readUint32(block, 0));
}
