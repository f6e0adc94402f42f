/** Commands that no client encodes in this way. */

import type { StoredValue } from "../../../src/store/protocol/values.ts";

const JSON_FIELD = "a4 6a736f6e";

/** The field `json` with the text "1". */
const ONE = `${JSON_FIELD} a131`;
const one = { json: "1" };

/** Returns a put of the key "k" whose value has these bytes of MessagePack. */
export function putOf(value: string): Uint8Array {
  return Buffer.from(`00 94 a3707574 a16b ${value} c2`.replaceAll(" ", ""), "hex");
}

/** Returns a JSON value that has one more field with this content. */
export function withField(content: string): string {
  return `82 ${ONE} a178 ${content}`;
}

export function nestedArrays(depth: number): string {
  return `${"91".repeat(depth)} 01`;
}

export function flatList(length: number, item = "90"): string {
  return `dd ${length.toString(16).padStart(8, "0")} ${item.repeat(length)}`;
}

type Verdict = readonly [name: string, value: string, stored: StoredValue | undefined];

/** Odd values, each with the value that is stored, or `undefined` if the command is invalid. */
export const PLAIN_VALUES: readonly Verdict[] = [
  ["JSON in the longest forms", "df00000001 db00000004 6a736f6e db00000001 31", one],
  ["a float of 32 bits", "ca 3fc00000", 1.5],
  ["a negative zero", "cb 8000000000000000", 0],
  ["the highest integer", "cf ffffffffffffffff", 2 ** 64],
  ["a negative integer of 64 bits", "d3 fffffffffffffffe", -2],
  ["a byte order mark", "a4 efbbbf 76", "\uFEFFv"],
  ["a replacement character", "a3 efbfbd", "\uFFFD"],
  ["an infinite number", "cb 7ff0000000000000", undefined],
  ["null", "c0", undefined],
  ["a list", "91 01", undefined],
  ["an empty map", "80", undefined],
  ["a number in the field json", `81 ${JSON_FIELD} 01`, undefined],
  ["a number in the second field json", `82 ${ONE} ${JSON_FIELD} 01`, undefined],
  ["JSON in its prototype", `81 a9 5f5f70726f746f5f5f 81 ${ONE}`, undefined],
  ["a field whose name is a list", `82 ${ONE} 90 01`, undefined],
  ["a date", "d6ff 00000001", undefined],
];

/** Values that msgpackr would read. */
export const REFUSED_VALUES: readonly (readonly [name: string, value: string])[] = [
  ["one more field", withField("01")],
  ["the field json twice", `82 ${JSON_FIELD} 90 ${ONE}`],
  ["a million nested lists", nestedArrays(1_000_000)],
  ["200,000 items", flatList(200_000)],
  ["the unused code", "c1"],
  ["a record of msgpackr", `d47240 91 ${ONE}`],
  ["invalid UTF-8", "a3 76ff76"],
  ["a surrogate in UTF-8", "a3 eda080"],
  ["invalid UTF-8 in JSON", `81 ${JSON_FIELD} a3 22ff22`],
];
