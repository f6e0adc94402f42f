/**
 * Encodes and decodes messages between members. Bytes of peers are checked only here: all fields of a message that
 * `decodeMessage` returns are valid, and later code relies on that.
 *
 * ```
 * | wire type | group | from | to | term | fields of this type ... | tail        see `message-fields.ts`
 * ```
 *
 * A Founding has no term. The tail holds the entries of an AppendEntries, in the form of `encodeEntries`, or the data of a
 * SnapshotChunk. This is the bulk of a message, and it is neither encoded again nor copied.
 */

import type { MessageHeader, ReadIndexResponse } from "../core/message.ts";
import type { Entry, EntryId, Term } from "../core/types.ts";
import { decodeEntries, encodeEntries } from "../codec/log-entries.ts";
import { messageOf, RaftError } from "../errors.ts";
import { MAX_CHUNK_BYTES, SPACE_LEVELS } from "../interfaces/storage.ts";
import { ByteReader, ByteWriter } from "../codec/bytes.ts";
import {
  check,
  readEntryId,
  readFoundingState,
  readFlag,
  readName,
  readSnapshot,
  readText,
  writeEntryId,
  writeFoundingState,
  writeSnapshot,
  writeText,
} from "./message-fields.ts";
import type { PeerMessage } from "../interfaces/transport.ts";

/** Version of the message format. Members with different versions cannot communicate, so a handshake must compare it. */
export const WIRE_VERSION = "8";

/** Id of the only Raft group. Messages contain it so that several groups can share a connection in the future. */
const GROUP = 0;

/** The number of each message type on the wire. Never change or reuse a number. */
const WIRE_TYPE = {
  PreVote: 1,
  PreVoteResponse: 2,
  RequestVote: 3,
  RequestVoteResponse: 4,
  AppendEntries: 5,
  AppendEntriesSuccess: 6,
  AppendEntriesRefusal: 7,
  Heartbeat: 8,
  HeartbeatResponse: 9,
  InstallSnapshot: 10,
  InstallSnapshotResponse: 11,
  TimeoutNow: 12,
  SnapshotChunk: 13,
  SnapshotChunkResponse: 14,
  ReadIndex: 15,
  ReadIndexResponse: 16,
  Founding: 17,
  StateRequest: 18,
  SpaceReport: 30,
} as const;

/** Enough for all messages without a snapshot, unless the ids of the servers are long. */
const USUAL_BYTES = 128;

/** Returns the encoded message as parts of one frame. The last part can be large and is not a copy. */
export function encodeMessage(message: PeerMessage): readonly Uint8Array[] {
  const fields = new ByteWriter(USUAL_BYTES);
  fields.integer(wireTypeOf(message));
  fields.integer(GROUP);
  writeText(fields, message.from);
  writeText(fields, message.to);
  if (message.type !== "Founding") fields.integer(message.term);
  writeFields(fields, message);
  const tail = tailOf(message);
  return tail === undefined ? [fields.bytes] : [fields.bytes, tail];
}

/**
 * Whether heartbeats and votes may overtake this message. True for messages that can be large. Also true for an
 * AppendEntries without entries: it finds out whether earlier ones were lost, and if it overtook them, they would be sent
 * again for no reason.
 */
export function isBulk({ type }: PeerMessage): boolean {
  return type === "SnapshotChunk" || type === "AppendEntries";
}

function tailOf(message: PeerMessage): Uint8Array | undefined {
  if (message.type === "SnapshotChunk") return message.data;
  if (message.type !== "AppendEntries" || message.entries.length === 0) return undefined;
  return encodeEntries(message.entries);
}

function wireTypeOf(message: PeerMessage): number {
  if (message.type !== "AppendEntriesResponse") return WIRE_TYPE[message.type];
  return message.success ? WIRE_TYPE.AppendEntriesSuccess : WIRE_TYPE.AppendEntriesRefusal;
}

