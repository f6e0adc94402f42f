/**
 * Frames of requests from a client to a node. Every operation is a request, so encoding must be fast: requests have a fixed
 * layout, are written directly into the frame, and are read from it without copying.
 *
 * ```
 * 0         1                              5
 * | version | number of requests (32 bits) | request ...                            a frame
 * | kind | id (64 bits) | queue timeout (32 bits) | body length (32 bits) | body |  a request; integers are big-endian
 * ```
 *
 * The ids of a connection increase. The response to a request repeats its id. The body of a proposal is the command. The other
 * bodies are MessagePack. A confirmation comes before its query: `| term (64 bits) | length of the id (16 bits) | id |`.
 *
 * The queue timeout is the time in milliseconds for which a command or a query may wait for its turn (`util/load-shedding.ts`). 0 means no limit.
 */

import { encode } from "../codec/msgpack.ts";
import { readData } from "../codec/msgpack-reader.ts";
import { ByteReader, ByteWriter } from "../codec/bytes.ts";
import { messageOf, rejection } from "../errors.ts";
import { sessionCommandBytes, writeSessionCommand } from "../codec/sessions.ts";
import type { SessionCommand } from "../codec/sessions.ts";
import { excessOf, NOT_PLAIN } from "./encoded-result.ts";
import {
  badFrame,
  MAX_CLIENT_FRAME_BYTES,
  MAX_ITEMS_PER_FRAME,
  PROTOCOL_VERSION,
  TARGET_FRAME_BYTES,
} from "./responses.ts";
import { anyText, arrayOf, natural, pack, unpackChecked, variants } from "../codec/rules.ts";
import type { Accepted } from "../codec/rules.ts";
import { anything, optional, trueOrFalse } from "../util/check-options.ts";
import type { Confirmation } from "../../core/types.ts";

/** The kinds of queries. A lease read relies on the leader lease instead of a confirmation by a majority. */
export type ReadType = "read" | "lease-read" | "local-read";

interface ReadOf<Query> {
  readonly type: ReadType;
  readonly query: Query;
  /** Only for the type "read". A false confirmation can make the answer stale, and harms no other client. */
  readonly confirmation?: Confirmation | undefined;
}

type RequestOf<Command, Query> =
  /** Append this command to the log. */
  | { readonly type: "propose"; readonly command: Command }
  /** Answer this query. A local read is answered from what the node has applied, which can be arbitrarily old. */
  | ReadOf<Query>
  /** Return the status of the node. */
  | { readonly type: "status" }
  /** Answer as soon as the node has applied everything that was committed just now. This shows that it still takes part in the cluster. */
  | { readonly type: "ping" }
  /** Cancel the waiting requests whose ids are listed in `query`. */
  | { readonly type: "cancel"; readonly query: Query }
  /** Describe the node for a bug report, as JSON. */
  | { readonly type: "diagnose" }
  /** Change the members or the leader, as `MemberRequest` describes. */
  | { readonly type: "members"; readonly query: Query }
  /** Return this part of a backup. Part 0 describes the backup and begins a new one. */
  | { readonly type: "backup"; readonly part: number }
  /** Like part 0 of a backup, but without asking a leader. The state can be arbitrarily old. */
  | { readonly type: "local-backup" }
  /** Take the next bytes of the state for the request `restore`, at most `TARGET_FRAME_BYTES`. No bytes mean that it is complete. */
  | { readonly type: "upload"; readonly state: Uint8Array };

/** A request that has no id yet. The query is already encoded in MessagePack. */
export type RequestBody = RequestOf<SessionCommand, Uint8Array>;

/** A request to send. Without `queueTimeoutMs`, it may wait for any time. */
export interface TimedRequest {
  readonly body: RequestBody;
  readonly queueTimeoutMs?: number;
}

/** The queue timeout of a command that passes the waiting ones, and is never refused. */
export const URGENT: number = 2 ** 32 - 1;

/** A received request. The command is still encoded. No other unanswered request of the connection has the same id. */
export type ClientRequest = { readonly id: number; queueTimeoutMs?: number } & (
  | Exclude<RequestOf<Uint8Array, unknown>, { readonly type: ReadType }>
  /** A read. `bytes` is the size of its encoded query. */
  | (ReadOf<unknown> & { readonly bytes?: number })
  /** A request that this version does not know, sent by a newer client. */
  | { readonly type: "unknown"; readonly kind: number }
);

/** The number of each kind of request on the wire. */
export const KINDS = {
  propose: 0,
  read: 1,
  status: 2,
  "local-read": 3,
  "lease-read": 4,
  members: 5,
  ping: 6,
  cancel: 7,
  "confirmed-read": 9,
  backup: 16,
  diagnose: 17,
  "local-backup": 18,
  upload: 19,
} as const;

const KNOWN_KINDS: ReadonlySet<number> = new Set(Object.values(KINDS));

/** Maximum size of a query in bytes. It limits the effort of decoding: any client can send MessagePack. */
export const MAX_QUERY_BYTES: number = 16 * 1024;

