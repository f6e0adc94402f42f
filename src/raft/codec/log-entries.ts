/**
 * Encodes log entries. An entry is encoded only once: the same bytes are sent to the followers and written to the disks.
 *
 * ```
 * 0      4       8      16     24     32    33
 * | size | crc32 | index | term | time | kind | payload ... |     integers big-endian; size counts all of it
 *                |<-------- checksummed ------------------>|
 * ```
 */

import { crc32 } from "node:zlib";
import type { Configuration, EncodedBytes, Entry } from "../../core/types.ts";
import { RaftError } from "../errors.ts";
import { oneOf, optional, trueOrFalse, type Rule } from "../util/check-options.ts";
import { decode, encode } from "./msgpack.ts";
import { arrayOf, fields, pack, sparse, textOf, unpackChecked } from "./rules.ts";
import { readInteger, readUint32, writeInteger, writeUint32 } from "./bytes.ts";

/** Size of an encoded entry without its payload. */
export const ENTRY_HEADER_BYTES = 33;
const CHECKSUM_AT = 4;
const CHECKED_FROM = 8;
const KINDS = ["command", "no-op", "configuration"] as const;
const NO_PAYLOAD = new Uint8Array(0);
/** Maximum length of the id of a member and of a cluster uid, in UTF-16 code units. */
export const MAX_ID_LENGTH = 128;
/** Maximum length of a member's address. It is longer than any address that `addressFrom` accepts. */
const MAX_ADDRESS_LENGTH = 512;

export const memberId = textOf(1, MAX_ID_LENGTH);
export const memberAddress = textOf(0, MAX_ADDRESS_LENGTH);

export const memberRule = fields({ id: memberId, address: memberAddress });

/** The payload of a configuration entry, in MessagePack. */
export const configurationRule: Rule<Configuration> = sparse(
  fields({
    clusterUid: textOf(0, MAX_ID_LENGTH),
    voters: arrayOf(memberRule),
    votersOutgoing: arrayOf(memberRule),
    learners: arrayOf(memberRule),
    removed: optional(arrayOf(memberId)),
    change: optional(
      sparse(
        fields({
          state: oneOf("pending", "done", "cancelled"),
          add: arrayOf(fields({ member: memberRule, learner: trueOrFalse })),
          remove: arrayOf(memberId),
          isAutomatic: optional(trueOrFalse),
        }),
      ),
    ),
  }),
);

/** Encodes entries one after the other. Copies nothing if they are already adjacent in memory, like those of a new batch. */
export function encodeEntries(entries: readonly Entry[]): Uint8Array {
  const stretches = stretchesOf(entries);
  const [first] = stretches;
  if (first === undefined) return NO_PAYLOAD;
  return stretches.length === 1 ? first : Buffer.concat(stretches);
}

/**
 * Decodes entries. Throws `RAFT_BAD_FRAME` if bytes are missing, left over or invalid, but does not compare checksums; see
 * `verifyChecksums`. The entries are views of `bytes`, which must not be changed afterwards.
 */
export function decodeEntries(bytes: Uint8Array): Entry[] {
  const entries: Entry[] = [];
  for (let offset = 0; offset < bytes.length;) {
    const remaining = bytes.length - offset;
    const size = remaining < ENTRY_HEADER_BYTES ? 0 : readUint32(bytes, offset);
    if (size < ENTRY_HEADER_BYTES || size > remaining) {
      throw new RaftError(
        "RAFT_BAD_FRAME",
        `the entry at byte ${offset} is incomplete or has an invalid size`,
      );
    }
    entries.push(decodeEntry({ block: bytes, start: offset, end: offset + size }));
    offset += size;
  }
  return entries;
}

/**
 * Reads the headers of encoded entries one after the other, without decoding the entries. The properties describe the current entry. This
 * avoids an object per entry, which matters because a member reads the header of every entry that it writes.
 */
export class EntryHeads {
  index = 0;
  term = 0;
  isConfiguration = false;
  /** Byte offset at which the current entry starts. The entry ends before `end`. */
  start = 0;
  end = 0;
  readonly #bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /** Moves to the next entry. The first call moves to the first entry. Returns false if no complete entry follows. */
  next(): boolean {
    const bytes = this.#bytes;
    const start = this.end;
    if (start + ENTRY_HEADER_BYTES > bytes.length) return false;
    const end = start + readUint32(bytes, start);
    if (end < start + ENTRY_HEADER_BYTES || end > bytes.length) return false;
    this.start = start;
    this.end = end;
    this.index = readInteger(bytes, start + 8);
    this.term = readInteger(bytes, start + 16);
    this.isConfiguration = KINDS[bytes[start + 32] ?? 0] === "configuration";
    return true;
  }
}

