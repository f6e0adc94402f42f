/** Keys and values: their types, their limits, and checks that clients and members use. */

import { messageOf, rejection } from "../../raft/errors.ts";
import { format } from "../../raft/util/format.ts";
import { isObject } from "../../raft/util/objects.ts";
import { must, type Rule } from "../../raft/util/check-options.ts";
import { dataIn, textOf } from "./plain-data.ts";
import type { PlainValue } from "./plain-types.ts";

export type { PlainValue, Plain, PlainResult, Writable } from "./plain-types.ts";

/**
 * A value in the form that commands, tables and results use. Strings, numbers and bytes are kept unchanged. All other data is encoded as a
 * text that members only parse for indexes, so the state never holds an application's objects.
 */
export type StoredValue = string | number | Uint8Array | StoredText;

/**
 * An array, an object, a date, a boolean or `null`, encoded as text. As an interface, this type cannot be mistaken for a `PlainValue` by the
 * compiler.
 */
interface StoredText {
  /** See `plain-data.ts`. */
  readonly json: string;
}

/** Maximum length of a key in UTF-16 code units. The minimum is 1. */
export const MAX_KEY_LENGTH = 1024;

/**
 * Maximum length of a value, in bytes or UTF-16 code units. The length of an array or an object is that of its JSON text, with bytes in
 * base64. An `append` that would exceed this limit returns `too-large`.
 */
export const MAX_VALUE_LENGTH: number = 1024 * 1024;

/** Returns the key. Throws a `TypeError` if it is invalid. */
export function keyFrom(value: unknown): string {
  if (typeof value !== "string" || value === "") {
    throw new TypeError(`a key must be a non-empty string, not ${format(value)}`);
  }
  if (value.length > MAX_KEY_LENGTH) {
    throw new TypeError(
      `a key must have at most ${MAX_KEY_LENGTH} characters, not ${value.length}`,
    );
  }
  return wellFormed(value);
}

const CANONICAL = { isSorted: true, maxLength: MAX_VALUE_LENGTH };

/**
 * Converts plain data to a stored value that shares no memory with the data. Sorts the fields of objects, so that equal data always gives
 * the same value. Throws a `TypeError` if the data is too large or not plain. The error message has the path of the invalid part, beginning
 * with `name`.
 */
export function toStored(data: unknown, name: string = "value"): StoredValue {
  if (typeof data === "string" || typeof data === "number") return valueFrom(data);
  if (data instanceof Uint8Array) return copyOf(checkLength(data));
  const json = textOf(name, data, CANONICAL);
  if (json !== undefined) return { json };
  throw new TypeError(`${name} must have at most ${MAX_VALUE_LENGTH} characters as JSON text`);
}

/** Reverses `toStored`. Each call returns a new copy, which the caller may change. */
export function fromStored(stored: StoredValue): PlainValue {
  if (typeof stored !== "object") return stored;
  return stored instanceof Uint8Array ? new Uint8Array(stored) : dataIn(stored.json);
}

/**
 * Returns the JSON text of a value, in which bytes are `{"$bytes":"BASE64"}` and a date is `{"$date":"2030-01-31T12:00:00.000Z","$bytes":null}`.
 * Throws a `TypeError` if it is not plain data.
 */
export function valueToJson(value: PlainValue): string {
  return textOf("value", value, { isSorted: true, maxLength: Infinity }) ?? "";
}

/** Returns whether two values stand for equal data. */
export function sameValue(left: StoredValue, right: StoredValue): boolean {
  if (left instanceof Uint8Array && right instanceof Uint8Array)
    return Buffer.compare(left, right) === 0;
  return isStoredText(left) && isStoredText(right) ? left.json === right.json : left === right;
}

/** Returns a copy of a value that is safe to keep in the state. The bytes in a command are only a view of the log entry. */
export function copyOf(value: StoredValue): StoredValue {
  // MessagePack does not keep the sign of 0, so the state has none.
  if (typeof value !== "object") return value === 0 ? 0 : value;
  return value instanceof Uint8Array ? new Uint8Array(value) : { json: value.json };
}