function writeFields(fields: ByteWriter, message: PeerMessage): void {
  switch (message.type) {
    case "PreVote":
      return writeEntryId(fields, message.lastLog);
    case "RequestVote":
      writeEntryId(fields, message.lastLog);
      return fields.byte(Number(message.leadershipTransfer));
    case "PreVoteResponse":
    case "RequestVoteResponse":
      return fields.byte(Number(message.voteGranted));
    case "AppendEntries":
      writeEntryId(fields, message.prevLog);
      return fields.integer(message.leaderCommit);
    case "AppendEntriesResponse":
      if (message.success) return fields.integer(message.matchIndex);
      fields.integer(message.prevLogIndex);
      return writeEntryId(fields, message.hint);
    case "Heartbeat":
      fields.integer(message.leaderCommit);
      fields.integer(message.round);
      return fields.integer(message.time);
    case "HeartbeatResponse":
      fields.integer(message.round);
      fields.byte(Number(message.busy));
      return fields.integer(message.lastApplied);
    case "InstallSnapshot":
      return writeSnapshot(fields, message.snapshot);
    case "InstallSnapshotResponse":
      return fields.integer(message.matchIndex);
    case "SnapshotChunk":
      writeSnapshot(fields, message.snapshot);
      fields.integer(message.chunk);
      return fields.byte(Number(message.done));
    case "SnapshotChunkResponse":
      writeText(fields, message.snapshotId);
      return fields.integer(message.next);
    case "StateRequest":
      return fields.integer(message.minIndex);
    case "SpaceReport":
      fields.byte(SPACE_LEVELS.indexOf(message.level));
      fields.integer(message.windowBytes);
      fields.integer(message.lastApplied);
      return fields.byte(Number(message.refusesSnapshots));
    case "ReadIndex":
      fields.integer(message.request);
      return fields.byte(Number(message.lease));
    case "ReadIndexResponse":
      fields.integer(message.request);
      fields.integer(message.index);
      return fields.integer(message.leaderCommit);
    case "Founding":
      return writeFoundingState(fields, message.state);
    case "TimeoutNow":
      return undefined;
    default:
      return message satisfies never;
  }
}

/**
 * Decodes the body of a frame. Throws `RAFT_BAD_FRAME` unless it is exactly one valid message. Entries and snapshot data are
 * views of `body`, which must not be changed afterwards.
 */
export function decodeMessage(body: Uint8Array): PeerMessage {
  try {
    const fields = new ByteReader(body);
    const message = readMessage(fields);
    check(fields.isAtEnd, "there are bytes after the last field");
    return message;
  } catch (cause) {
    const problem = `invalid peer message: ${messageOf(cause)}`;
    throw new RaftError("RAFT_BAD_FRAME", problem, { cause });
  }
}

function readMessage(fields: ByteReader): PeerMessage {
  const wireType = fields.integer();
  check(fields.integer() === GROUP, "unknown group");
  const from = readName(fields);
  const to = readName(fields);
  if (wireType === WIRE_TYPE.Founding) {
    return { type: "Founding", from, to, state: readFoundingState(fields, from) };
  }
  const term = fields.integer();
  // Only a server that has not seen an election yet is in term 0, and all it can send is a refused PreVote.
  check(
    term > 0 || wireType === WIRE_TYPE.PreVoteResponse,
    "only a PreVoteResponse can have term 0",
  );
  return readFields(wireType, { from, to, term }, fields);
}

