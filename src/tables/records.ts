/**
 * Records of tables in databases and snapshots. The path of a record is the name of its table, a slash, and the encoded key.
 *
 * A snapshot is a stream of blocks: the format, then blocks of [path, value, path, value ...], then an empty block.
 */

import { crc32 } from "node:zlib";
import { readUint32 } from "../raft/codec/bytes.ts";
import { RaftError } from "../raft/errors.ts";
import { format } from "../raft/util/format.ts";
import { throwIfInvalid } from "../raft/util/check-options.ts";
import { arrayFrom, decode, encode, malformed } from "../raft/codec/msgpack.ts";
import { BlockReader, encodeBlocks, readingSnapshot } from "../raft/codec/blocks.ts";
import { compareText } from "../raft/codec/text.ts";
import type { StateFiles } from "../raft/interfaces/state-files.ts";
import type { ReclaimEffort } from "../raft/interfaces/state-machine.ts";
import type { FileLayout, RecordMigrations } from "../raft/interfaces/tables.ts";
import { currentRecord } from "../migrations/tables.ts";
import { isEarlier } from "../migrations/versions.ts";

/** The path and the value of a record. */
export type TableRecord = readonly [path: string, value: Uint8Array];

/** One change of a batch. Without a value, it deletes the key. */
export type TableChange = readonly [key: string, value: Uint8Array | undefined];

/**
 * A sorted map of strings to bytes on a disk, in which durable tables keep their records.
 *
 * The store is LevelDB in production, and a simulated disk in tests.
 *
 * - Batches are atomic: after a crash, all changes of a batch are there or none.
 * - A crash keeps the batches up to some point and loses all later ones. No batch is lost that was synced, or that came before a
 *   synced one.
 * - After a failed batch, the caller only calls `close`. The batch may be there when the store is opened again.
 *
 * There is never more than one batch at a time. Reads can run at the same time. The keys are sorted by their UTF-8 bytes.
 */
export interface TableStore {
  /**
   * Opens or creates the store. With `isNew`, any existing data is discarded. Rejects with `RAFT_DATA_IN_USE` if another process has opened the
   * store, and with `RAFT_CORRUPT` if the data is damaged. Nothing stays open after a rejection.
   */
  open(options: { readonly isNew: boolean }): Promise<void>;
  /** Returns the value of a key, or `undefined`. Blocks the event loop while it reads from the disk. */
  get(key: string): Uint8Array | undefined;
  /** Yields the records of a range in pages of a few hundred, as they are when the first page is requested. */
  pages(range: StoreKeys): AsyncGenerator<readonly TableRecord[]>;
  /**
   * Writes all changes as one batch. With `sync`, resolves when it and all earlier ones are on disk. It takes time
   * to compute the changes, so the store lets the event loop handle other events in between. It must copy each value before it takes the next
   * change, which can reuse the memory.
   */
  batch(changes: Iterable<TableChange>, options: { readonly sync: boolean }): Promise<void>;
  /** Deletes the keys of a range, in any number of unsynced batches. */
  clear(range: Omit<StoreKeys, "reverse">): Promise<void>;
  /** Deletes the data that `open` has kept in spite of `isNew`. Call it when the store has a whole state. */
  dropFormer?(): Promise<void>;
  /** Returns the files of the store, if they can be copied. */
  filesFor?(owner: FileOwner): StateFiles;
  readonly layout?: FileLayout | undefined;
  /** See `DurableState.reclaim`. */
  reclaim?(effort: ReclaimEffort): Promise<void>;
  /** See `DurableState.checkFiles`. */
  checkFiles?(): Promise<string | undefined>;
  /** See `DurableState.probePool`. */
  readonly probePool?: (done: () => void) => void;
  /** Waits for calls in progress and closes the store. Calls after the first have no effect. */
  close(): Promise<void>;
}

/** The part of a store that another thread can use. */
export type StoreReader = Pick<TableStore, "get" | "pages">;

/** The part of the tables in a copy of their store's files. */
export interface FileOwner {
  /** Only tables with the same format can use the files. */
  readonly format: () => string;
  readonly isEmpty: () => boolean;
  /** Returns the storage id of the log of this member. */
  readonly storageId: () => string;
  /** Runs `work` after the batches so far, and delays later ones. */
  readonly betweenBatches: <Value>(work: () => Promise<Value>) => Promise<Value>;
  /** Reports damage to the node. */
  readonly onDamage: (error: RaftError) => void;
}

