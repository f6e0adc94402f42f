/**
 * Checks every byte of a table file of LevelDB (see its `doc/table_format.md`). classic-level cannot make LevelDB verify its checksums. An
 * iterator would not read the filters, and a `get` for each key would take longer than the whole transfer.
 *
 * A compaction gives damaged data a new checksum. So the records and their order are checked, too.
 */

import { createReadStream } from "node:fs";
import { open, stat } from "node:fs/promises";
import { basename, join } from "node:path";
import { buffer as readAll } from "node:stream/consumers";
import { RaftError } from "../../raft/errors.ts";
import type { Pace } from "../../raft/interfaces/state-files.ts";

/** The bytes are valid only during the call. */
export type RecordCheck = (key: Uint8Array, value: Uint8Array) => boolean;

export const FOOTER_BYTES = 48;
export const MAGIC = 0xdb4775248b80fb57n;
/** A block is followed by the type of its compression and its checksum. */
export const TRAILER_BYTES = 5;
/** A key is followed by its type, which is 0 for a deletion, and its sequence number. */
export const TAG_BYTES = 8;
/** A manifest has pages of this size. Its records begin with a checksum, a length and a type (see `doc/log_format.md`). */
export const PAGE_BYTES = 32 * 1024;
export const RECORD_HEADER_BYTES = 7;
const READ_BYTES = 256 * 1024;

export interface Place {
  readonly start: number;
  readonly size: number;
}

export class DamagedFile extends RaftError {
  readonly file: string;

  constructor(path: string, cause: unknown) {
    super("RAFT_CORRUPT", `the file ${path} is damaged`, { cause });
    this.file = basename(path);
  }
}

/** Rejects with `DamagedFile`, or with an error of the disk. */
export async function checkTableFile(
  path: string,
  isIntact: RecordCheck,
  pace?: Pace,
): Promise<void> {
  await using file = await open(path);
  try {
    const { size: fileBytes } = await file.stat();
    let [window, from, to]: [Buffer, number, number] = [Buffer.allocUnsafeSlow(READ_BYTES), 0, 0];
    const read = async (start: number, size: number): Promise<Buffer> => {
      expect(start >= 0 && start + size <= fileBytes);
      if (start < from || start + size > to) {
        window = withRoom(window, size);
        [from, to] = [start, start + (await file.read(window, 0, window.length, start)).bytesRead];
        await pace?.(to - from);
      }
      return window.subarray(start - from, start - from + size);
    };
    const blockAt = ({ start, size }: Place) => read(start, size + TRAILER_BYTES);
    const footer = new Cursor(await read(fileBytes - FOOTER_BYTES, FOOTER_BYTES));
    expect(footer.bytes.readBigUInt64LE(FOOTER_BYTES - 8) === MAGIC);
    const [ofFilters, ofData] = [footer.place(), footer.place()];
    const blocks = new Blocks();
    for (const place of blocks.placesIn(await blockAt(ofFilters)))
      blocks.open(await blockAt(place));
    for (const place of blocks.placesIn(await blockAt(ofData)))
      blocks.check(await blockAt(place), isIntact);
  } catch (error) {
    throw error instanceof RangeError ? new DamagedFile(path, error) : error;
  }
}

/**
 * Checks all table files of a closed database if its last two processes have ended within a compaction. LevelDB aborts the process if it
 * meets keys in the wrong order, and would do so after each start. Rejects like `checkTableFile`.
 */
export async function checkAfterAborts(folder: string, names: readonly string[]): Promise<void> {
  for (const name of ["LOG", "LOG.old"]) {
    const text = names.includes(name) ? await endOf(join(folder, name), READ_BYTES) : "";
    if (text.lastIndexOf("Compacting ") <= text.lastIndexOf("compacted to")) return;
  }
  for (const path of names.flatMap((name) => (name.endsWith(".ldb") ? join(folder, name) : []))) {
    // The result of the interrupted compaction has no footer.
    const end = await endOf(path, 8);
    if (end.length === 8 && end.readBigUInt64LE() === MAGIC) await checkTableFile(path, () => true);
  }
}

/** Rejects like `checkTableFile`. A log has the same format. LevelDB would take a damaged length for the end of the manifest, and delete the tables that follow. */
export async function checkManifest(path: string): Promise<void> {
  const pages: AsyncIterable<Buffer> = createReadStream(path);
  let rest = Buffer.alloc(0);
  try {
    for await (const bytes of pages)
      for (
        rest = Buffer.concat([rest, bytes]);
        rest.length >= PAGE_BYTES;
        rest = rest.subarray(PAGE_BYTES)
      )
        checkPage(rest.subarray(0, PAGE_BYTES));
    checkPage(rest);
  } catch (error) {
    throw error instanceof RangeError ? new DamagedFile(path, error) : error;
  }
}

async function endOf(path: string, bytes: number): Promise<Buffer> {
  return readAll(createReadStream(path, { start: Math.max(0, (await stat(path)).size - bytes) }));
}

function checkPage(page: Buffer): void {
  for (let at = 0; at < page.length && at + RECORD_HEADER_BYTES <= PAGE_BYTES;) {
    const end = at + RECORD_HEADER_BYTES + page.readUInt16LE(at + 4);
    const covered = page.subarray(at + RECORD_HEADER_BYTES - 1, end);
    expect(end <= page.length && page.readUInt32LE(at) === checksumOf(covered, covered.length));
    at = end;
  }
}

/** Decodes the blocks of one file. It reuses its buffers, because new ones would cause many full garbage collections. */
export class Blocks {
  #plain: Buffer = Buffer.alloc(0);
  #key: Buffer = Buffer.alloc(0);
  /** The key of the last record, without its tag. */
  #last: Buffer = Buffer.alloc(0);
  #lastBytes = 0;

