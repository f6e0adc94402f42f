/**
 * The changes of keys, the query for them, and their binary form. A member encodes each change once, for all clients that watch the key.
 *
 * ```
 * change:   | size (32 bits) | log index (64 bits) | type | key length (16 bits) | key | value |
 * answer:   | log index (64 bits) | change ... |           empty if the member does not have all changes
 * ```
 *
 * Numbers are big-endian, and text is UTF-8. The field `size` is the total length of all fields of the change.
 */

import type { LogIndex } from "../../../core/types.ts";
import {
  ByteReader,
  ByteWriter,
  readInteger,
  readUint16,
  readUint32,
  writeInteger,
  writeText,
  writeUint16,
  writeUint32,
} from "../../../raft/codec/bytes.ts";
import { integer, trueOrFalse } from "../../../raft/util/check-options.ts";
import { malformed } from "../../../raft/codec/msgpack.ts";
import {
  isStoredText,
  keyFrom,
  MAX_KEY_LENGTH,
  textUpTo,
  valueFrom,
} from "../../protocol/values.ts";
import type { StoredValue } from "../../protocol/values.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import type { BegunMigration } from "../../modules/protocol/rows.ts";

/** A change of a key. */
export type KeyChange<Value = StoredValue> =
  | {
      readonly type: "put";
      readonly key: string;
      readonly value: Value;
      /** Log index of the change. */
      readonly index: LogIndex;
    }
  | {
      /** The key was deleted by a command, or has expired. */
      readonly type: "delete" | "expire";
      readonly key: string;
      readonly value: undefined;
      readonly index: LogIndex;
    };

/** All changes of the selected keys after some log index, up to and including `index`. */
export interface Changes {
  readonly index: LogIndex;
  /** In log order. A key appears at most once per log index. */
  readonly changes: readonly KeyChange[];
}

/** A single key, or all keys that begin with a prefix. */
export interface Selection {
  readonly isPrefix: boolean;
  readonly text: string;
}

/** Asks for the changes of the selected keys after a log index. */
export interface ChangesQuery extends Selection {
  readonly type: "changes";
  readonly after: LogIndex;
  /** Whether the answer can wait for the next change. */
  readonly wait: boolean;
}

/** The answer, in the binary form above. */
export interface ChangesAnswer {
  readonly type: "changes";
  readonly encoded: Uint8Array;
  /** The migrations of the table that has the selected keys, if there are any. */
  readonly begun?: readonly BegunMigration[];
}

/** The empty prefix selects all keys. */
export const prefixRule = textUpTo(MAX_KEY_LENGTH);

/** The rules of a `ChangesQuery`. */
export const changeQueries = {
  changes: { after: integer(0), isPrefix: trueOrFalse, text: prefixRule, wait: trueOrFalse },
};

/** An encoded change. */
export interface EncodedChange {
  readonly index: LogIndex;
  readonly bytes: Uint8Array;
}

/** Codes of the types. A `put` has one for each type of value. */
const TEXT = 0;
const NUMBER = 1;
const BYTES = 2;
const DELETE = 3;
const EXPIRE = 4;
const JSON_TEXT = 5;

const INDEX_AT = 4;
const CODE_AT = 12;
const KEY_LENGTH_AT = 13;
const KEY_AT = 15;
const NUMBER_BYTES = 8;
const INDEX_BYTES = 8;

/** Target size of an answer in bytes. A larger answer ends after the changes of the current log index. */
export const TARGET_ANSWER_BYTES: number = 256 * 1024;

/** Maximum size of the changes of one log index, in bytes. */
const MAX_INDEX_BYTES: number = 8 * 1024 * 1024;

/** Changes with more bytes than this never fit into an answer, whatever their log indexes are. */
export const MAX_ANSWER_BYTES: number = TARGET_ANSWER_BYTES + MAX_INDEX_BYTES;

/** The answer if the member does not have all requested changes, or if the changes of one log index are too large. */
export const LOST: ChangesAnswer = { type: "changes", encoded: new Uint8Array() };

/** Returns the size of the change when it is encoded, in bytes. */
export function sizeOfChange({ key, value }: KeyChange): number {
  return KEY_AT + Buffer.byteLength(key) + sizeOfValue(value, (text) => Buffer.byteLength(text));
}

/** Returns an upper bound for the size of the encoded change. This is much faster than `sizeOfChange`. */
export function maxSizeOfChange({ key, value }: KeyChange): number {
  return KEY_AT + maxBytesOf(key) + sizeOfValue(value, maxBytesOf);
}

/** Writes a change at a position. Returns the position after it. The caller checks that there is room. */
export function writeChange(bytes: Buffer, at: number, change: KeyChange): number {
  const { key, value, index } = change;
  const keyEnd = writeText(bytes, at + KEY_AT, key);
  let end = keyEnd;
  if (typeof value === "string") end = writeText(bytes, keyEnd, value);
  else if (typeof value === "number") end = bytes.writeDoubleBE(value, keyEnd);
  else if (isStoredText(value)) end = writeText(bytes, keyEnd, value.json);
  else if (value !== undefined) {
    bytes.set(value, keyEnd);
    end += value.length;
  }
  writeUint32(bytes, at, end - at);
  writeInteger(bytes, at + INDEX_AT, index);
  bytes[at + CODE_AT] = codeOf(change);
  writeUint16(bytes, at + KEY_LENGTH_AT, keyEnd - at - KEY_AT);
  return end;
}

