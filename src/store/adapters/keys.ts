/** The keys and lifetimes of the adapters. Keys come from strangers, so each one must be valid, and each one expires. */

import { createHash } from "node:crypto";
import { integer, must } from "../../raft/util/check-options.ts";
import { MAX_KEY_TTL_MS } from "../protocol/keys.ts";

export const DAY_MS = 86_400_000;

/** A longer key is replaced. */
const MAX_PLAIN_LENGTH = 256;

/** Without a slash, the keys of one name are never those of another. */
export const nameRule = must(
  "a text of 1 to 64 letters, digits and the signs _ . : -",
  (name) => typeof name === "string" && /^[\w.:-]{1,64}$/.test(name),
);

export const ttlRule = integer(1, MAX_KEY_TTL_MS);

/**
 * Returns the text itself if it is short and well-formed. Otherwise its SHA-256 follows its beginning. That result is
 * longer than all others, so no two texts share a key.
 */
export function keyFor(given: unknown): string {
  const text = textOf(given);
  if (text.length <= MAX_PLAIN_LENGTH && text.isWellFormed()) return text;
  const beginning = text.slice(0, MAX_PLAIN_LENGTH).toWellFormed().padEnd(MAX_PLAIN_LENGTH);
  // UTF-8 would make all lone surrogates equal.
  return beginning + createHash("sha256").update(text, "utf16le").digest("base64url");
}

/** Rounds a lifetime up to whole milliseconds, and cuts it at 100 years. */
export function ttlOf(lifetimeMs: number): number {
  return Math.min(Math.ceil(lifetimeMs), MAX_KEY_TTL_MS);
}

/** A key from the body of a request can be an object that has no text, such as `{ "toString": 1 }`. All of them share one key. */
function textOf(given: unknown): string {
  try {
    return String(given);
  } catch {
    return "[object Object]";
  }
}
