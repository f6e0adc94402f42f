/** Refuses a value that is too large, before anything copies it. A value can be many times larger as text or as a tree than it is in memory. */

import { getHeapStatistics } from "node:v8";
import { rejection } from "../errors.ts";
import { sizeOf } from "../util/format.ts";
import { isObject } from "../util/objects.ts";
import { orReject } from "../util/promises.ts";
import { MAX_DEPTH, toText, withoutView } from "./values.ts";

/** Maximum size in bytes of an input, a result and a remote answer, which must fit into a frame. */
export const MAX_TEXT_BYTES: number = 8 * 2 ** 20 - 16;

/** The largest default size of the young generation in Node 26. */
const YOUNG_HEAP_BYTES = 96 * 2 ** 20;

/** A part takes up to this many bytes in the heap while it is parsed, checked and encoded. */
export const PART_BYTES = 64;

/** Any heap has room for this many parts. */
const FEW_PARTS = 10_000;

/** Returns the size in bytes of the heap without the young generation, which long-lived values cannot use. */
export function heapLimit(): number {
  const total = getHeapStatistics().heap_size_limit;
  return Math.max(total - YOUNG_HEAP_BYTES, total / 4);
}

/** Returns the number of bytes that the values of calls may take in the heap. */
export function roomForCalls(): number {
  return heapLimit() / 8;
}

/** Inputs and results up to this size in bytes do not count towards `roomForCalls`. Their number is limited. */
export const SMALL_BYTES = 512;

/** Counts the large inputs of unfinished calls. `maxPending` alone would let them end the process. */
export class HeldInputs {
  #bytes = 0;
  #room: number | undefined;

  /** Counts an input until the returned function is first called. Throws `RAFT_OVERLOADED`. */
  hold(bytes: number): () => void {
    let own = bytes > SMALL_BYTES ? bytes : 0;
    const held = this.#bytes;
    if (own > 0 && held > 0 && held + own > (this.#room ??= roomForCalls())) {
      const text = `the inputs of the unfinished calls have ${sizeOf(held)}, and may only fill an eighth of the heap`;
      throw rejection("RAFT_OVERLOADED", text);
    }
    this.#bytes += own;
    return () => {
      this.#bytes -= own;
      own = 0;
    };
  }

  /** Counts an input until its call has ended. Throws like `hold`. */
  during<Value>(bytes: number, call: () => Promise<Value>): Promise<Value> {
    if (bytes <= SMALL_BYTES) return call();
    const release = this.hold(bytes);
    return orReject(call).finally(release);
  }
}

/** Like `toText`. Throws `RAFT_TOO_LARGE` if the text is certain to exceed `MAX_TEXT_BYTES`, or the value has too many parts for the heap. */
export function toSmallText(name: string, value: unknown): string {
  if (typeof value === "object" || typeof value === "string") sizeOfValue(name, value);
  return toText(name, value);
}

/** Throws like `toSmallText`. */
export function sizeOfValue(name: string, value: unknown): { bytes: number; parts: number } {
  return new Size(name, value);
}

/** Lower bounds for the size of a value as text, and for its number of parts. */
class Size {
  bytes = 0;
  parts = 0;
  readonly #name: string;
  #maxParts = FEW_PARTS;

  constructor(name: string, value: unknown) {
    this.#name = name;
    this.#add(value, 0);
  }

  /** Returns `false` at a cycle, or at a depth that the encoder refuses with its path. */
  #add(given: unknown, depth: number): boolean {
    const size =
      typeof given === "string" || ArrayBuffer.isView(given) ? (given as string).length : 0;
    if ((this.bytes += 2 + (size || 0)) > MAX_TEXT_BYTES + 2)
      throw rejection("RAFT_TOO_LARGE", `the ${this.#name} has more than ${MAX_TEXT_BYTES} bytes`);
    if ((this.parts += 1) > this.#maxParts) this.#maxParts = limitParts(this.#name, this.parts);
    if (!isObject(given) || ArrayBuffer.isView(given)) return true;
    if (depth > MAX_DEPTH) return false;
    const item = withoutView(given);
    if (item instanceof Map || item instanceof Set) {
      for (const part of item) if (!this.#add(part, depth + 1)) return false;
    } else if (Array.isArray(item) && item.length <= MAX_TEXT_BYTES) {
      for (let at = 0; at < item.length; at += 1)
        if (!this.#add(Reflect.get(item, at), depth + 1)) return false;
    } else
      for (const key in item) {
        this.bytes += key.length + 3;
        if (!this.#add(Reflect.get(item, key), depth + 1)) return false;
      }
    return true;
  }
}

/** Like `sizeOfValue`, for a value that is still JSON. */
export function limitText(name: string, text: string): void {
  if (text.length <= 2 * FEW_PARTS || text.length <= (2 * roomForCalls()) / PART_BYTES) return;
  let [parts, isInString] = [1, false];
  for (let at = 0; at < text.length; at += 1) {
    const sign = text[at];
    if (sign === "\\") at += 1;
    else if (sign === '"') isInString = !isInString;
    else if (!isInString && (sign === "," || sign === "[")) parts += 1;
  }
  limitParts(name, parts);
}

/** Returns the maximum number of parts. Throws if `parts` is higher. */
function limitParts(name: string, parts: number): number {
  const max = Math.max(FEW_PARTS, Math.floor(roomForCalls() / PART_BYTES));
  if (parts <= max) return max;
  const text = `the ${name} has more than ${max} items and fields, which would fill an eighth of the heap`;
  throw rejection("RAFT_TOO_LARGE", `${text}: split it, or raise --max-old-space-size`);
}
