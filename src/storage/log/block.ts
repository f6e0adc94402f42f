/**
 * Blocks: bytes with a checksum. The headers of segments, the slots of the guard and the chunks of snapshots are blocks.
 *
 * ```
 * 0       4        8
 * | crc32 | length | body |
 * ```
 */

import { crc32 } from "node:zlib";
import { readUint32, writeUint32 } from "../../codec/bytes.ts";

export const BLOCK_HEADER_BYTES = 8;

/** The checksum also covers `place`, so that an intact block in the wrong place is not accepted. */
export function encodeBlock(body: Uint8Array, place = ""): Uint8Array {
  const bytes = Buffer.allocUnsafe(BLOCK_HEADER_BYTES + body.length);
  writeUint32(bytes, 4, body.length);
  bytes.set(body, BLOCK_HEADER_BYTES);
  writeUint32(bytes, 0, crc32(bytes.subarray(4), crc32(place)));
  return bytes;
}

/** Returns the body of the block at the start of `bytes`, or `undefined` if there is no intact one. */
export function bodyIn(bytes: Uint8Array, place = ""): Uint8Array | undefined {
  const end = BLOCK_HEADER_BYTES + readUint32(bytes, 4);
  const isIntact =
    end <= bytes.length && readUint32(bytes, 0) === crc32(bytes.subarray(4, end), crc32(place));
  return isIntact ? bytes.subarray(BLOCK_HEADER_BYTES, end) : undefined;
}
