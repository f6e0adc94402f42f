/**
 * The protocol between a client and a node. Both send frames over a `Connection`. The frames of the client contain
 * requests (`requests.ts`). Those of the node are MessagePack arrays of the protocol version and a list of responses. A
 * response repeats the id of its request. Responses can arrive in any order.
 *
 * A request can wait for a change without a time limit. The node then says so, and both sides stop counting it as in flight. It
 * ends with its response, with a `cancel` or with the connection. A client that hears nothing for a while sends a `ping`.
 *
 * First of all, and whenever the members change, the node says to which cluster it belongs, and which state machine it runs. The client
 * sends nothing before that, so that no request reaches another cluster or another state machine. The node also says how far its log has
 * got, at the start and before each response that depends on later entries (`client/known-cluster.ts`).
 *
 * The two sides can have different builds. Later builds can add fields to what a node says about itself and about the cluster. A client
 * ignores unknown fields.
 *
 * Received frames are checked while they are decoded. An invalid frame closes its connection and has no other effect.
 */

import { arrayFrom, decode, encode, naturalFrom, roughSizeOf } from "../codec/msgpack.ts";
import {
  anyText,
  arrayOf,
  checked,
  namedFields,
  natural,
  textOf,
  variants,
} from "../codec/rules.ts";
import { toSmallText } from "../codec/sizes.ts";
import { fromText } from "../codec/values.ts";
import type { LogIndex, Term } from "../../core/types.ts";
import { ERROR_CODES, RaftError, type LeaderHint } from "../errors.ts";
import { oneOf, optional, trueOrFalse } from "../util/check-options.ts";
import { SHED } from "../util/load-shedding.ts";
import { isRefusal, Refusal } from "../util/refusal.ts";

/** Version of the protocol, at the start of every frame. Frames with another version are rejected. */
export const PROTOCOL_VERSION: number = 19;

/** Maximum size of a frame with several requests or responses, in bytes. A frame with only one can be larger. */
export const TARGET_FRAME_BYTES: number = 128 * 1024;

/** Maximum size of a received frame in bytes. The largest frames are responses to batches. */
export const MAX_CLIENT_FRAME_BYTES: number = 16 * 1024 * 1024;

/** Maximum size of a command that a client sends, in bytes. Leaves enough room for the rest of the frame. */
export const MAX_COMMAND_BYTES: number = MAX_CLIENT_FRAME_BYTES / 2;

/** Maximum number of requests or responses in a frame. */
export const MAX_ITEMS_PER_FRAME = 1024;

/** Maximum number of characters of a `Refusal` in an error. No limit of bytes applies to the errors that wait to be sent. */
const MAX_REFUSAL_LENGTH = 1000;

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
  /** Name of the state machine. */
  readonly stateMachine: string;
  /** The node that sent this information. */
  readonly sender: Sender;
  /** See `exact-query.ts`. */
  readonly takesExactQueries?: boolean | undefined;
}

/**
 * Identifies the node at the other end of a connection. A client uses this to ask other members whether a new leader has replaced the node.
 */
