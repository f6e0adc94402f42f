/** Keys and values: their types, their limits, and checks that clients and members use. */

import { format, must } from "../../util/check-options.ts";
import type { Rule } from "../../util/check-options.ts";

/**
 * A value of the store. Numbers must be finite. The empty string is a value, so it differs from a key that does not
 * exist.
 */
export type KvValue = string | number | Uint8Array;

/** Maximum length of a key in UTF-16 code units. The minimum is 1. */
export const MAX_KEY_LENGTH = 1024;

/** Maximum length of a value, in bytes or UTF-16 code units. An `append` that would exceed it returns `too-large`. */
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

/** Returns the value. Throws a `TypeError` if it is invalid. */
export function valueFrom(value: unknown): KvValue {
  if (typeof value === "number") {
    if (!Number.isFinite(value)) throw new TypeError(`a number must be finite, not ${value}`);
    // Snapshots use MessagePack, which does not keep the sign of 0. It is always removed, so that a member restored
    // from a snapshot has the same state as the others.
    return value === 0 ? 0 : value;
  }
  if (isTextOrBytes(value)) return checkLength(value);
  throw new TypeError(`a value must be a string, a number or bytes, not ${format(value)}`);
}

/** Returns a value that can be appended. Throws a `TypeError` if it is invalid. */
export function appendableFrom(value: unknown): string | Uint8Array {
  if (isTextOrBytes(value)) return checkLength(value);
  throw new TypeError(`only a string or bytes can be appended, not ${format(value)}`);
}

/** Returns the size of a value for limits, in bytes or characters. */
export function lengthOf(value: KvValue): number {
  return typeof value === "number" ? 8 : value.length;
}

function isTextOrBytes(value: unknown): value is string | Uint8Array {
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

export function isKey(value: unknown): value is string {
  return isWellFormed(value) && value !== "" && value.length <= MAX_KEY_LENGTH;
}

/** Requires a text that can be empty. */
export function textUpTo(maxLength: number): Rule<string> {
  const expected = `a text of at most ${maxLength} characters without a lone surrogate`;
  return must(expected, (value) => isWellFormed(value) && value.length <= maxLength);
}

function wellFormed(text: string): string {
  if (!isWellFormed(text)) throw new TypeError("a string must not contain a lone surrogate");
  return text;
}