/** Returns the size in bytes of the change that begins at `at`. */
export function sizeAt(bytes: Uint8Array, at: number): number {
  return readUint32(bytes, at);
}

export function indexAt(bytes: Uint8Array, at: number): LogIndex {
  return readInteger(bytes, at + INDEX_AT);
}

/** Returns a function that tests whether the encoded change at a position affects a selected key. */
export function selector({
  isPrefix,
  text,
}: Selection): (bytes: Uint8Array, at: number) => boolean {
  const wanted = Buffer.from(text);
  return (bytes, at) => {
    const length = readUint16(bytes, at + KEY_LENGTH_AT);
    if (isPrefix ? length < wanted.length : length !== wanted.length) return false;
    for (let n = 0; n < wanted.length; n += 1)
      if (bytes[at + KEY_AT + n] !== wanted[n]) return false;
    return true;
  };
}

/**
 * Encodes an answer with as many of the first changes as fit. Never splits the changes of one log index, because the client may continue
 * after that index at another member. `end` is the log index up to which `changes` is complete.
 */
export function answerWith(
  changes: readonly EncodedChange[],
  end: LogIndex,
  targetBytes: number = TARGET_ANSWER_BYTES,
): ChangesAnswer {
  /** Number and size of the changes before the current log index. */
  let [whole, wholeBytes] = [0, 0];
  let bytes = 0;
  for (const [at, change] of changes.entries()) {
    if (change.index !== changes[at - 1]?.index) [whole, wholeBytes] = [at, bytes];
    bytes += change.bytes.length;
    const isFull = atLimit("changesBytes", wholeBytes > targetBytes);
    if (!isFull && bytes - wholeBytes <= MAX_INDEX_BYTES) continue;
    const last = changes[whole - 1]?.index;
    return last === undefined ? LOST : encodeAnswer(changes.slice(0, whole), last, wholeBytes);
  }
  return encodeAnswer(changes, end, bytes);
}

function encodeAnswer(
  changes: readonly EncodedChange[],
  index: LogIndex,
  bytes: number,
): ChangesAnswer {
  const writer = new ByteWriter(INDEX_BYTES + bytes);
  writer.integer(index);
  for (const change of changes) writer.bytesOf(change.bytes);
  return { type: "changes", encoded: writer.bytes };
}

/** Decodes an answer. Copies bytes. Returns `undefined` for `LOST`. Throws if the answer is invalid. */
export function changesFrom(value: unknown): Changes | undefined {
  if (!(value instanceof Uint8Array)) throw malformed("answer with changes");
  if (value.length === 0) return undefined;
  const reader = new ByteReader(value);
  const index = reader.integer();
  const changes: KeyChange[] = [];
  while (!reader.isAtEnd) changes.push(readChange(reader));
  return { index, changes: lastOfEach(changes) };
}

function readChange(reader: ByteReader): KeyChange {
  const size = reader.uint32();
  const index = reader.integer();
  const code = reader.byte();
  const keyLength = reader.uint16();
  const key = keyFrom(reader.text(keyLength));
  const length = size - KEY_AT - keyLength;
  if (length < 0) throw malformed("change of a key");
  switch (code) {
    case TEXT:
      return { type: "put", key, value: reader.text(length), index };
    case NUMBER:
      return { type: "put", key, value: valueFrom(reader.double()), index };
    case BYTES:
      return { type: "put", key, value: new Uint8Array(reader.bytes(length)), index };
    case JSON_TEXT:
      return { type: "put", key, value: { json: reader.text(length) }, index };
    case DELETE:
      return { type: "delete", key, value: undefined, index };
    case EXPIRE:
      return { type: "expire", key, value: undefined, index };
    default:
      throw malformed("change of a key");
  }
}

/** Keeps only the last change of each key at each log index. */
function lastOfEach(changes: readonly KeyChange[]): readonly KeyChange[] {
  const later = new Set<string>();
  const last: KeyChange[] = [];
  for (const change of changes.toReversed()) {
    if (change.index !== last.at(-1)?.index) later.clear();
    if (!later.has(change.key)) last.push(change);
    later.add(change.key);
  }
  return last.toReversed();
}

function codeOf({ type, value }: KeyChange): number {
  if (type === "delete") return DELETE;
  if (type === "expire") return EXPIRE;
  if (isStoredText(value)) return JSON_TEXT;
  return typeof value === "string" ? TEXT : typeof value === "number" ? NUMBER : BYTES;
}

function sizeOfValue(value: StoredValue | undefined, sizeOfText: (text: string) => number): number {
  if (typeof value === "string") return sizeOfText(value);
  if (isStoredText(value)) return sizeOfText(value.json);
  return typeof value === "number" ? NUMBER_BYTES : (value?.length ?? 0);
}

/** UTF-8 has at most three bytes per character of a string. */
function maxBytesOf(text: string): number {
  return 3 * text.length;
}
