/** Writes MessagePack in forms that the encoder of quorate does not use, and with values that do not belong there. */

import { encode } from "../../../../../src/raft/codec/msgpack.ts";
import { isObject } from "../../../../../src/raft/util/objects.ts";
import type { Rng } from "../../../util/random.ts";

/** MessagePack that is written as it is. */
class Raw {
  readonly bytes: Uint8Array;

  constructor(hex: string) {
    this.bytes = Buffer.from(hex.replaceAll(" ", ""), "hex");
  }
}

/** Values in the extensions of MessagePack and of msgpackr. */
const EXTENSIONS: readonly Raw[] = [
  "d6ff 00000001", // a date
  "d442 01", // a big integer
  "d574 0107", // bytes as a typed array
  "d472 40 91a46a736f6e a131", // { json: "1" } as a record
  "d473 00 9101", // a set
  "d465 00 93a161a162c0", // an error
  "d401 00", // an unknown extension
  "c1", // an unused code
].map((hex) => new Raw(hex));

const WRONG_TYPES: readonly unknown[] = [
  [undefined, null, true, "", "1", -1, 0.5, NaN, Infinity, Uint8Array.of(1), [], [1], {}],
  [{ json: 1 }, { json: "{oops" }, { constructor: null, toString: 1 }, new Raw("81 01 01")],
].flat();

/** Sequences that are not UTF-8: a lone surrogate, a long form of "/", the beginning of an emoji, and unused bytes. */
const NOT_UTF8 = ["eda080", "e080af", "f09f98", "fffe80"];

/** Returns a value that no rule expects. It has at most `maxDepth` nested arrays. */
export function junk(rng: Rng, maxDepth: number): unknown {
  const depth = rng.pick([7, 9, 490, rng.between(500, maxDepth)]);
  if (rng.chance(250_000)) return new Raw("91".repeat(depth) + "00");
  return rng.pick(rng.pick([EXTENSIONS, WRONG_TYPES, WRONG_TYPES]));
}

/** Replaces a part of plain data by `other`, adds it, or leaves out the last item of a list. */
export function reshaped(rng: Rng, value: unknown, other: unknown): unknown {
  if (!hasParts(value)) return other;
  const parts = Object.entries(value);
  const chosen = parts[rng.below(parts.length + 1)];
  if (chosen !== undefined) chosen[1] = reshaped(rng, chosen[1], other);
  else if (rng.chance(300_000)) parts.pop();
  else parts.push([rng.pick(["more", "__proto__", "isPacked", "visit"]), other]);
  return Array.isArray(value) ? parts.map(([, part]) => part) : Object.fromEntries(parts);
}

/** Encodes plain data. In some results, values have longer forms than necessary. */
export function encodeOddly(rng: Rng, data: unknown): Uint8Array {
  const ppm = rng.pick([0, 0, 200_000]);
  const parts: Uint8Array[] = [];
  const write = (value: unknown): void => {
    const isLong = rng.chance(ppm);
    if (value instanceof Raw) return void parts.push(value.bytes);
    if (!hasParts(value))
      return void parts.push(isLong || Object.is(value, -0) ? longForm(rng, value) : encode(value));
    const [short, long] = Array.isArray(value) ? [0x90, 0xdd] : [0x80, 0xdf];
    const { length } = Object.keys(value);
    parts.push(isLong || length > 15 ? head(long, length) : Uint8Array.of(short + length));
    for (const part of Array.isArray(value) ? value : Object.entries(value).flat()) write(part);
  };
  write(data);
  return Buffer.concat(parts);
}

/** Returns a copy in which some characters U+FFFD are replaced by three bytes that are not UTF-8. */
export function withInvalidText(rng: Rng, bytes: Uint8Array): Uint8Array {
  const copy = Buffer.from(bytes);
  for (let at = copy.indexOf("\uFFFD"); at !== -1; at = copy.indexOf("\uFFFD", at + 1))
    if (rng.chance(500_000)) copy.write(rng.pick(NOT_UTF8), at, "hex");
  return copy;
}

function hasParts(value: unknown): value is object {
  return isObject(value) && !(value instanceof Uint8Array) && !(value instanceof Raw);
}

function longForm(rng: Rng, value: unknown): Uint8Array {
  if (typeof value === "string" || value instanceof Uint8Array) {
    const bytes = Buffer.from(value);
    return Buffer.concat([head(typeof value === "string" ? 0xdb : 0xc6, bytes.length), bytes]);
  }
  if (typeof value !== "number") return encode(value);
  const bytes = Buffer.alloc(9, Number.isSafeInteger(value) && rng.chance(500_000) ? 0xd3 : 0xcb);
  if (bytes[0] === 0xd3) bytes.writeBigInt64BE(BigInt(value), 1);
  else bytes.writeDoubleBE(value, 1);
  return bytes;
}

function head(code: number, length: number): Uint8Array {
  const bytes = Buffer.alloc(5, code);
  bytes.writeUInt32BE(length, 1);
  return bytes;
}
