/** A hash of all events of a run. Two runs with the same hash had the same events. */

import { crc32 } from "node:zlib";

export class RollingHash {
  #low = 0x9e3779b9;
  #high = 0x85ebca6b;

  /** Adds an event. Each argument may be up to 2^53. */
  mix(time: number, kind: number, node: number, digest: number): void {
    this.#word(time);
    this.#word(Math.floor(time / 2 ** 32));
    this.#word((kind << 8) ^ node);
    this.#word(digest);
  }

  /** The hash as 16 hexadecimal digits. */
  get text(): string {
    return hex(this.#high) + hex(this.#low);
  }

  #word(value: number): void {
    let mixed = Math.imul(value ^ this.#low, 0xcc9e2d51);
    mixed = (mixed << 15) | (mixed >>> 17);
    this.#low = (Math.imul(mixed, 0x1b873593) + 0xe6546b64) | 0;
    this.#high = (Math.imul(this.#high ^ mixed, 0x27d4eb2f) + this.#low) | 0;
  }
}

/** Number of bytes from which the built-in CRC-32 is faster than FNV-1a in JavaScript. */
const MIN_CRC_BYTES = 512;

/** Returns a 32-bit hash of some bytes: FNV-1a if they are few, otherwise CRC-32. */
export function digestOf(bytes: Uint8Array): number {
  if (bytes.length >= MIN_CRC_BYTES) return crc32(bytes);
  let digest = 0x811c9dc5;
  for (let at = 0; at < bytes.length; at += 1) {
    digest = Math.imul(digest ^ (bytes[at] ?? 0), 0x01000193);
  }
  return digest >>> 0;
}

function hex(word: number): string {
  return (word >>> 0).toString(16).padStart(8, "0");
}
