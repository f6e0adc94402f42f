/**
 * The protocol between a client and a node. Both send frames over a `Connection`. The frames of the client contain
 * requests (`requests.ts`). Those of the node are MessagePack arrays of the protocol version and a list of responses. A
 * response repeats the id of its request. Responses can arrive in any order.
 *
 * A request can wait for a change without a time limit. The node then says so, and both sides stop counting it as in flight. It
 * ends with its response, with a `cancel` or with the connection. A client that hears nothing for a while sends a `ping`.
 *
 * First of all, and whenever the members change, the node says to which cluster it belongs, and which state machine it
 * runs. The client sends nothing before that, so that no request reaches another cluster or another state machine.
 * The node also says how far its log has got, at the start and before the responses that show more of it (`client/known-cluster.ts`).
 *
 * The two sides can have different builds. Later ones can add fields to what a node says about itself and about the cluster: a
 * client ignores those that it does not know.
 *
 * Received frames are checked while they are decoded. An invalid frame closes its connection and has no other effect.
 */

import { arrayFrom, decode, encode, naturalFrom } from "../codec/msgpack.ts";
import type { LogIndex } from "../core/types.ts";
import { ERROR_CODES, RaftError } from "../errors.ts";
import type { LeaderHint, Outcome } from "../errors.ts";

/** Version of the protocol, at the start of every frame. Frames with another version are rejected. */
export const PROTOCOL_VERSION: number = 9;

/** Maximum size of a frame with several requests or responses, in bytes. A single one can be larger. */
export const TARGET_FRAME_BYTES: number = 128 * 1024;

/** Maximum size of a received frame in bytes. The largest frames are responses to batches. */
export const MAX_CLIENT_FRAME_BYTES: number = 16 * 1024 * 1024;

/** Maximum size of a command that a client sends, in bytes. Leaves enough room for the rest of the frame. */
export const MAX_COMMAND_BYTES: number = MAX_CLIENT_FRAME_BYTES / 2;

/** Maximum number of requests or responses in a frame. */
export const MAX_ITEMS_PER_FRAME = 1024;

/** Maximum number of requests of one client that wait for a change. */
export const MAX_WAITING = 32_768;

/** Maximum number of members whose addresses a node sends to its clients. */
export const MAX_ADDRESSES = 32;

/** Maximum number of marks that a node keeps and sends. */
export const MAX_MARKS = 128;

/** The response to a request that was executed. */
export interface DoneResponse {
  readonly type: "done";
  readonly id: number;
  readonly index: LogIndex;
  /** Plain data. The client must check its structure. */
  readonly value: unknown;
}

export type ClientResponse =
  DoneResponse | { readonly type: "failed"; readonly id: number; readonly error: RaftError };

/** The cluster of a node. It is not the response to any request. */
export interface ClusterInfo {
  readonly type: "cluster";
  /** Random id of the cluster, or `""` if the node has none yet. */
  readonly clusterUid: string;
  /** The addresses of the members, at most `MAX_ADDRESSES`. */
  readonly addresses: readonly string[];
  /** Name of the state machine. `undefined` if the node is too old to say it. */
  readonly stateMachine?: string | undefined;
}

/** Identifies the command at a log index. */
export interface Mark {
  readonly index: LogIndex;
  readonly hash: number;
}

/** The part of the log that a node has applied. It is not the response to any request. */
export interface TimelineInfo {
  readonly type: "timeline";
  /** A log index that the node has applied. */
  readonly index: LogIndex;
  /** The marks up to this index that were not sent before on this connection. If there are `MAX_MARKS`, earlier ones may be missing. */
  readonly marks: readonly Mark[];
}

/** The requests that have begun to wait for a change. Their responses come later. */
interface WaitingInfo {
  readonly type: "waiting";
  readonly ids: readonly number[];
}

/** An item in a frame of a node. */
export type NodeItem = ClientResponse | WaitingInfo | ClusterInfo | TimelineInfo;

const DONE = 0;
const FAILED = 1;
const CLUSTER = 2;
const TIMELINE = 3;
const WAITING = 4;

/**
 * Encodes responses in their order, in as few frames as the limits allow. Each frame is encoded when it is requested.
 */
export function* encodeResponses(responses: readonly NodeItem[]): Generator<Uint8Array> {
  for (let first = 0; first < responses.length;) {
    const items = itemsOfFrame(responses, first);
    yield encode([PROTOCOL_VERSION, items]);
    first += items.length;
  }
}

/** Returns as many responses, from `first` on, as a frame can contain. This is not a part of the generator, where it would be slower. */
function itemsOfFrame(responses: readonly NodeItem[], first: number): readonly unknown[] {
  const items: unknown[] = [];
  let size = 0;
  for (const response of responses.slice(first, first + MAX_ITEMS_PER_FRAME)) {
    const item = responseToArray(response);
    size += roughSizeOf(item);
    if (size > TARGET_FRAME_BYTES && items.length > 0) break;
    items.push(item);
  }
  return items;
}

/** Decodes a frame of responses. Throws `RAFT_BAD_FRAME` if it is invalid. Bytes in values are views of the frame. */
export function decodeResponses(frame: Uint8Array): readonly NodeItem[] {
  return itemsOf(frame).map(responseFrom);
}

