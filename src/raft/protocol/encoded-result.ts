/**
 * The results and answers of any state machine, in the form that its clients receive. They are encoded as soon as the state
 * machine returns them, because they may be a part of its state, which later commands change.
 */

import { isDate } from "node:util/types";
import { MAX_DATA_DEPTH, readData } from "../codec/msgpack-reader.ts";
import { detached, encode, malformed } from "../codec/msgpack.ts";
import { isStackOverflow } from "../errors.ts";
import { isObject } from "../util/objects.ts";
import { MAX_CLIENT_FRAME_BYTES } from "./responses.ts";

/**
 * A value in MessagePack, or a text that says why the value cannot be sent. The problem is not thrown, because an exception would stop
 * every member, and would do so again after each restart.
 */
export type EncodedResult = Uint8Array | string;

/** Maximum size of an encoded value in bytes. Leaves enough room for the rest of the frame. */
const MAX_RESULT_BYTES: number = MAX_CLIENT_FRAME_BYTES / 2;

export const NOT_PLAIN = "it is not plain data";

export function encodeResult(value: unknown): EncodedResult {
  let bytes: Uint8Array;
  try {
    const excess = excessOf(value);
    if (excess !== undefined) return excess;
    bytes = encode(value);
  } catch (error) {
    // Rethrow a stack overflow. Sessions keep this result, so it must not depend on the stack size, which differs between members.
    if (isStackOverflow(error)) throw error;
    return NOT_PLAIN;
  }
  // The copy is necessary: a view would keep a larger buffer in memory.
  if (bytes.length <= MAX_RESULT_BYTES) return new Uint8Array(bytes);
  return `it has ${bytes.length} bytes; the maximum is ${MAX_RESULT_BYTES}`;
}

/** Returns an answer. Throws if it certainly cannot be sent. */
export function checkAnswer(answer: unknown): unknown {
  const excess = excessOf(answer);
  if (excess === undefined) return answer;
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

/** Returns why a value cannot be sent, if its form or its minimum size show that. It stops at the limits, and copies nothing. */
export function excessOf(value: unknown): string | undefined {
  const room = roomAfter(value, MAX_RESULT_BYTES, 0);
  if (room >= 0) return undefined;
  return room === -Infinity
    ? NOT_PLAIN
    : `it has more than the maximum of ${MAX_RESULT_BYTES} bytes`;
}

/** Subtracts the minimum size of a value from `room`. Returns `-Infinity` if the value is too deep, or would not be decoded. */
function roomAfter(value: unknown, room: number, depth: number): number {
  if (typeof value === "string") return room - 1 - value.length;
  if (typeof value === "number") return room - (value % 1 !== 0 ? 9 : value > 255 ? 3 : 1);
  if (!isObject(value)) return room - 1;
  // Refuse typed arrays with wider items. They would come back as bytes.
  if (ArrayBuffer.isView(value))
    return value["length"] === value.byteLength ? room - 1 - value.byteLength : -Infinity;
  if (depth === MAX_DATA_DEPTH) return -Infinity;
  let left = room - 1;
  if (Array.isArray(value))
    for (let at = 0; at < value.length && left >= 0; at += 1)
      left = roomAfter(value[at], left, depth + 1);
  else if (value instanceof Map || value instanceof Set) {
    for (const [key, item] of value.entries()) {
      // A key of a `Map` arrives as the name of a field.
      if (value instanceof Map) left = isObject(key) ? -Infinity : roomAfter(key, left, depth);
      if ((left = roomAfter(item, left, depth + 1)) < 0) break;
    }
  } else {
    // msgpackr uses the method `toJSON` of a class.
    const hasJson = value.constructor !== Object && !isDate(value);
    const json: unknown =
      hasJson && typeof value["toJSON"] === "function" ? value["toJSON"]() : value;
    if (json !== value) return roomAfter(json, room, depth + 1);
    for (const key in value)
      if ((left = roomAfter(value[key], left - 1 - key.length, depth + 1)) < 0) break;
  }
  return left;
}