function readFields(
  wireType: number,
  { from, to, term }: MessageHeader,
  fields: ByteReader,
): PeerMessage {
  const header = { from, to, term };
  switch (wireType) {
    case WIRE_TYPE.PreVote:
      return { type: "PreVote", ...header, lastLog: readEntryId(fields, term) };
    case WIRE_TYPE.PreVoteResponse: {
      const voteGranted = readFlag(fields);
      check(term > 0 || !voteGranted, "a vote cannot be granted in term 0");
      return { type: "PreVoteResponse", ...header, voteGranted };
    }
    case WIRE_TYPE.RequestVote: {
      const lastLog = readEntryId(fields, term);
      return { type: "RequestVote", ...header, lastLog, leadershipTransfer: readFlag(fields) };
    }
    case WIRE_TYPE.RequestVoteResponse:
      return { type: "RequestVoteResponse", ...header, voteGranted: readFlag(fields) };
    case WIRE_TYPE.AppendEntries: {
      const prevLog = readEntryId(fields, term);
      const leaderCommit = fields.integer();
      const entries = decodeEntries(fields.bytes());
      checkEntries(entries, prevLog, term);
      return { type: "AppendEntries", from, to, term, prevLog, leaderCommit, entries };
    }
    case WIRE_TYPE.AppendEntriesSuccess: {
      const matchIndex = fields.integer();
      return { type: "AppendEntriesResponse", from, to, term, success: true, matchIndex };
    }
    case WIRE_TYPE.AppendEntriesRefusal: {
      const prevLogIndex = fields.integer();
      const hint = readEntryId(fields, term);
      return { type: "AppendEntriesResponse", ...header, success: false, prevLogIndex, hint };
    }
    case WIRE_TYPE.Heartbeat: {
      const leaderCommit = fields.integer();
      const round = fields.integer();
      return { type: "Heartbeat", from, to, term, leaderCommit, round, time: fields.integer() };
    }
    case WIRE_TYPE.HeartbeatResponse:
      return readHeartbeatResponse(header, fields);
    case WIRE_TYPE.TimeoutNow:
      return { type: "TimeoutNow", ...header };
    case WIRE_TYPE.InstallSnapshot:
      return { type: "InstallSnapshot", ...header, snapshot: readSnapshot(fields, term) };
    case WIRE_TYPE.InstallSnapshotResponse:
      return { type: "InstallSnapshotResponse", ...header, matchIndex: fields.integer() };
    case WIRE_TYPE.ReadIndex:
      return { type: "ReadIndex", ...header, request: fields.integer(), lease: readFlag(fields) };
    case WIRE_TYPE.ReadIndexResponse:
      return { type: "ReadIndexResponse", ...header, ...readIndexes(fields) };
    case WIRE_TYPE.SnapshotChunk:
      return readSnapshotChunk(header, fields);
    case WIRE_TYPE.SnapshotChunkResponse: {
      const snapshotId = readText(fields);
      return { type: "SnapshotChunkResponse", ...header, snapshotId, next: fields.integer() };
    }
    case WIRE_TYPE.StateRequest:
      return { type: "StateRequest", ...header, minIndex: fields.integer() };
    case WIRE_TYPE.SpaceReport:
      return readSpaceReport(header, fields);
    default:
      throw new TypeError(`unknown message type ${wireType}`);
  }
}

function readHeartbeatResponse({ from, to, term }: MessageHeader, fields: ByteReader): PeerMessage {
  const round = fields.integer();
  const busy = readFlag(fields);
  return { type: "HeartbeatResponse", from, to, term, round, busy, lastApplied: fields.integer() };
}

function readSnapshotChunk(header: MessageHeader, fields: ByteReader): PeerMessage {
  const snapshot = readSnapshot(fields, header.term);
  const chunk = fields.integer();
  const done = readFlag(fields);
  const data = fields.bytes();
  check(data.length <= MAX_CHUNK_BYTES, `the maximum for a chunk is ${MAX_CHUNK_BYTES} bytes`);
  return { type: "SnapshotChunk", ...header, snapshot, chunk, done, data };
}

function readSpaceReport(header: MessageHeader, fields: ByteReader): PeerMessage {
  const level = SPACE_LEVELS[fields.byte()];
  check(level !== undefined, "unknown level of space");
  const windowBytes = fields.integer();
  const lastApplied = fields.integer();
  const refusesSnapshots = readFlag(fields);
  return { type: "SpaceReport", ...header, level, windowBytes, lastApplied, refusesSnapshots };
}

function readIndexes(
  fields: ByteReader,
): Pick<ReadIndexResponse, "request" | "index" | "leaderCommit"> {
  const request = fields.integer();
  const index = fields.integer();
  return { request, index, leaderCommit: fields.integer() };
}

/**
 * Checks what the Log Matching Property relies on (section 5.3): the indexes are consecutive from `prevLog`, and the terms
 * never decrease or exceed the leader's term.
 */
function checkEntries(entries: readonly Entry[], prevLog: EntryId, leaderTerm: Term): void {
  let previous = prevLog;
  for (const entry of entries) {
    check(entry.index === previous.index + 1, "the indexes of the entries must be consecutive");
    check(
      entry.term >= previous.term && entry.term >= 1 && entry.term <= leaderTerm,
      "the terms of the entries must not decrease or exceed the leader's term",
    );
    previous = entry;
  }
}