const FRAME_HEAD_BYTES = 5;
const REQUEST_HEAD_BYTES = 17;
const CONFIRMATION_HEAD_BYTES = 10;
/** Size of the body of a backup request, which is the number of a part. */
const PART_BYTES = 8;

/** Encodes requests in their order, in as few frames as the limits allow. The requests get consecutive ids, starting at `firstId`. */
export function encodeRequests(
  requests: readonly TimedRequest[],
  firstId: number,
): readonly Uint8Array[] {
  const frames: Uint8Array[] = [];
  for (let begin = 0; begin < requests.length;) {
    let bytes = FRAME_HEAD_BYTES;
    let end = begin;
    for (const { body } of requests.slice(begin, begin + MAX_ITEMS_PER_FRAME)) {
      const size = REQUEST_HEAD_BYTES + bodyBytes(body);
      if (end > begin && bytes + size > TARGET_FRAME_BYTES) break;
      bytes += size;
      end += 1;
    }
    frames.push(frameOf(requests.slice(begin, end), firstId + begin, bytes));
    begin = end;
  }
  return frames;
}

/** Decodes a frame of requests. Throws `RAFT_BAD_FRAME` if it is invalid. Commands can be views of the frame. */
export function decodeRequests(frame: Uint8Array): readonly ClientRequest[] {
  if (frame.length > MAX_CLIENT_FRAME_BYTES)
    throw badFrame(`has ${frame.length} bytes; the maximum is ${MAX_CLIENT_FRAME_BYTES}`);
  const reader = new ByteReader(frame);
  const version = reader.byte();
  if (version !== PROTOCOL_VERSION)
    throw badFrame(`has version ${version}, not ${PROTOCOL_VERSION}`);
  const count = reader.uint32();
  if (count === 0 || count > MAX_ITEMS_PER_FRAME)
    throw badFrame(`announces ${count} requests; 1 to ${MAX_ITEMS_PER_FRAME} are allowed`);
  const requests: ClientRequest[] = [];
  for (let queryBytes = 0; requests.length < count;) {
    const kind = reader.byte();
    const id = reader.integer();
    const queueTimeoutMs = reader.uint32();
    const body = reader.bytes(reader.uint32());
    // Decoded queries can be fifty times as large, and 130 times if they have little besides nested objects.
    if (
      kind !== KINDS.propose &&
      KNOWN_KINDS.has(kind) &&
      (queryBytes += body.length) > TARGET_FRAME_BYTES
    )
      throw badFrame(`contains queries of more than ${TARGET_FRAME_BYTES} bytes`);
    // A view would keep all of a large frame in memory. The client of this package sends each large request alone.
    const needsCopy = count > 1 && frame.length > TARGET_FRAME_BYTES;
    const request = requestFrom(kind, id, needsCopy ? new Uint8Array(body) : body);
    if (queueTimeoutMs > 0) request.queueTimeoutMs = queueTimeoutMs;
    requests.push(request);
  }
  if (!reader.isAtEnd) throw badFrame(`contains more than the announced ${count} requests`);
  return requests;
}

/**
 * The format of administrative requests: change the members or the leader, verify or repair the members' states, or wait for a member.
 * These requests can take long, so they wait on the node like queries that wait for a change.
 */
const memberRequestRule = variants({
  /**
   * Changes the members. `change` can be any value here, because the node validates it. `repeated` means that an earlier attempt may have
   * started the change. A repeated request does not restart a change that was cancelled in the meantime.
   */
  change: { change: anything, repeated: trueOrFalse },
  cancel: {},
  /** Bootstraps a cluster of the instances that the member finds. */
  bootstrap: {},
  /** Like `bootstrap`, with the state of a backup, whose bytes follow in requests of the type `upload`. */
  restore: {
    stateMachine: anyText,
    index: natural,
    term: natural,
    time: natural,
    logBytes: natural,
  },
  /** Waits until the member has caught up. */
  ready: {},
  /**
   * Transfers the leadership. Without a `target`, any member except `from` may lead, so a repeated request changes the leader only once.
   */
  transfer: { target: optional(anyText), from: anyText },
  /** Compares the states of all members. */
  verify: {},
  /** Replaces the state of the member that gets the request. */
  repair: { from: optional(arrayOf(anyText, 64)) },
  /** Waits until the member knows a leader of a higher term. */
  "next-leader": { term: natural },
});

export type MemberRequest = Accepted<typeof memberRequestRule>;

export function encodeMemberRequest(request: MemberRequest): Uint8Array {
  return encode(pack(memberRequestRule, request));
}

/** Checks and converts a decoded request. Throws `RAFT_BAD_FRAME` if it is invalid. */
export function memberRequestFrom(value: unknown): MemberRequest {
  return unpackChecked(memberRequestRule, "request to change members", value);
}