export function isStoredText(value: unknown): value is StoredText {
  return isObject(value) && !(value instanceof Uint8Array) && typeof value["json"] === "string";
}

/** Checks that the argument is a valid `StoredValue`, and returns it. Throws a `TypeError` otherwise. */
export function valueFrom(value: unknown): StoredValue {
  if (typeof value === "number") {
    if (!Number.isFinite(value)) throw new TypeError(`a number must be finite, not ${value}`);
    // Snapshots use MessagePack, which does not keep the sign of 0. It is always removed, so that a member restored
    // from a snapshot has the same state as the others.
    return value === 0 ? 0 : value;
  }
  if (isTextOrBytes(value)) return checkLength(value);
  if (!isStoredText(value))
    throw new TypeError(`a value must be a string, a number, bytes or JSON, not ${format(value)}`);
  checkLength(value.json);
  return value;
}

/** Returns a value that can be appended. Throws a `TypeError` if it is invalid. */
export function appendableFrom(value: unknown): string | Uint8Array {
  if (isTextOrBytes(value)) return checkLength(value);
  throw new TypeError(`only a string or bytes can be appended, not ${format(value)}`);
}

/** Returns the size of a value for limits, in bytes or characters. */
export function lengthOf(value: StoredValue): number {
  if (typeof value === "number") return 8;
  return isTextOrBytes(value) ? value.length : value.json.length;
}

export function isTextOrBytes(value: unknown): value is string | Uint8Array {
  return typeof value === "string" || value instanceof Uint8Array;
}

function checkLength(value: string | Uint8Array): string | Uint8Array {
  if (value.length > MAX_VALUE_LENGTH) {
    throw new TypeError(
      `a value must have at most ${MAX_VALUE_LENGTH} bytes or characters, not ${value.length}`,
    );
  }
  return typeof value === "string" ? wellFormed(value) : value;
}

/** Returns whether this is a text that UTF-8 can encode. A lone surrogate would be read back as another character. */
export function isWellFormed(value: unknown): value is string {
  return typeof value === "string" && value.isWellFormed();
}

/** Returns the exclusive upper bound of the range of keys with this prefix. */
export function endOfPrefix(prefix: string): string {
  const last = prefix.charCodeAt(prefix.length - 1);
  // Above U+D7FE, adding 1 could give a lone surrogate or overflow. The prefix is then padded beyond the longest key instead.
  if (last < 0xd7ff) return prefix.slice(0, -1) + String.fromCharCode(last + 1);
  return prefix.padEnd(MAX_KEY_LENGTH + 1, "\uffff");
}

/** Returns a key up to its second slash: the prefix of a module's table, or the id of an index. Returns "" for other keys. */
export function prefixIn(key: string): string {
  return key.slice(0, key.indexOf("/", key.indexOf("/") + 1) + 1);
}

export function isKey(value: unknown): value is string {
  return isWellFormed(value) && value !== "" && value.length <= MAX_KEY_LENGTH;
}

/** Returns a rule that accepts a well-formed text of 0 to `maxLength` characters. */
export function textUpTo(maxLength: number): Rule<string> {
  const expected = `a text of at most ${maxLength} characters without a lone surrogate`;
  return must(expected, (value) => isWellFormed(value) && value.length <= maxLength);
}

function wellFormed(text: string): string {
  if (!isWellFormed(text)) throw new TypeError("a string must not contain a lone surrogate");
  return text;
}

/** Calls a function that converts data. Throws its errors as `RAFT_INVALID_COMMAND`, with `place` before the message. */
export function orInvalid<Value>(convert: () => Value, place: string = ""): Value {
  try {
    return convert();
  } catch (error) {
    throw rejection("RAFT_INVALID_COMMAND", place + messageOf(error));
  }
}

/** Returns the rule for names that are part of a key. `prefix` is the rest of the key. */
export function nameAfter(prefix: string): Rule<string> {
  const maxLength = MAX_KEY_LENGTH - prefix.length;
  return must(
    `a text of 1 to ${maxLength} characters without a lone surrogate`,
    (value) => isWellFormed(value) && value !== "" && value.length <= maxLength,
  );
}
