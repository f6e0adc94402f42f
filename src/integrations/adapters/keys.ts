/** Key and lifetime helpers for the adapters. Keys come from untrusted input, so each key must be made valid and must expire. */

import { createHash } from "node:crypto";
import { integer, must } from "../../raft/util/check-options.ts";
import { MAX_KEY_TTL_MS } from "../../store/keys/protocol/keys.ts";

export const DAY_MS = 86_400_000;

/** Maximum length of a key that is stored unchanged. A longer key is shortened and hashed. */
const MAX_PLAIN_LENGTH = 256;

/** Rule for the name of an adapter. A name has no slash, so the keys of different names never collide. */
export const nameRule = must(
  "a text of 1 to 64 letters, digits and the signs _ . : -",
  (name) => typeof name === "string" && /^[\w.:-]{1,64}$/.test(name),
);

export const ttlRule = integer(1, MAX_KEY_TTL_MS);

/**
 * Converts any value to a valid key. A short, well-formed text is returned unchanged. Any other text is replaced by its beginning plus its
 * SHA-256. Such a key is longer than any unchanged text, so two different texts never get the same key.
 */
export function keyFor(given: unknown): string {
  const text = textOf(given);
  if (text.length <= MAX_PLAIN_LENGTH && text.isWellFormed()) return text;
  const beginning = text.slice(0, MAX_PLAIN_LENGTH).toWellFormed().padEnd(MAX_PLAIN_LENGTH);
  // UTF-8 would make all lone surrogates equal.
  return beginning + createHash("sha256").update(text, "utf16le").digest("base64url");
}

/** Rounds a lifetime up to whole milliseconds, and caps it at 100 years. */
export function ttlOf(lifetimeMs: number): number {
  return Math.min(Math.ceil(lifetimeMs), MAX_KEY_TTL_MS);
}

/** Converts a key to a string. Objects that cannot be converted, such as `{ "toString": 1 }` from a request body, all share one key. */
function textOf(given: unknown): string {
  try {
    return String(given);
  } catch {
    return "[object Object]";
  }
}
