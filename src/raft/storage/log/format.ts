/**
 * The bytes of a segment: a header in a page of its own, then records. The first bytes that are not a valid record end the list.
 *
 * ```
 * header:  a block with [version, number, cluster, member, storage id, state machine]
 * record:  | crc32 | crc32 of the rest | length | number (8) | position of the entries | changes | entries | zeros up to 8 bytes |
 * ```
 *
 * The first checksum of a record covers its other numbers, and starts with the checksum of the segment's header. So old records in a reused
 * file are not valid, and the start of a record can be recognized without reading the rest.
 *
 * Each write makes one `Change`, and a record has one or more.
 */

import { crc32 } from "node:zlib";
import { readInteger, readUint32, writeInteger, writeUint32 } from "../../codec/bytes.ts";
import { arrayFrom, decode, encode, naturalFrom, stringFrom } from "../../codec/msgpack.ts";
import { bodyIn, encodeBlock } from "../../codec/blocks.ts";
import { currentLogNames } from "../../../migrations/names.ts";
import { verifyVersion } from "../checks.ts";
import type { BootstrapRecord } from "../../../core/bootstrap.ts";
import type {
  EntryId,
  HardState,
  LoggedConfiguration,
  LogIndex,
  SnapshotMeta,
  TermRun,
} from "../../../core/types.ts";

/** Space in bytes for the header of a segment. It is a whole page, so that no later write touches the header. */
export const HEADER_BYTES = 4096;
/** Version of the files of the log. When it rises, `migrations/versions.ts` must list the former one. */
export const VERSION = 24;
const RECORD_HEADER_BYTES = 24;
const ALIGNMENT = 8;
const ZEROS = Buffer.alloc(64 * 1024);

/** Identifies a segment and the log to which it belongs. */
export interface SegmentHeader {
  /** Segments have consecutive numbers from 1. */
  readonly number: number;
  readonly clusterName: string;
  /** Name of the member. */
  readonly name: string;
  readonly storageId: string;
  /** Name of the state machine. */
  readonly stateMachine: string;
}

/** The current snapshot, and the file with its chunks. */
export interface SnapshotMark {
  readonly meta: SnapshotMeta;
  /** Number of the file, or 0 if the snapshot has no chunks. */
  readonly number: number;
  readonly chunks: number;
}

/** The state of the log without its entries. It is all that a member needs at startup in addition to the entries. */
export interface Checkpoint {
  readonly hardState: HardState;
  readonly bootstrap: BootstrapRecord | undefined;
  readonly snapshot: SnapshotMark;
  readonly compacted: EntryId;
  readonly lastIndex: LogIndex;
  /** The terms of the entries after `compacted`. */
  readonly runs: readonly TermRun[];
  /** The configurations after the snapshot. */
  readonly configurations: readonly LoggedConfiguration[];
}

/** A change of the log. Its parts take effect in this order. */
export interface Change {
  /** Repeats the state at the start of each segment, because earlier segments can be removed. */
  readonly checkpoint?: Checkpoint | undefined;
  readonly bootstrap?: BootstrapRecord | undefined;
  /** Removes the entries at this index and above. */
  readonly truncateFrom?: LogIndex | undefined;
  readonly snapshot?: SnapshotMark | undefined;
  /** Entries to append, encoded one after the other. They can come in several pieces, each with whole entries. */
  readonly entries?: readonly Uint8Array[] | undefined;
  /** Forgets the entries up to and including this one. */
  readonly compactTo?: EntryId | undefined;
  readonly hardState?: HardState | undefined;
}

export function encodeHeader(header: SegmentHeader): Uint8Array {
  const { number, clusterName, name, storageId, stateMachine } = header;
  const bytes = encodeBlock(encode([VERSION, number, clusterName, name, storageId, stateMachine]));
  if (bytes.length > HEADER_BYTES)
    throw new RangeError("the names of the cluster and the member are too long");
  return bytes;
}

/** Decodes a segment header, or returns `undefined` if it is damaged. Throws `RAFT_FORMAT_VERSION` if this build cannot read its version. */
export function decodeHeader(
  bytes: Uint8Array,
): (SegmentHeader & { readonly version: number }) | undefined {
  const body = bodyIn(bytes);
  if (body === undefined) return undefined;
  const [version, number, clusterName, name, storageId, stateMachine] = arrayFrom(decode(body));
  verifyVersion("the log", "log", version, VERSION);
  return {
    version: naturalFrom(version),
    number: naturalFrom(number),
    clusterName: stringFrom(clusterName),
    name: stringFrom(name),
    storageId: stringFrom(storageId),
    stateMachine: stringFrom(stateMachine),
  };
}

/** Returns the start value for the checksums of the records in a segment. `header` is its first block. */
export function seedOf(header: Uint8Array): number {
  return readUint32(header, 0);
}

