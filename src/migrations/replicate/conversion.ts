/**
 * The last entries in the format of 0.4.0. They carry the leader's whole state, which replaces that of each member. Old commands can have
 * left the members with other random keys, another order, or other shared objects, and a patch needs all of these to be equal.
 *
 * Each entry is `CONVERSION`, the number of entries that follow, a colon, and a piece of a snapshot. It is no JSON, so that 0.4.0 stops at it.
 */

import { bufferOf } from "../../replicate/definition/entries.ts";

export const CONVERSION = "=patches";

export function isConversion(payload: Uint8Array): boolean {
  return bufferOf(payload).toString("latin1", 0, CONVERSION.length) === CONVERSION;
}

/** Returns entries that have at most `maxBytes` of a snapshot each. */
export function conversionOf(chunks: readonly Uint8Array[], maxBytes: number): Uint8Array[] {
  const bytes = Buffer.concat(chunks);
  const count = Math.ceil(bytes.length / maxBytes);
  return Array.from({ length: count }, (_, at) =>
    Buffer.concat([
      Buffer.from(`${CONVERSION}${count - 1 - at}:`),
      bytes.subarray(at * maxBytes, (at + 1) * maxBytes),
    ]),
  );
}

/** Returns a copy of the piece in an entry. */
export function pieceOf(payload: Uint8Array): { isLast: boolean; bytes: Uint8Array } {
  const colon = payload.indexOf(0x3a);
  const isLast = bufferOf(payload).toString("latin1", CONVERSION.length, colon) === "0";
  return { isLast, bytes: new Uint8Array(payload.subarray(colon + 1)) };
}