/** Stands in for the chunks of a snapshot that has arrived as files. */
export interface ReceivedFiles extends AsyncIterable<Uint8Array> {
  /** Replaces the content of the store. After a crash, it has the new content, or the files are still waiting. */
  moveIn(): Promise<void>;
}

export interface StoreKeys {
  /** Start of the key range, inclusive. */
  readonly start: string;
  /** End of the key range, exclusive. */
  readonly end: string;
  readonly reverse: boolean;
  /** Whether to check each key with `get`, too. A record that `get` does not find gets an invalid value. Not allowed with `reverse`. */
  readonly looksUp?: boolean;
  /** See `KeyRange.expected`. */
  readonly expected?: number | undefined;
}

const FORMAT = "quorate-tables";
const VERSION = 5;
const CHECKSUM_BYTES = 4;

/** The empty block that ends a snapshot. */
const END = encode([]);

/** Maximum number of records in a block. */
const BLOCK_RECORDS = 256;
/** Target size of a block in bytes. A block ends as soon as it reaches this size. */
const BLOCK_BYTES = 64 * 1024;

/** The first UTF-16 code unit from which UTF-8 and UTF-16 sort differently. */
const FIRST_SPECIAL = 0xd800;
const HAS_SPECIAL = /[\ud800-\uffff]/;

/**
 * Encodes a key so that sorting by UTF-8 bytes gives the same order as sorting the original keys by UTF-16 code units. Only code units from
 * U+D800 on are changed; they belong to emojis and rare characters. Each such code unit becomes a separate character.
 */
export function encodeKey(key: string): string {
  if (!HAS_SPECIAL.test(key)) return key;
  let encoded = "";
  for (let at = 0; at < key.length; at += 1) {
    const unit = key.charCodeAt(at);
    encoded +=
      unit < FIRST_SPECIAL
        ? key.charAt(at)
        : String.fromCodePoint(0x10000 + (unit - FIRST_SPECIAL));
  }
  return encoded;
}

export function decodeKey(encoded: string): string {
  if (!HAS_SPECIAL.test(encoded)) return encoded;
  let key = "";
  for (const character of encoded) {
    const point = character.codePointAt(0) ?? 0;
    key += point < 0x10000 ? character : String.fromCharCode(point - 0x10000 + FIRST_SPECIAL);
  }
  return key;
}

/**
 * Throws `RAFT_INVALID_OPTION` if a new table cannot have this name. A second table with the same name would take the place of the
 * first one, whose changes would then be lost.
 */
export function checkTableName(name: string, tables: ReadonlyMap<string, unknown>): void {
  if (!/^[a-z-]+$/.test(name))
    throwIfInvalid([`the name of a table has only a-z and hyphens, unlike ${format(name)}`]);
  if (tables.has(name))
    throwIfInvalid([`there is already a table ${format(name)}: choose another name`]);
}

/** Compares two table names in the order in which their records are sorted. */
export function compareTables(left: string, right: string): number {
  return compareText(`${left}/`, `${right}/`);
}

/** Splits a path into the name of the table and the encoded key. */
export function splitPath(path: string): readonly [table: string, encodedKey: string] {
  const slash = path.indexOf("/");
  if (slash < 1) throw malformed("record of a table");
  return [path.slice(0, slash), path.slice(slash + 1)];
}

/** Returns the error for a snapshot with a table that the state machine does not have. Usually, a newer version has written it. */
export function unknownTable(name: string): RaftError {
  const text = `the snapshot has a table ${format(name)}, which this version of the state machine does not know`;
  return new RaftError(
    "RAFT_FORMAT_VERSION",
    `${text}: start the version that the other members have`,
  );
}

/**
 * Encodes a snapshot. The first page is read as soon as the first chunk is requested. `pages` must have at least one page, which can be
 * empty.
 */
export function encodeSnapshot(
  pages: AsyncIterable<readonly TableRecord[]> | Iterable<readonly TableRecord[]>,
): AsyncGenerator<Uint8Array> {
  return encodeBlocks(blocksOf(pages));
}

/** Like `decodeSnapshot`, with the table and the decoded key of each record. */
export async function* recordsInSnapshot(
  chunks: AsyncIterable<Uint8Array>,
  migrations?: RecordMigrations,
): AsyncGenerator<readonly (readonly [table: string, key: string, value: Uint8Array])[]> {
  for await (const records of decodeSnapshot(chunks, migrations))
    yield records.map(([path, value]) => {
      const [table, key] = splitPath(path);
      return [table, decodeKey(key), value];
    });
}

