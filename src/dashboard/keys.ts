/** Reads and changes keys for the page. Values are sent as text, because JSON has no bytes. */

import type { KvClient } from "../kv/client/client.ts";
import type { Expectation } from "../kv/protocol/keys.ts";
import type { KvValue } from "../kv/protocol/values.ts";
import type { KeyChange, KeyPage, ShownKey } from "./state.ts";

/** Number of keys that are read at a time. */
const PAGE = 100;

/** Maximum length of a value in a list. The whole value is only read to edit it. */
const MAX_PREVIEW = 200;

/** Lists keys that begin with `prefix`, after the key `after`. */
export async function listKeys(client: KvClient, prefix: string, after: string): Promise<KeyPage> {
  const start = after === "" ? prefix : `${after}\0`;
  const { entries, more } = await client.range({ start, limit: PAGE });
  const matching = entries.filter(({ key }) => key.startsWith(prefix));
  const keys = matching.map(({ key, value, index }) => shownKey(key, value, index, MAX_PREVIEW));
  return { keys, hasMore: more && matching.length === entries.length };
}

/** Returns a key with its whole value, or `undefined` if it does not exist. */
export async function readKey(client: KvClient, key: string): Promise<ShownKey | undefined> {
  const { value, modifiedIndex } = await client.get(key);
  if (value === undefined || modifiedIndex === undefined) return undefined;
  return shownKey(key, value, modifiedIndex, Infinity);
}

/** Returns the reason why nothing was changed, or `undefined`. */
export async function changeKey(
  client: KvClient,
  { key, value, index }: KeyChange,
): Promise<string | undefined> {
  const number = value?.type === "number" ? Number(value.text) : 0;
  if (value?.type === "number" && (value.text.trim() === "" || !Number.isFinite(number)))
    return `Nothing was changed: ${JSON.stringify(value.text)} is not a number.`;
  const expected: Expectation = index === undefined ? { type: "absent" } : { type: "index", index };
  const next = value?.type === "number" ? number : value?.text;
  const { status } = await client.compareAndSet(key, expected, next);
  if (status === "ok") return undefined;
  return index === undefined
    ? "Nothing was changed: the key exists already."
    : "Nothing was changed: another client has written the key in the meantime.";
}

function shownKey(key: string, value: KvValue, index: number, maxLength: number): ShownKey {
  if (typeof value === "number")
    return { key, type: "number", text: String(value), length: 8, index };
  const { length } = value;
  if (typeof value === "string")
    return { key, type: "text", text: value.slice(0, maxLength), length, index };
  const text = Buffer.from(value.subarray(0, maxLength / 2)).toString("hex");
  return { key, type: "bytes", text, length, index };
}
