/** Commands that no client encodes in this way, with the verdicts of version 0.2.0. `npm run test:upgrade` checks them against that version. */

import type { StoredValue } from "../../../src/store/protocol/values.ts";

const JSON_FIELD = "a4 6a736f6e";

/** The field `json` with the text "1". */
const ONE = `${JSON_FIELD} a131`;
const one = { json: "1" };

/** Returns a put of the key "k" whose value has these bytes of MessagePack. */
export function putOf(value: string): Uint8Array {
  return Buffer.from(`00 96 a3707574 a16b ${value} c2 d40000 d40000`.replaceAll(" ", ""), "hex");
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

/** Values that have the same meaning in all format versions. */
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
  ["a nested field whose name is bytes", withField("91 81 c400 01"), undefined],
  ["an unknown extension in a field", withField("d4 01 01"), undefined],
  ["a reference in a field", withField("d6 70 00000001"), undefined],
  ["a list in a field that ends too early", withField("dd 7fffffff"), undefined],
  ["a date", "d6ff 00000001", undefined],
];

/** Values that are only valid in format version 1. */
export const LENIENT_VALUES: readonly Verdict[] = [
  ["one more field", withField("01"), one],
  ["one more field in front", `82 a178 81a17901 ${ONE}`, one],
  ["the field json twice", `82 ${JSON_FIELD} 90 ${ONE}`, one],
  ["fields named by a number, null and undefined", `84 01 01 c0 01 d40000 01 ${ONE}`, one],
  ["500 nested lists in a field", withField(nestedArrays(500)), one],
  ["200,000 items in a field", withField(flatList(200_000)), one],
  ["1,000 dates in a field", withField(flatList(1000, "d6ff00000001")), one],
  ["a set in a field", withField("d47300 9101"), one],
  ["a big integer in a field", withField("d442 01"), one],
  ["the unused code in a field", withField("c1"), one],
  ["a record of msgpackr", `d47240 91 ${ONE}`, one],
  ["invalid UTF-8", "a3 76ff76", "v\uFFFDv"],
  ["a surrogate in UTF-8", "a3 eda080", "\uFFFD\uFFFD\uFFFD"],
  ["invalid UTF-8 in JSON", `81 ${JSON_FIELD} a3 22ff22`, { json: '"\uFFFD"' }],
];
