/**
 * Reads and writes binary data. All numbers are big-endian.
 *
 * The functions take a position, and the caller checks the bounds. `ByteWriter` and `ByteReader` track the position themselves. The code
 * works on single bytes, because creating a `DataView` for each buffer is much slower.
 */

import { RaftError } from "../errors.ts";
import { textIn } from "./text.ts";

export function writeUint16(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 8;
  bytes[at + 1] = value;
}

export function readUint16(bytes: Uint8Array, at: number): number {
  return ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0);
}

export function writeUint32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

export function readUint32(bytes: Uint8Array, at: number): number {
  const high = ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0);
  const low = ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0);
  return high * 2 ** 16 + low;
}

export function writeInteger(bytes: Uint8Array, at: number, value: number): void {
  writeUint32(bytes, at, Math.floor(value / 2 ** 32));
  writeUint32(bytes, at + 4, value >>> 0);
}

/** Reads an unsigned 64-bit integer. The caller must check the result, which can be 2^53 or more if the bytes are damaged. */
export function readInteger(bytes: Uint8Array, at: number): number {
  return readUint32(bytes, at) * 2 ** 32 + readUint32(bytes, at + 4);
}

/** Converts between a number of 64 bits and its bytes. */
const converter = new DataView(new ArrayBuffer(8));

/** Maximum length of an ASCII string that is written character by character. Up to this length, that is faster than native code. */
const MAX_COPIED_CHARACTERS = 32;

/** Writes a string as UTF-8 at position `at`, and returns the position after it. `bytes` must have room for three bytes per character. */
export function writeText(bytes: Buffer, at: number, text: string): number {
  const { length } = text;
  if (length > MAX_COPIED_CHARACTERS) return at + bytes.write(text, at);
  for (let n = 0; n < length; n += 1) {
    const code = text.charCodeAt(n);
    if (code >= 0x80) return at + bytes.write(text, at);
    bytes[at + n] = code;
  }
  return at + length;
}

/** Writes fields one after the other. */
export class ByteWriter {
  #buffer: Buffer;
  #at = 0;

  /** `capacity` is the expected size in bytes. The buffer grows if this is not enough. */
  constructor(capacity: number) {
    this.#buffer = Buffer.allocUnsafe(capacity);
  }

  /** The bytes that were written. Do not write any more after reading this property. */
  get bytes(): Uint8Array {
    const { buffer, byteOffset, length } = this.#buffer;
    // Faster than `subarray`.
    return this.#at === length ? this.#buffer : new Uint8Array(buffer, byteOffset, this.#at);
  }

  byte(value: number): void {
    const start = this.#take(1);
    this.#buffer[start] = value;
  }

  uint16(value: number): void {
    const start = this.#take(2);
    writeUint16(this.#buffer, start, value);
  }

  uint32(value: number): void {
    const start = this.#take(4);
    writeUint32(this.#buffer, start, value);
  }

  /** Writes an integer from 0 to 2^53 - 1 in 64 bits. */
  integer(value: number): void {
    const start = this.#take(8);
    writeInteger(this.#buffer, start, value);
  }

  uint64(value: bigint): void {
    converter.setBigUint64(0, value);
    this.#convert();
  }

  double(value: number): void {
    converter.setFloat64(0, value);
    this.#convert();
  }

  bytesOf(value: Uint8Array): void {
    const start = this.#take(value.length);
    this.#buffer.set(value, start);
  }

  /** Writes a text whose size in UTF-8 is `length` bytes. */
  text(value: string, length: number): void {
    const start = this.#take(length);
    if (length !== value.length || length > MAX_COPIED_CHARACTERS) {
      this.#buffer.write(value, start);
      return;
    }
    for (let at = 0; at < length; at += 1) this.#buffer[start + at] = value.charCodeAt(at);
  }

  #convert(): void {
    this.uint32(converter.getUint32(0));
    this.uint32(converter.getUint32(4));
  }

  /** Reserves `count` bytes and returns the position of the first one. Replaces the buffer if it is full. */
  #take(count: number): number {
    const start = this.#at;
    this.#at += count;
    if (this.#at > this.#buffer.length) {
      const former = this.#buffer;
      this.#buffer = Buffer.allocUnsafe(Math.max(this.#at, 2 * former.length));
      this.#buffer.set(former);
    }
    return start;
  }
}

/** Reads the fields of a `ByteWriter` in the same order. Throws `RAFT_BAD_FRAME` if the bytes end too early. */
export class ByteReader {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  get position(): number {
    return this.#at;
  }

  /** The next byte, without consuming it. `undefined` at the end. */
  get next(): number | undefined {
    return this.#bytes[this.#at];
  }

  /** Returns a later byte without consuming it, or -1 after the end. */
  peek(offset: number): number {
    return this.#bytes[this.#at + offset] ?? -1;
  }

  byte(): number {
    return this.#bytes[this.#take(1)] ?? 0;
  }

  uint16(): number {
    return readUint16(this.#bytes, this.#take(2));
  }

  uint32(): number {
    return readUint32(this.#bytes, this.#take(4));
  }

  /** Reads an unsigned 64-bit integer. Throws `RAFT_BAD_FRAME` if it is not below 2^53. */
  integer(): number {
    const value = readInteger(this.#bytes, this.#take(8));
    if (!Number.isSafeInteger(value))
      throw new RaftError("RAFT_BAD_FRAME", "an integer is not below 2^53");
    return value;
  }

  uint64(): bigint {
    this.#convert();
    return converter.getBigUint64(0);
  }

  double(): number {
    this.#convert();
    return converter.getFloat64(0);
  }

  /** Returns a view of the next `length` bytes, by default of all remaining ones. */
  bytes(length: number = this.#bytes.length - this.#at): Uint8Array {
    const start = this.#take(length);
    return this.#bytes.subarray(start, start + length);
  }

  /** Returns a view of the last `length` bytes that were read. */
  last(length: number): Uint8Array {
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  skip(length: number): void {
    this.#take(length);
  }

  text(length: number): string {
    const start = this.#take(length);
    return textIn(this.#bytes, start, start + length);
  }

  #convert(): void {
    const start = this.#take(8);
    converter.setUint32(0, readUint32(this.#bytes, start));
    converter.setUint32(4, readUint32(this.#bytes, start + 4));
  }

  /** Returns the position of the next `count` bytes and moves the reader past them. */
  #take(count: number): number {
    const start = this.#at;
    this.#at += count;
    if (this.#at > this.#bytes.length)
      throw new RaftError("RAFT_BAD_FRAME", "the data is truncated");
    return start;
  }
}