/** Encodes a record, into `buffer` if it fits. The record becomes valid only when `seal` is called on it. */
export function encodeRecord(buffer: Buffer, number: number, changes: readonly Change[]): Buffer {
  const fields = encode(changes.map(fieldsOf));
  const entriesAt = RECORD_HEADER_BYTES + fields.length;
  const end = changes.reduce((sum, { entries }) => sum + sizeOf(entries), entriesAt);
  const size = aligned(end);
  const bytes = size <= buffer.length ? buffer.subarray(0, size) : Buffer.allocUnsafeSlow(size);
  bytes.set(fields, RECORD_HEADER_BYTES);
  let at = entriesAt;
  for (const { entries = [] } of changes) {
    for (const piece of entries) {
      bytes.set(piece, at);
      at += piece.length;
    }
  }
  bytes.fill(0, end);
  writeUint32(bytes, 4, crc32(bytes.subarray(RECORD_HEADER_BYTES, end)));
  writeUint32(bytes, 8, end);
  writeInteger(bytes, 12, number);
  writeUint32(bytes, 20, entriesAt);
  return bytes;
}

/** Returns the size in bytes of the entries of a change. */
export function sizeOf(entries: Change["entries"] = []): number {
  return entries.reduce((sum, { length }) => sum + length, 0);
}

/** Returns the distance from the start of a record to its entries. */
export function entriesOffset(record: Uint8Array): number {
  return readUint32(record, 20);
}

/** Writes the header checksum of an encoded record. This makes the record valid in the segment that has this `seed`. */
export function seal(record: Uint8Array, seed: number): void {
  writeUint32(record, 0, crc32(record.subarray(4, RECORD_HEADER_BYTES), seed));
}

/** A record in a segment. */
export interface FoundRecord {
  readonly number: number;
  readonly changes: readonly Change[];
  /** Position of the entries, which follow one after the other. */
  readonly entriesAt: number;
  /** Position of the next record. */
  readonly next: number;
}

/** Returns the record at `at`, or `undefined` if there is no complete one. */
export function recordAt(bytes: Uint8Array, at: number, seed: number): FoundRecord | undefined {
  if (!isHeaderAt(bytes, at, seed)) return undefined;
  const begin = at + RECORD_HEADER_BYTES;
  const end = at + readUint32(bytes, at + 8);
  if (end > bytes.length || readUint32(bytes, at + 4) !== crc32(bytes.subarray(begin, end)))
    return undefined;
  const entriesAt = at + readUint32(bytes, at + 20);
  const changes = changesIn(bytes.subarray(begin, entriesAt), bytes.subarray(entriesAt, end));
  return { number: readInteger(bytes, at + 12), changes, entriesAt, next: aligned(end) };
}

/**
 * Searches for an intact record header after `from`, the position of a missing or incomplete record. Returns the header's position, or
 * `undefined`. Records are written one at a time, so a match means damage and not a crash. `last` is the number of the last good record, or
 * 0 if unknown. Record numbers are compared first, so that few checksums are computed.
 */
export function nextHeaderAfter(
  bytes: Uint8Array,
  from: number,
  { seed, last }: { readonly seed: number; readonly last: number },
): number | undefined {
  const most = last === 0 ? Infinity : last + 1 + (bytes.length - from) / RECORD_HEADER_BYTES;
  const end = Math.min(bytes.length - RECORD_HEADER_BYTES, endOfData(bytes));
  for (let at = from + ALIGNMENT; at <= end; at += ALIGNMENT) {
    const number = readInteger(bytes, at + 12);
    if (number > last && number <= most && isHeaderAt(bytes, at, seed)) return at;
  }
  return undefined;
}

/**
 * Returns a position after which the segment contains only zeros. Most of a new segment is zeros, and native code skips them much faster
 * than the search for a header would.
 */
function endOfData(bytes: Uint8Array): number {
  let end = bytes.length;
  while (end > 0) {
    const start = Math.max(0, end - ZEROS.length);
    // Not `compare` with ranges, which Deno 2.9 refuses.
    if (!ZEROS.subarray(0, end - start).equals(bytes.subarray(start, end))) break;
    end = start;
  }
  return end;
}

function isHeaderAt(bytes: Uint8Array, at: number, seed: number): boolean {
  const end = at + RECORD_HEADER_BYTES;
  return end <= bytes.length && readUint32(bytes, at) === crc32(bytes.subarray(at + 4, end), seed);
}

/** The fields of a change, with the size of its entries instead of their bytes. An array is shorter than an object. */
type Fields = readonly [
  size: number,
  Change["hardState"],
  Change["truncateFrom"],
  Change["compactTo"],
  Change["snapshot"],
  Change["bootstrap"],
  Change["checkpoint"],
];

function fieldsOf(change: Change): Fields {
  const { entries, hardState, truncateFrom, compactTo, snapshot, bootstrap, checkpoint } = change;
  return [sizeOf(entries), hardState, truncateFrom, compactTo, snapshot, bootstrap, checkpoint];
}

/** Decodes the changes of a record. Their types are not checked, because the checksum has shown that `encodeRecord` wrote these bytes. */
function changesIn(fields: Uint8Array, allEntries: Uint8Array): readonly Change[] {
  let end = 0;
  return (decode(fields) as readonly Fields[]).map(
    ([size, hardState, truncateFrom, compactTo, snapshot, bootstrap, stored]) => {
      end += size;
      const entries = size === 0 ? undefined : [allEntries.subarray(end - size, end)];
      const checkpoint = currentLogNames(stored);
      return { checkpoint, bootstrap, truncateFrom, snapshot, entries, compactTo, hardState };
    },
  );
}

function aligned(bytes: number): number {
  return Math.ceil(bytes / ALIGNMENT) * ALIGNMENT;
}
