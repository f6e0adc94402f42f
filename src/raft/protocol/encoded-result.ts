/**
 * The results and answers of any state machine, in the form that its clients receive. They are encoded as soon as the state
 * machine returns them, because they may be a part of its state, which later commands change.
 */

import { MAX_DATA_DEPTH, readData } from "../codec/msgpack-reader.ts";
import { detached, encode, malformed } from "../codec/msgpack.ts";
import { isStackOverflow } from "../errors.ts";
import { isObject } from "../util/check-options.ts";
import { MAX_CLIENT_FRAME_BYTES } from "./responses.ts";

/**
 * A value in MessagePack, or a text that says why the value cannot be sent. The problem is not thrown, because an exception would stop
 * every member, and would do so again after each restart.
 */
export type EncodedResult = Uint8Array | string;

/** Maximum size of an encoded value in bytes. Leaves enough room for the rest of the frame. */
const MAX_RESULT_BYTES: number = MAX_CLIENT_FRAME_BYTES / 2;

const NOT_PLAIN = "it is not plain data";

export function encodeResult(value: unknown): EncodedResult {
  let bytes: Uint8Array;
  try {
    const excess = excessOf(value);
    if (excess !== undefined) return excess;
    bytes = encode(value);
  } catch (error) {
    // Sessions keep this result, so it must not depend on the size of the stack.
    if (isStackOverflow(error)) throw error;
    return NOT_PLAIN;
  }
  // The copy is necessary: a view would keep a larger buffer in memory.
  if (bytes.length <= MAX_RESULT_BYTES) return new Uint8Array(bytes);
  return `it has ${bytes.length} bytes; the maximum is ${MAX_RESULT_BYTES}`;
}

/** Returns an answer. Throws if it is certainly too large to be sent. */
export function checkAnswer(answer: unknown): unknown {
  const excess = excessOf(answer);
  if (excess === undefined || excess === NOT_PLAIN) return answer;
  throw new RangeError(`the answer cannot be sent: ${excess}`);
}

/** Like `encodeResult`, but for plain data that never changes. Objects and arrays are returned as they are, without encoding. */
export function encodeImmutable(value: unknown): EncodedResult | object {
  return isObject(value) && !(value instanceof Uint8Array) ? value : encodeResult(value);
}

/**
 * Decodes a result that a node has sent. Returns `{ problem }` if the node could not encode the value. Throws `RAFT_BAD_FRAME` if the
 * result has an unexpected form, for example because the node runs a different state machine than the client expects.
 */
export function decodeResult(
  encoded: unknown,
): { readonly value: unknown } | { readonly problem: string } {
  if (typeof encoded === "string") return { problem: encoded };
  if (!isObject(encoded)) throw malformed("result of a state machine");
  if (!(encoded instanceof Uint8Array)) return { value: detached(encoded) };
  // Decoded bytes are views. Without the copy, they would keep the whole frame in memory.
  return { value: readData(new Uint8Array(encoded)) };
}

/** Returns why a value cannot be sent, if its depth or its minimum size show that. It stops at the limits, and copies nothing. */
function excessOf(value: unknown): string | undefined {
  const room = roomAfter(value, MAX_RESULT_BYTES, 0);
  if (room >= 0) return undefined;
  return room === -Infinity
    ? NOT_PLAIN
    : `it has more than the maximum of ${MAX_RESULT_BYTES} bytes`;
}

/** Subtracts the minimum size of a value from `room`. Returns `-Infinity` if the value is too deep, as one that contains itself is. */
function roomAfter(value: unknown, room: number, depth: number): number {
  if (typeof value === "string") return room - 1 - value.length;
  if (typeof value === "number") return room - (value % 1 !== 0 ? 9 : value > 255 ? 3 : 1);
  if (!isObject(value)) return room - 1;
  if (ArrayBuffer.isView(value)) return room - 1 - value.byteLength;
  if (depth === MAX_DATA_DEPTH) return -Infinity;
  let left = room - 1;
  if (Array.isArray(value))
    for (let at = 0; at < value.length && left >= 0; at += 1)
      left = roomAfter(value[at], left, depth + 1);
  else if (value instanceof Map || value instanceof Set) {
    for (const [key, item] of value.entries())
      if (
        (left = roomAfter(
          item,
          value instanceof Map ? roomAfter(key, left, depth + 1) : left,
          depth + 1,
        )) < 0
      )
        break;
  } else
    for (const key in value)
      if ((left = roomAfter(value[key], left - 1 - key.length, depth + 1)) < 0) break;
  return left;
}
