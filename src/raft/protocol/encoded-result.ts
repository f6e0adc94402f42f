/**
 * The results and answers of any state machine, in the form that its clients receive. They are encoded as soon as the state
 * machine returns them, because they may be a part of its state, which later commands change.
 */

import { decode, detached, encode, malformed } from "../codec/msgpack.ts";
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

/** Maximum nesting depth of arrays and objects in a value. */
const MAX_DEPTH = 500;

const NOT_PLAIN = "it is not plain data";

export function encodeResult(value: unknown): EncodedResult {
  let bytes: Uint8Array;
  try {
    bytes = encode(value);
  } catch (error) {
    // Sessions keep this result, so it must not depend on the size of the stack.
    if (isStackOverflow(error) && !isTooDeep(value)) throw error;
    return NOT_PLAIN;
  }
  if (bytes.length > MAX_DEPTH && isTooDeep(value)) return NOT_PLAIN;
  // The copy is necessary: a view would keep a larger buffer in memory.
  if (bytes.length <= MAX_RESULT_BYTES) return new Uint8Array(bytes);
  return `it has ${bytes.length} bytes; the maximum is ${MAX_RESULT_BYTES}`;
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
  return { value: decode(new Uint8Array(encoded)) };
}

/** Returns whether the value is nested deeper than `MAX_DEPTH`. This includes a value that contains itself. */
function isTooDeep(value: unknown): boolean {
  const open: Iterator<unknown>[] = [[value].values()];
  for (let parts = open.at(-1); parts !== undefined; parts = open.at(-1)) {
    const { done, value: part } = parts.next() as IteratorResult<unknown, undefined>;
    if (done === true) open.pop();
    else if (!isObject(part) || ArrayBuffer.isView(part)) continue;
    else if (open.length > MAX_DEPTH) return true;
    else
      open.push(
        part instanceof Map || part instanceof Set ? part.values() : Object.values(part).values(),
      );
  }
  return false;
}