/**
 * Throws `RAFT_BAD_FRAME` if an entry differs from what its leader has encoded. Needed only for entries from a disk, because
 * frames on the network have a checksum of their own.
 */
export function verifyChecksums(entries: readonly Entry[]): void {
  for (const entry of entries) {
    const { block, start, end } = encodedOf(entry);
    if (crc32(block.subarray(start + CHECKED_FROM, end)) !== readUint32(block, start + CHECKSUM_AT))
      throw new RaftError("RAFT_BAD_FRAME", "an entry does not match its checksum");
  }
}

/** Returns the size of the encoded entry in bytes. */
export function encodedSize(entry: Entry): number {
  if (entry.encoded === undefined) encodeFresh([entry]);
  const { start, end } = encodedOf(entry);
  return end - start;
}

function encodedOf(entry: Entry | undefined): EncodedBytes {
  if (entry?.encoded === undefined) throw new Error("encodeFresh has encoded every entry");
  return entry.encoded;
}

/** Encodes all entries that are not encoded yet into one buffer, so that the entries of a new batch are adjacent in memory. */
function encodeFresh(entries: readonly Entry[]): void {
  let total = 0;
  for (const entry of entries) {
    if (entry.encoded === undefined) total += ENTRY_HEADER_BYTES + payloadOf(entry).length;
  }
  if (total === 0) return;

  const block: Uint8Array = new Uint8Array(Buffer.allocUnsafeSlow(total).buffer);
  let start = 0;
  for (const entry of entries) {
    if (entry.encoded !== undefined) continue;
    const payload = payloadOf(entry);
    const end = start + ENTRY_HEADER_BYTES + payload.length;
    entry.encoded = { block, start, end };
    writeHeader(block, start, entry, end - start);
    block.set(payload, start + ENTRY_HEADER_BYTES);
    writeUint32(block, start + CHECKSUM_AT, crc32(block.subarray(start + CHECKED_FROM, end)));
    start = end;
  }
}

/** Writes the header except for the checksum. */
function writeHeader(block: Uint8Array, at: number, entry: Entry, size: number): void {
  writeUint32(block, at, size);
  writeInteger(block, at + 8, entry.index);
  writeInteger(block, at + 16, entry.term);
  writeInteger(block, at + 24, entry.time);
  block[at + 32] = KINDS.indexOf(entry.kind);
}

/** Returns the bytes of the entries in as few pieces as possible. Copies only those that are not encoded yet. */
export function stretchesOf(entries: readonly Entry[]): readonly Uint8Array[] {
  encodeFresh(entries);
  const stretches: Uint8Array[] = [];
  let at = 0;
  while (at < entries.length) {
    const { block, start, end: firstEnd } = encodedOf(entries[at]);
    let end = firstEnd;
    for (at += 1; at < entries.length; at += 1) {
      const next = entries[at]?.encoded;
      if (next?.block !== block || next.start !== end) break;
      ({ end } = next);
    }
    stretches.push(block.subarray(start, end));
  }
  return stretches;
}

const configurationBytes = new WeakMap<Configuration, Uint8Array>();

function payloadOf(entry: Entry): Uint8Array {
  if (entry.kind === "command") return entry.payload;
  if (entry.kind === "no-op") return NO_PAYLOAD;
  return configurationBytes.getOrInsertComputed(entry.configuration, (configuration) =>
    encode(pack(configurationRule, configuration)),
  );
}

function decodeEntry(encoded: EncodedBytes): Entry {
  const { block, start, end } = encoded;
  const index = integerAt(block, start + 8);
  const term = integerAt(block, start + 16);
  const time = integerAt(block, start + 24);
  const kind = KINDS[block[start + 32] ?? -1];
  const payload = block.subarray(start + ENTRY_HEADER_BYTES, end);
  switch (kind) {
    case "command":
      return { index, term, time, encoded, kind, payload };
    case "no-op":
      return { index, term, time, encoded, kind };
    case "configuration": {
      const configuration = unpackChecked(configurationRule, "configuration", decode(payload));
      return { index, term, time, encoded, kind, configuration };
    }
    default:
      throw new RaftError("RAFT_BAD_FRAME", `entry ${index} has an unknown kind`);
  }
}

function integerAt(block: Uint8Array, at: number): number {
  const value = readInteger(block, at);
  if (!Number.isSafeInteger(value)) {
    throw new RaftError("RAFT_BAD_FRAME", "an integer of an entry is not below 2^53");
  }
  return value;
}