/**
 * Estimates the encoded size of plain data in bytes. Text can take up to three times as much, and small values slightly
 * less.
 */
export function roughSizeOf(value: unknown): number {
  if (typeof value === "number") return 8;
  if (typeof value === "string" || value instanceof Uint8Array) return value.length;
  if (typeof value !== "object" || value === null) return 1;
  const parts: readonly unknown[] = Array.isArray(value) ? value : Object.values(value);
  let size = 1;
  // This runs for the result of each command, and an iterator is slower in a recursive function.
  for (let at = 0; at < parts.length; at += 1) size += roughSizeOf(parts[at]);
  return size;
}

function itemsOf(frame: Uint8Array): readonly unknown[] {
  if (frame.length > MAX_CLIENT_FRAME_BYTES)
    throw badFrame(`has ${frame.length} bytes; the maximum is ${MAX_CLIENT_FRAME_BYTES}`);
  const fields = arrayFrom(decode(frame));
  if (fields[0] !== PROTOCOL_VERSION)
    throw badFrame(`has version ${String(fields[0])}, not ${PROTOCOL_VERSION}`);
  const items = arrayFrom(fields[1]);
  if (fields.length !== 2 || items.length === 0 || items.length > MAX_ITEMS_PER_FRAME) {
    throw badFrame(`must contain 1 to ${MAX_ITEMS_PER_FRAME} responses and nothing else`);
  }
  return items;
}

function responseToArray(response: NodeItem): readonly unknown[] {
  if (response.type === "cluster")
    return [
      CLUSTER,
      response.clusterUid,
      response.addresses.slice(0, MAX_ADDRESSES),
      response.stateMachine,
    ];
  if (response.type === "timeline")
    return [TIMELINE, response.index, response.marks.map(({ index, hash }) => [index, hash])];
  if (response.type === "waiting") return [WAITING, response.ids];
  if (response.type === "done") return [DONE, response.id, response.index, response.value];
  const { code, message, outcome, leader } = response.error;
  return [
    FAILED,
    response.id,
    code,
    message,
    outcome ?? null,
    leader === undefined ? null : [leader.id, leader.address],
  ];
}

function responseFrom(value: unknown): NodeItem {
  const fields = arrayFrom(value);
  if (fields[0] === CLUSTER) return clusterFrom(fields);
  if (fields[0] === TIMELINE) return timelineFrom(fields);
  if (fields[0] === WAITING) return { type: "waiting", ids: arrayFrom(fields[1]).map(naturalFrom) };
  const [type, number, third, fourth] = fields;
  const id = naturalFrom(number);
  if (type === DONE && fields.length === 4) {
    return { type: "done", id, index: naturalFrom(third), value: fourth };
  }
  if (type === FAILED && fields.length === 6)
    return { type: "failed", id, error: errorFrom(fields) };
  throw badFrame("contains an invalid response");
}

function clusterFrom([, clusterUid, list, name]: readonly unknown[]): ClusterInfo {
  const addresses = arrayFrom(list);
  const isValid =
    typeof clusterUid === "string" &&
    addresses.length <= MAX_ADDRESSES &&
    addresses.every((address) => typeof address === "string");
  if (!isValid) throw badFrame("contains an invalid description of the cluster");
  const stateMachine = typeof name === "string" ? name : undefined;
  return { type: "cluster", clusterUid, addresses, stateMachine };
}

function timelineFrom([, index, list]: readonly unknown[]): TimelineInfo {
  const marks = arrayFrom(list).map((mark) => {
    const fields = arrayFrom(mark);
    return { index: naturalFrom(fields[0]), hash: naturalFrom(fields[1]) };
  });
  return { type: "timeline", index: naturalFrom(index), marks };
}

function errorFrom([, , code, message, outcome, leader]: readonly unknown[]): RaftError {
  if (typeof code !== "string" || typeof message !== "string" || !isOutcome(outcome)) {
    throw badFrame("contains an invalid error");
  }
  const options = { outcome: outcome ?? undefined, leader: leaderHintFrom(leader) };
  const known = ERROR_CODES.find((each) => each === code);
  // The node may be newer and use codes that this version does not know. Only the outcome matters then.
  if (known === undefined) return new RaftError("RAFT_INTERNAL", `${code}: ${message}`, options);
  return new RaftError(known, message, options);
}

/**
 * Checks and converts a received leader hint: [id, address], or nil if the leader is unknown. Throws `RAFT_BAD_FRAME`.
 */
export function leaderHintFrom(value: unknown): LeaderHint | undefined {
  if (value === null || value === undefined) return undefined;
  const [id, address, ...rest] = arrayFrom(value);
  if (typeof id !== "string" || typeof address !== "string" || address === "" || rest.length > 0) {
    throw badFrame("contains an invalid leader hint");
  }
  return { id, address };
}

function isOutcome(value: unknown): value is Outcome | null {
  return value === "rejected" || value === "unknown" || value === null;
}

export function badFrame(problem: string): RaftError {
  return new RaftError("RAFT_BAD_FRAME", `the client frame ${problem}`);
}