  /** Verifies the checksum of a block, and returns its content. */
  open(block: Buffer): Buffer {
    const size = block.length - TRAILER_BYTES;
    expect(block.readUInt32LE(size + 1) === checksumOf(block, size + 1));
    return block[size] === 0 ? block.subarray(0, size) : this.#inflate(block, size);
  }

  placesIn(index: Buffer): readonly Place[] {
    const places: Place[] = [];
    this.#forEach(index, (_, value) => places.push(new Cursor(value).place()));
    return places;
  }

  check(block: Buffer, isIntact: RecordCheck): void {
    this.#forEach(block, (keyBytes, value) => {
      const key = this.#key.subarray(0, keyBytes - TAG_BYTES);
      const type = this.#key[key.length];
      expect(Buffer.compare(this.#last.subarray(0, this.#lastBytes), key) <= 0);
      expect(type === 0 ? value.length === 0 : type === 1 && isIntact(key, value));
      (this.#last = withRoom(this.#last, key.length)).set(key);
      this.#lastBytes = key.length;
    });
  }

  /** Like `#forEach`, with the key and its tag. The bytes are valid only during the call. */
  entriesIn(block: Buffer, visit: (key: Buffer, value: Buffer) => void): void {
    this.#forEach(block, (keyBytes, value) => visit(this.#key.subarray(0, keyBytes), value));
  }

  /** Calls `visit` for each entry of a block, with its key in `#key`. A key shares its first bytes with the one before. */
  #forEach(block: Buffer, visit: (keyBytes: number, value: Buffer) => void): void {
    const bytes = this.open(block);
    const end = bytes.length - 4 * (1 + bytes.readUInt32LE(bytes.length - 4));
    for (const cursor = new Cursor(bytes); cursor.at < end;) {
      const shared = cursor.number();
      const keyBytes = shared + cursor.number();
      const valueBytes = cursor.number();
      expect(shared <= this.#key.length && cursor.at + keyBytes - shared + valueBytes <= end);
      const key = (this.#key = withRoom(this.#key, keyBytes));
      for (let at = shared; at < keyBytes; at += 1) key[at] = bytes[cursor.at++] as number;
      visit(keyBytes, bytes.subarray(cursor.at, (cursor.at += valueBytes)));
    }
  }

  /** Decompresses the first `end` bytes (see `format_description.txt` of Snappy). Each element is a literal, or repeats earlier output. */
  #inflate(bytes: Buffer, end: number): Buffer {
    const cursor = new Cursor(bytes);
    const size = cursor.number();
    expect(size <= 32 * end);
    const plain = (this.#plain = withRoom(this.#plain, size));
    for (let at = cursor.at, to = 0; at < end;) {
      const tag = bytes[at++] as number;
      const kind = tag & 3;
      let length = (tag >>> 2) + 1;
      let operand = 0;
      const operandBytes = kind === 0 ? length - 60 : 1 << (kind - 1);
      for (let n = 0; n < operandBytes; n += 1) operand |= (bytes[at++] as number) << (8 * n);
      if (kind === 0) {
        if (operandBytes > 0) length = operand + 1;
        expect(at + length <= end);
        while (length-- > 0) plain[to++] = bytes[at++] as number;
      } else {
        if (kind === 1) length = 4 + ((tag >>> 2) & 7);
        let from = to - operand - (kind === 1 ? (tag >>> 5) << 8 : 0);
        while (length-- > 0) plain[to++] = plain[from++] as number;
      }
    }
    return plain.subarray(0, size);
  }
}

/** Reads numbers with seven bits in each byte. */
export class Cursor {
  readonly bytes: Buffer;
  at = 0;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  number(): number {
    for (let number = 0, factor = 1; ; factor *= 128) {
      const byte = this.bytes[this.at++] ?? 0;
      number += (byte & 127) * factor;
      if (byte < 128) return number;
    }
  }

  /** Reads a length, and that many bytes. */
  slice(): Buffer {
    const size = this.number();
    return this.bytes.subarray(this.at, (this.at += size));
  }

  place(): Place {
    return { start: this.number(), size: this.number() };
  }
}

/** The CRC-32C of each byte, followed by 0 to 3 zero bytes. Node only has CRC-32. */
const CRCS = Int32Array.from({ length: 4 * 256 }, (_, at) => {
  let crc = at & 255;
  for (let bits = 8 + 8 * (at >>> 8); bits > 0; bits -= 1)
    crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  return crc;
});

/** Returns the CRC-32C of the first `end` bytes, masked as LevelDB stores it. */
export function checksumOf(bytes: Buffer, end: number): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, end);
  let [crc, at] = [-1, 0];
  for (; at + 4 <= end; at += 4) {
    crc ^= view.getInt32(at, true);
    crc = crcOf(crc, 3) ^ crcOf(crc >>> 8, 2) ^ crcOf(crc >>> 16, 1) ^ crcOf(crc >>> 24, 0);
  }
  for (; at < end; at += 1) crc = (crc >>> 8) ^ crcOf(crc ^ view.getUint8(at), 0);
  return (((~crc >>> 15) | (~crc << 17)) + 0xa282ead8) >>> 0;
}

function crcOf(byte: number, zeros: number): number {
  return CRCS[256 * zeros + (byte & 255)] as number;
}

function withRoom(buffer: Buffer, size: number): Buffer {
  return size <= buffer.length ? buffer : Buffer.concat([buffer], size + 4096);
}

export function expect(isRight: boolean): void {
  if (!isRight) throw new RangeError("wrong checksum or structure");
}
