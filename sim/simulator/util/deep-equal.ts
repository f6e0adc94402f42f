/** Compares plain data. */

import { isDate } from "node:util/types";
import { isObject } from "../../../src/raft/util/objects.ts";

/** Returns whether two values of plain data (JSON types, bytes and dates) are equal. A property that is `undefined` counts as missing. */
export function deepEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (Array.isArray(a) && Array.isArray(b)) return equalLists(a, b);
  if (!isObject(a) || !isObject(b)) return false;
  if (a instanceof Uint8Array && b instanceof Uint8Array) return Buffer.compare(a, b) === 0;
  const arePlain = a.constructor === Object && b.constructor === Object;
  if (!arePlain && (isDate(a) || isDate(b)))
    return isDate(a) && isDate(b) && a.getTime() === b.getTime();
  // All properties of `a` are also in `b`, so `b` has no others if it has equally many.
  let fields = 0;
  for (const name in a) {
    const value = a[name];
    if (value === undefined) continue;
    if (!deepEqual(value, b[name])) return false;
    fields += 1;
  }
  for (const name in b) if (b[name] !== undefined) fields -= 1;
  return fields === 0;
}

function equalLists(a: readonly unknown[], b: readonly unknown[]): boolean {
  if (a.length !== b.length) return false;
  for (let at = 0; at < a.length; at += 1) if (!deepEqual(a[at], b[at])) return false;
  return true;
}
