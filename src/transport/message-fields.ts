/** Encodes and decodes the fields of a peer message that consist of several parts. Validates what it reads. */

import { decode, encode } from "../codec/msgpack.ts";
import type { FoundingState } from "../core/founding.ts";
import type { Configuration, EntryId, NodeId, SnapshotMeta, Term } from "../core/types.ts";
import { configurationFromArray, configurationToArray } from "../codec/log-entries.ts";
import type { ByteReader, ByteWriter } from "../codec/bytes.ts";

/** Maximum length of an id or address in a message, in UTF-16 code units. */
const MAX_TEXT_LENGTH = 1024;

/** Maximum number of members in a list, as in `core/founding.ts`. */
const MAX_LISTED_MEMBERS = 64;

export function readFlag(fields: ByteReader): boolean {
  const value = fields.byte();
  check(value === 0 || value === 1, "a flag must be 0 or 1");
  return value === 1;
}

export function writeText(fields: ByteWriter, text: string): void {
  const length = Buffer.byteLength(text);
  fields.uint32(length);
  fields.text(text, length);
}

export function readText(fields: ByteReader): string {
  return boundedText(fields.text(fields.uint32()));
}

/** Reads the id of a server. */
export function readName(fields: ByteReader): string {
  const name = readText(fields);
  check(name !== "", "the id of a server must not be empty");
  return name;
}

export function writeEntryId(fields: ByteWriter, { term, index }: EntryId): void {
  fields.integer(term);
  fields.integer(index);
}

/** Reads the term and index of an entry. Its term must not exceed `maxTerm`. */
export function readEntryId(fields: ByteReader, maxTerm: Term): EntryId {
  const term = fields.integer();
  const index = fields.integer();
  check((term === 0) === (index === 0), "only index 0 has term 0");
  check(term <= maxTerm, "the term of an entry exceeds that of the message");
  return { term, index };
}

export function writeSnapshot(fields: ByteWriter, snapshot: SnapshotMeta): void {
  const { index, configuration } = snapshot.configuration;
  writeText(fields, snapshot.id);
  writeEntryId(fields, snapshot.lastIncluded);
  fields.integer(snapshot.time);
  fields.integer(index);
  writeConfiguration(fields, configuration);
}

export function readSnapshot(fields: ByteReader, maxTerm: Term): SnapshotMeta {
  const id = readText(fields);
  const lastIncluded = readEntryId(fields, maxTerm);
  const time = fields.integer();
  const index = fields.integer();
  const configuration = readConfiguration(fields);
  check((id === "") === (lastIncluded.index === 0), "only the empty snapshot has no id");
  check(
    index <= lastIncluded.index,
    "the configuration of a snapshot must not be newer than the snapshot",
  );
  return { id, lastIncluded, time, configuration: { index, configuration } };
}

/** Writes a founding state without the id, which is that of the sender. */
export function writeFoundingState(fields: ByteWriter, state: FoundingState): void {
  const { names, record, clusterUid } = state;
  fields.uint32(names.length);
  for (const name of names) writeText(fields, name);
  writeText(fields, clusterUid);
  fields.integer(record?.attempt ?? 0);
  if (record === undefined) return;
  const { members: voters } = record;
  const configuration = { clusterUid: record.clusterUid, voters, votersOutgoing: [], learners: [] };
  writeConfiguration(fields, configuration);
}

export function readFoundingState(fields: ByteReader, id: NodeId): FoundingState {
  const count = fields.uint32();
  check(count <= MAX_LISTED_MEMBERS, `a list can have at most ${MAX_LISTED_MEMBERS} members`);
  const names = Array.from({ length: count }, () => readText(fields));
  const clusterUid = readText(fields);
  const attempt = fields.integer();
  if (attempt === 0) return { id, names, record: undefined, clusterUid };
  const { clusterUid: uid, voters: members } = readConfiguration(fields);
  check(uid !== "", "a founding record must have a cluster uid");
  check(
    members.length > 0 && members.length <= MAX_LISTED_MEMBERS,
    `a founding record must have 1 to ${MAX_LISTED_MEMBERS} members`,
  );
  return { id, names, record: { clusterUid: uid, attempt, members }, clusterUid };
}

function writeConfiguration(fields: ByteWriter, configuration: Configuration): void {
  const bytes = encode(configurationToArray(configuration));
  fields.uint32(bytes.length);
  fields.bytesOf(bytes);
}

function readConfiguration(fields: ByteReader): Configuration {
  return configurationFromArray(decode(fields.bytes(fields.uint32())));
}

function boundedText(text: string): string {
  check(text.length <= MAX_TEXT_LENGTH, `a text must have at most ${MAX_TEXT_LENGTH} characters`);
  return text;
}

export function check(condition: boolean, problem: string): asserts condition {
  if (!condition) throw new TypeError(problem);
}