export interface Sender extends LeaderHint {
  /** The node's term at the time of sending. */
  readonly term: Term;
  /** Maximum random delay in milliseconds before the client asks other members, so that not all clients connect at once. */
  readonly spreadMs: number;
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

/** The codes that start an encoded `DoneResponse`, `TimelineInfo`, and response with `SHED`. These items are frequent, so they are sent as arrays. */
const DONE = 0;
const TIMELINE = 1;
const LATE = 2;

export const leaderHintRule = namedFields({
  id: anyText,
  address: textOf(1, MAX_CLIENT_FRAME_BYTES),
});

/** The answer to the request `next-leader`. */
export const nextLeaderRule = namedFields({
  clusterUid: anyText,
  term: natural,
  leader: leaderHintRule,
});

/** The wire format of all other items. They are sent as maps. */
const itemRule = variants({
  failed: {
    id: natural,
    code: anyText,
    message: anyText,
    outcome: optional(oneOf("rejected", "unknown")),
    leader: optional(leaderHintRule),
    refusal: optional(anyText),
  },
  waiting: { ids: arrayOf(natural) },
  cluster: {
    clusterUid: anyText,
    addresses: arrayOf(anyText, MAX_ADDRESSES),
    stateMachine: anyText,
    sender: namedFields({ id: anyText, address: anyText, term: natural, spreadMs: natural }),
    takesExactQueries: optional(trueOrFalse),
  },
});

/** Encodes responses in their order, in as few frames as the limits allow. Each frame is encoded when it is requested. */
export function* encodeResponses(responses: readonly NodeItem[]): Generator<Uint8Array> {
  for (let first = 0; first < responses.length;) {
    const items = itemsOfFrame(responses, first);
    yield encode([PROTOCOL_VERSION, items]);
    first += items.length;
  }
}

/** Packs as many responses as fit into one frame, starting at `first`. This code would be slower inside the generator. */
function itemsOfFrame(responses: readonly NodeItem[], first: number): readonly unknown[] {
  const items: unknown[] = [];
  let size = 0;
  for (const response of responses.slice(first, first + MAX_ITEMS_PER_FRAME)) {
    const item = packItem(response);
    size += roughSizeOf(item);
    if (size > TARGET_FRAME_BYTES && items.length > 0) break;
    items.push(item);
  }
  return items;
}

/** Decodes a frame of responses. Throws `RAFT_BAD_FRAME` if it is invalid. Bytes in values are views of the frame. */
export function decodeResponses(frame: Uint8Array): readonly NodeItem[] {
  return itemsOf(frame).map(itemFrom);
}

function itemsOf(frame: Uint8Array): readonly unknown[] {
  if (frame.length > MAX_CLIENT_FRAME_BYTES)
    throw badFrame(`has ${frame.length} bytes; the maximum is ${MAX_CLIENT_FRAME_BYTES}`);
  const parts = arrayFrom(decode(frame));
  if (parts[0] !== PROTOCOL_VERSION)
    throw badFrame(`has version ${String(parts[0])}, not ${PROTOCOL_VERSION}`);
  const items = arrayFrom(parts[1]);
  if (parts.length !== 2 || items.length === 0 || items.length > MAX_ITEMS_PER_FRAME) {
    throw badFrame(`must contain 1 to ${MAX_ITEMS_PER_FRAME} responses and nothing else`);
  }
  return items;
}

function packItem(item: NodeItem): unknown {
  if (item.type === "done") return [DONE, item.id, item.index, item.value];
  if (item.type === "timeline")
    return [TIMELINE, item.index, item.marks.map(({ index, hash }) => [index, hash])];
  if (item.type === "cluster")
    return { ...item, addresses: item.addresses.slice(0, MAX_ADDRESSES) };
  if (item.type !== "failed") return item;
  if (item.error === SHED) return [LATE, item.id];
  const { code, message, outcome, leader, cause } = item.error;
  const failed = { type: "failed", id: item.id, code, message, outcome, leader };
  const refusal = textOfRefusal(cause);
  // Even an empty field would change the bytes of all other failures.
  return refusal === undefined ? failed : { ...failed, refusal };
}

/** Returns `undefined` unless `cause` is a `Refusal` that can be sent. The message of the error still has its code then. */
function textOfRefusal(cause: unknown): string | undefined {
  try {
    const text = isRefusal(cause) ? toSmallText("refusal", [cause.code, cause.fields]) : undefined;
    return text !== undefined && text.length <= MAX_REFUSAL_LENGTH ? text : undefined;
  } catch {
    return undefined;
  }
}

function refusalFrom(text: string): Refusal {
  try {
    return new Refusal(...(fromText(text, "new") as ConstructorParameters<typeof Refusal>));
  } catch {
    throw badFrame("contains an invalid refusal");
  }
}

function itemFrom(packed: unknown): NodeItem {
  if (Array.isArray(packed)) return frequentItemFrom(packed);
  const item = checked(itemRule, "response", packed);
  if (item.type !== "failed") return item;
  const { id, code, message, outcome, leader, refusal } = item;
  const cause = refusal === undefined ? undefined : refusalFrom(refusal);
  const known = ERROR_CODES.find((each) => each === code);
  // The node may be newer and use codes that this version does not know. Only the outcome matters then.
  const text = known === undefined ? `${code}: ${message}` : message;
  return {
    type: "failed",
    id,
    error: new RaftError(known ?? "RAFT_INTERNAL", text, { outcome, leader, cause }),
  };
}

function frequentItemFrom(parts: readonly unknown[]): ClientResponse | TimelineInfo {
  const [code, first, second, value] = parts;
  if (code === DONE && parts.length === 4)
    return { type: "done", id: naturalFrom(first), index: naturalFrom(second), value };
  if (code === LATE && parts.length === 2)
    return { type: "failed", id: naturalFrom(first), error: SHED };
  if (code !== TIMELINE) throw badFrame("contains an invalid response");
  const marks = arrayFrom(second).map((mark) => {
    const [index, hash] = arrayFrom(mark);
    return { index: naturalFrom(index), hash: naturalFrom(hash) };
  });
  return { type: "timeline", index: naturalFrom(first), marks };
}

export function badFrame(problem: string): RaftError {
  return new RaftError("RAFT_BAD_FRAME", `the client frame ${problem}`);
}
