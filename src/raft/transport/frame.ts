/**
 * Frames divide a byte stream into messages and detect damage.
 *
 * ```
 * 0        4       8
 * | length | crc32 | body ...      big-endian integers; length and checksum are those of the body
 * ```
 *
 * A body is never empty, so a run of zero bytes is not a valid frame.
 */

import { crc32 } from "node:zlib";
import { RaftError } from "../errors.ts";

export const FRAME_HEADER_BYTES = 8;

/**
 * Maximum size of a body that is copied into one buffer with its header. For larger bodies, a second buffer per write is
 * cheaper than the copy.
 */
const INLINE_BYTES = 4096;

/** The frame lengths that the parser sees if a load balancer sends a PROXY protocol header (version 1 or 2). */
const PROXY_HEADERS = ["PROX", "\r\n\r\n"].map((text) => Buffer.from(text).readUInt32BE());

const NOTHING = Buffer.alloc(0);

/** A frame that is ready to be written, as a list of buffers. */
export interface Frame {
  readonly parts: readonly Uint8Array[];
  readonly bytes: number;
}

/**
 * Returns the frame whose body consists of `parts`. The last part of a large frame is not copied, so it must not be changed
 * before the frame has been written.
 */
export function frameOf(parts: readonly Uint8Array[]): Frame {
  let length = 0;
  let checksum = 0;
  for (const part of parts) {
    length += part.length;
    checksum = crc32(part, checksum);
  }

  const tail = length > INLINE_BYTES ? parts.at(-1) : undefined;
  const inlined = tail === undefined ? parts : parts.slice(0, -1);
  const head = Buffer.allocUnsafe(FRAME_HEADER_BYTES + length - (tail?.length ?? 0));
  head.writeUInt32BE(length, 0);
  head.writeUInt32BE(checksum, 4);
  let offset = FRAME_HEADER_BYTES;
  for (const part of inlined) {
    head.set(part, offset);
    offset += part.length;
  }
  return {
    parts: tail === undefined ? [head] : [head, tail],
    bytes: FRAME_HEADER_BYTES + length,
  };
}

/**
 * Finds the frames in a stream that arrives in chunks of any size. A frame that is complete within one chunk is returned as
 * a view of it; other frames are copied once. Holds at most the current chunk and one frame of the maximum length.
 */
export class FrameParser {
  /** Maximum length of the next frames. */
  maxBodyBytes: number;
  #chunk: Buffer = NOTHING;
  #offset = 0;
  /** Header of a frame that is split across chunks, as far as it has been received. */
  readonly #header: Buffer = Buffer.alloc(FRAME_HEADER_BYTES);
  #headerBytes = 0;
  /** Body of a frame that is split across chunks. It is allocated once the frame's header is complete. */
  #body: Buffer | undefined;
  #bodyBytes = 0;

  constructor(maxBodyBytes: number) {
    this.maxBodyBytes = maxBodyBytes;
  }

  /** Whether the data ends in the middle of a frame. */
  get isMidFrame(): boolean {
    return this.#headerBytes > 0 || this.#offset < this.#chunk.length;
  }

  /** Adds received data, which must not be changed anymore. Then call `next` until it returns `undefined`. */
  push(chunk: Buffer): void {
    const rest = this.#chunk.subarray(this.#offset);
    this.#chunk = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    this.#offset = 0;
  }

  /**
   * Returns the body of the next complete frame, or `undefined`. Throws `RAFT_BAD_FRAME` if the frame is invalid. The rest
   * of the stream cannot be used then, because nothing marks where the next frame starts.
   */
  next(): Buffer | undefined {
    const body = this.#headerBytes === 0 ? (this.#nextInPlace() ?? this.#gather()) : this.#gather();
    if (this.#offset === this.#chunk.length) {
      this.#chunk = NOTHING;
      this.#offset = 0;
    }
    return body;
  }

  #nextInPlace(): Buffer | undefined {
    const start = this.#offset + FRAME_HEADER_BYTES;
    if (start > this.#chunk.length) return undefined;
    const end = start + this.#bodyLength(this.#chunk, this.#offset);
    if (end > this.#chunk.length) return undefined;
    const body = this.#chunk.subarray(start, end);
    verify(body, this.#chunk.readUInt32BE(this.#offset + 4));
    this.#offset = end;
    return body;
  }

  #gather(): Buffer | undefined {
    this.#headerBytes += this.#copyTo(this.#header, this.#headerBytes);
    if (this.#headerBytes < FRAME_HEADER_BYTES) return undefined;

    this.#body ??= Buffer.allocUnsafeSlow(this.#bodyLength(this.#header, 0));
    this.#bodyBytes += this.#copyTo(this.#body, this.#bodyBytes);
    if (this.#bodyBytes < this.#body.length) return undefined;

    const body = this.#body;
    verify(body, this.#header.readUInt32BE(4));
    this.#headerBytes = 0;
    this.#body = undefined;
    this.#bodyBytes = 0;
    return body;
  }

  /** Copies bytes from the chunk to `target`, beginning at `start`. Returns their number. */
  #copyTo(target: Buffer, start: number): number {
    const copied = this.#chunk.copy(target, start, this.#offset);
    this.#offset += copied;
    return copied;
  }

  #bodyLength(header: Buffer, offset: number): number {
    const length = header.readUInt32BE(offset);
    if (length === 0 || length > this.maxBodyBytes) {
      const text = isTlsRecord(header, offset)
        ? "the other side uses TLS, but this side does not: give certificates to both, or to neither"
        : PROXY_HEADERS.includes(length)
          ? "a balancer uses the PROXY protocol, which members do not support: turn it off"
          : `a frame must have 1 to ${this.maxBodyBytes} bytes, got ${length}`;
      throw new RaftError("RAFT_BAD_FRAME", text);
    }
    return length;
  }
}

/** Whether the bytes start like a TLS record: an alert (21) or a handshake (22), then the major version 3. */
function isTlsRecord(header: Buffer, offset: number): boolean {
  const type = header[offset];
  return (type === 21 || type === 22) && header[offset + 1] === 3;
}

function verify(body: Buffer, checksum: number): void {
  if (crc32(body) !== checksum) {
    throw new RaftError(
      "RAFT_BAD_FRAME",
      `a frame of ${body.length} bytes does not match its checksum`,
    );
  }
}