function frameOf(requests: readonly TimedRequest[], firstId: number, bytes: number): Uint8Array {
  const writer = new ByteWriter(bytes);
  writer.byte(PROTOCOL_VERSION);
  writer.uint32(requests.length);
  let id = firstId;
  for (const { body, queueTimeoutMs = Infinity } of requests) {
    const confirmation = body.type === "read" ? body.confirmation : undefined;
    writer.byte(KINDS[confirmation === undefined ? body.type : "confirmed-read"]);
    writer.integer(id);
    writer.uint32(queueTimeoutMs > URGENT ? 0 : Math.max(1, Math.ceil(queueTimeoutMs)));
    writer.uint32(bodyBytes(body));
    if (confirmation !== undefined) {
      const length = Buffer.byteLength(confirmation.id);
      writer.integer(confirmation.term);
      writer.uint16(length);
      writer.text(confirmation.id, length);
    }
    if (body.type === "propose") writeSessionCommand(writer, body.command);
    else if (body.type === "backup") writer.integer(body.part);
    else if (body.type === "upload") writer.bytesOf(body.state);
    else if ("query" in body) writer.bytesOf(body.query);
    id += 1;
  }
  return writer.bytes;
}

export function bodyBytes(body: RequestBody): number {
  switch (body.type) {
    case "propose":
      return sessionCommandBytes(body.command);
    case "read":
      if (body.confirmation === undefined) return body.query.length;
      return CONFIRMATION_HEAD_BYTES + Buffer.byteLength(body.confirmation.id) + body.query.length;
    case "lease-read":
    case "local-read":
    case "members":
    case "cancel":
      return body.query.length;
    case "status":
    case "ping":
    case "diagnose":
    case "local-backup":
      return 0;
    case "backup":
      return PART_BYTES;
    case "upload":
      return body.state.length;
  }
}

function requestFrom(kind: number, id: number, body: Uint8Array): ClientRequest {
  if (kind === KINDS.propose && body.length > 0) return { type: "propose", id, command: body };
  const bytes = body.length;
  if (kind === KINDS.read) return { type: "read", id, query: queryIn(body), bytes };
  if (kind === KINDS["local-read"]) return { type: "local-read", id, query: queryIn(body), bytes };
  if (kind === KINDS["lease-read"]) return { type: "lease-read", id, query: queryIn(body), bytes };
  if (kind === KINDS["confirmed-read"]) {
    const reader = new ByteReader(body);
    const confirmation = { term: reader.integer(), id: reader.text(reader.uint16()) };
    return { type: "read", id, query: queryIn(reader.bytes()), bytes, confirmation };
  }
  if (kind === KINDS.members) return membersOrUnknown(id, queryIn(body));
  if (kind === KINDS.cancel) return { type: "cancel", id, query: queryIn(body) };
  if (kind === KINDS.ping && body.length === 0) return { type: "ping", id };
  if (kind === KINDS.status && body.length === 0) return { type: "status", id };
  if (kind === KINDS.diagnose && body.length === 0) return { type: "diagnose", id };
  if (kind === KINDS["local-backup"] && body.length === 0) return { type: "local-backup", id };
  if (kind === KINDS.upload) return { type: "upload", id, state: body };
  if (kind === KINDS.backup && body.length === PART_BYTES)
    return { type: "backup", id, part: new ByteReader(body).integer() };
  if (!KNOWN_KINDS.has(kind)) return { type: "unknown", id, kind };
  throw badFrame("contains an invalid request");
}

/**
 * Returns a `members` request, or an `unknown` request if the query is not understood. A newer client then gets a refusal and keeps its
 * connection.
 */
function membersOrUnknown(id: number, query: unknown): ClientRequest {
  try {
    memberRequestFrom(query);
    return { type: "members", id, query };
  } catch {
    return { type: "unknown", id, kind: KINDS.members };
  }
}

function queryIn(body: Uint8Array): unknown {
  if (body.length > MAX_QUERY_BYTES)
    throw badFrame(`contains a query of ${body.length} bytes; the maximum is ${MAX_QUERY_BYTES}`);
  return readData(body);
}

/** Encodes a query. Throws `RAFT_INVALID_COMMAND` or `RAFT_TOO_LARGE`. */
export function encodeQuery(query: unknown): Uint8Array {
  let bytes: Uint8Array;
  try {
    // The member would close the connection, which other calls share.
    if (excessOf(query) === NOT_PLAIN)
      throw new TypeError("it is too deep, or has a typed array or a Map with an object as a key");
    bytes = encode(query);
  } catch (cause) {
    const text = `the query is not plain data: ${messageOf(cause)}`;
    throw rejection("RAFT_INVALID_COMMAND", text, { cause });
  }
  limitSize("query", bytes, MAX_QUERY_BYTES);
  return bytes;
}

/** Throws `RAFT_TOO_LARGE`. */
export function limitSize(what: string, { length }: { length: number }, max: number): void {
  if (length <= max) return;
  throw rejection("RAFT_TOO_LARGE", `the ${what} has ${length} bytes; the maximum is ${max}`);
}