/** Yields the records of a snapshot in blocks. Throws `RAFT_FORMAT_VERSION` or `RAFT_CORRUPT` if it is invalid. */
export async function* decodeSnapshot(
  chunks: AsyncIterable<Uint8Array>,
  migrations: RecordMigrations = new Map(),
): AsyncGenerator<readonly TableRecord[]> {
  const reader = new BlockReader(chunks, "the snapshot");
  const version = await readingSnapshot(readHeader(reader));
  for (let last = ""; ;) {
    const records = await readingSnapshot(readRecords(reader, last));
    const end = records.at(-1);
    if (end === undefined) return await reader.end();
    yield version === VERSION ? records : records.map((each) => currentRecord(each, migrations));
    [last] = end;
  }
}

/** Splits a snapshot of tables from the bytes that follow it. `rest` can be read after `first` has ended. */
export function splitSnapshots(chunks: AsyncIterable<Uint8Array>): {
  readonly first: AsyncGenerator<Uint8Array>;
  readonly rest: AsyncGenerator<Uint8Array>;
} {
  const reader = new BlockReader(chunks, "the snapshot");
  const blocks = async function* (): AsyncGenerator<Uint8Array> {
    for (let block = await reader.read(); ; block = await reader.read()) {
      yield block;
      if (Buffer.compare(block, END) === 0) return;
    }
  };
  return { first: encodeBlocks(blocks()), rest: reader.rest() };
}

async function* blocksOf(
  pages: AsyncIterable<readonly TableRecord[]> | Iterable<readonly TableRecord[]>,
): AsyncGenerator<Uint8Array> {
  let fields: unknown[] = [];
  let bytes = 0;
  let isFirst = true;
  for await (const page of pages) {
    // Not before the first page is requested, because that captures the records.
    if (isFirst) yield encode([FORMAT, VERSION]);
    isFirst = false;
    for (const [path, value] of page) {
      fields.push(path, value);
      bytes += path.length + value.length;
      if (fields.length < 2 * BLOCK_RECORDS && bytes < BLOCK_BYTES) continue;
      yield encode(fields);
      fields = [];
      bytes = 0;
    }
  }
  if (fields.length > 0) yield encode(fields);
  yield END;
}

/** Reads the first block, and returns the version. Throws `RAFT_FORMAT_VERSION` if this build cannot read the snapshot. */
async function readHeader(reader: BlockReader): Promise<number> {
  const header = decode(await reader.read());
  const [name, version]: readonly unknown[] = Array.isArray(header) ? header : [];
  if (name === FORMAT && (version === VERSION || isEarlier("tablesSnapshot", version)))
    return version;
  const found = name === FORMAT ? `version ${String(version)}` : "another format";
  const text = `the snapshot has ${found}; expected version ${VERSION} of ${FORMAT}`;
  throw new RaftError("RAFT_FORMAT_VERSION", text);
}

/** Reads a block. Its paths must be in ascending order, beginning after `last`. */
async function readRecords(reader: BlockReader, last: string): Promise<readonly TableRecord[]> {
  const fields = arrayFrom(decode(await reader.read()));
  const records: TableRecord[] = [];
  for (let at = 0; at < fields.length; at += 2) {
    const [path, value] = [fields[at], fields[at + 1]];
    const previous = records.at(-1)?.[0] ?? last;
    const isValid = typeof path === "string" && path > previous && value instanceof Uint8Array;
    if (!isValid) throw malformed("record");
    records.push([path, value]);
  }
  return records;
}

/** Adds a checksum of the path and the value. Overwrites the start of `buffer` if the record fits there. */
export function seal(path: string, value: Uint8Array, buffer?: Buffer): Buffer {
  const size = CHECKSUM_BYTES + value.length;
  const fits = buffer !== undefined && size <= buffer.length;
  const record = fits ? buffer.subarray(0, size) : Buffer.allocUnsafe(size);
  record.writeUInt32BE(crc32(value, crc32(path)));
  record.set(value, CHECKSUM_BYTES);
  return record;
}

/** Reverses `seal`. Throws `RAFT_CORRUPT`. */
export function unseal(path: string, record: Uint8Array): Uint8Array {
  const value = contentOf(path, record);
  if (value !== undefined) return value;
  throw new RaftError("RAFT_CORRUPT", `the record ${path} has a wrong checksum`);
}

/** Returns the value of a record without its checksum, or `undefined` if the checksum is wrong. */
export function contentOf(path: string | Uint8Array, record: Uint8Array): Uint8Array | undefined {
  const value = record.subarray(CHECKSUM_BYTES);
  const isRight =
    record.length >= CHECKSUM_BYTES && readUint32(record, 0) === crc32(value, crc32(path));
  return isRight ? value : undefined;
}
