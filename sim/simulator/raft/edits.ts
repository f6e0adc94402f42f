/**
 * The ways in which the commands of a drawn program change the parts of a state, and how its model copies them. It is plain JavaScript, which
 * must have the same effect on a draft.
 */

import { isDate, isMap, isSet } from "node:util/types";
import type { Rng } from "../util/random.ts";
import { isObject, setField } from "../util/values.ts";

export const CHANGES = ["put", "remove", "touch", "reorder", "rebuild"] as const;
export type Change = (typeof CHANGES)[number];

/** Maximum number of values in a part of the state that leaves it as a copy. */
const MAX_COPIED = 5000;

/** Changes an object. `value` may become a part of it. */
export function change(target: object, how: Change, value: unknown, rng: Rng): void {
  if (target instanceof Uint8Array) return void target.subarray(-1).fill(rng.below(256));
  if (isDate(target)) return void target.setTime(rng.below(1000));
  if (how === "reorder" && Array.isArray(target)) return rearrange(target, value, rng);
  const keys = keysOf(target);
  const isNew = keys.length === 0 || (how === "put" && rng.chance(500_000));
  const fresh = Array.isArray(target) ? target.length : rng.pick(["a", "z", 5, "__proto__"]);
  const key = isNew ? fresh : rng.pick(keys);
  const old = isNew ? undefined : valueAt(target, key);
  if (how === "remove" && (isMap(target) || isSet(target)) && rng.chance(100_000))
    return target.clear();
  if (how === "remove" || how === "reorder") remove(target, key);
  if (how === "reorder") put(target, key, old);
  else if (how === "rebuild") put(target, key, rebuilt(old, value, rng));
  else if (how !== "remove") put(target, key, value);
}

/** Returns a shallow copy with a small difference, as `filter`, a spread or a reducer makes it. */
export function rebuilt(old: unknown, value: unknown, rng: Rng): unknown {
  if (!isObject(old) || old instanceof Uint8Array || isDate(old)) return value;
  const dropped = rng.below(12);
  const isKept = (_: unknown, at: number): boolean => at !== dropped;
  if (Array.isArray(old)) return rng.chance(500_000) ? old.filter(isKept) : [value, ...old];
  if (isSet(old)) return new Set([...old].filter(isKept)).add(value);
  if (isMap(old)) return new Map([...old].filter(isKept)).set(rng.below(12), value);
  return { ...Object.fromEntries(Object.entries(old).filter(isKept)), [rng.below(12)]: value };
}

/** Returns a collection that is large enough for a patch to describe its copy as a difference. */
export function rowsOf(rng: Rng): object {
  const rows = Array.from({ length: rng.between(9, 14) }, (_, id) => ({ id }));
  const entries = rows.map((row) => [`row ${row.id}`, row] as const);
  return rng.pick([rows, rows, new Set(rows), new Map(entries), Object.fromEntries(entries)]);
}

/** Works on a list of rows that all commands share, so that each meets the moves and the copies of the one before. Returns the list to keep. */
export function worked(given: unknown, rng: Rng): unknown[] {
  const rows = (given ?? []) as { id: number; turns: number }[];
  while (rows.length < 10) rows.push({ id: rng.below(1000), turns: 0 });
  const at = rng.below(rows.length);
  const how = rng.pick(["count", "count", "take", "insert", "filter"] as const);
  if (how === "filter") return rows.filter((_, position) => position !== at);
  if (how === "count") (rows[at] as (typeof rows)[0]).turns += 1;
  else if (how === "take" || rows.length > 14) rows.shift();
  else rows.splice(at, 0, { id: rng.below(1000), turns: 0 });
  return rows;
}

/** Locks an object, as libraries such as immer do. */
export function lock(target: object, rng: Rng): void {
  if (target instanceof Uint8Array) return;
  rng.pick<(item: object) => object>([Object.preventExtensions, Object.seal, Object.freeze])(
    target,
  );
}

/** Returns a value if it can be copied. A cycle cannot, and shared objects can make a copy huge. */
export function copyable(value: unknown): unknown {
  let left = MAX_COPIED;
  const fits = (item: unknown, depth: number): boolean =>
    (left -= 1) > 0 && depth < 120 && childrenOf(item).every((each) => fits(each, depth + 1));
  return fits(value, 0) ? value : "too large";
}

/**
 * Returns a deep copy in which nothing is locked. With `copies`, it keeps shared objects and cycles, and takes the copies that this map
 * already has. Without it, no object is shared.
 */
export function copied(value: unknown, copies?: Map<unknown, unknown>): unknown {
  if (!isObject(value)) return value;
  if (copies?.has(value) === true) return copies.get(value);
  const copy = emptyLike(value);
  copies?.set(value, copy);
  if (value instanceof Uint8Array || isDate(value)) return copy;
  for (const key of keysOf(value)) {
    const own = copied(key, copies);
    put(copy, own, isSet(value) ? own : copied(valueAt(value, key), copies));
  }
  return copy;
}

/** Removes the named fields of all arrays in a value without cycles, because a command cannot store them. */
export function storable(value: unknown): unknown {
  if (Array.isArray(value)) Reflect.deleteProperty(value, "name");
  for (const child of childrenOf(value)) storable(child);
  return value;
}

export function childrenOf(value: unknown): unknown[] {
  if (!isObject(value) || value instanceof Uint8Array) return [];
  if (isMap(value)) return [...value].flat();
  return isSet(value) ? [...value] : Object.values(value);
}

function emptyLike(value: object): object {
  if (value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value);
  if (isDate(value)) return structuredClone(value);
  if (isSet(value)) return new Set();
  if (isMap(value)) return new Map();
  if (Array.isArray(value)) return Object.assign([], { length: value.length });
  return Object.create(Object.getPrototypeOf(value) as object | null) as object;
}

function rearrange(list: unknown[], value: unknown, rng: Rng): void {
  const at = rng.below(list.length + 1);
  rng.pick<() => unknown>([
    () => list.splice(at, rng.below(3), value),
    () => list.splice(at, 1),
    () => list.push(list.shift()),
    () => list.unshift(value, list.pop()),
    // oxlint-disable-next-line unicorn/no-array-reverse -- The change in place is the point.
    () => list.reverse(),
    () => (list.length = at),
  ])();
}

function keysOf(target: object): unknown[] {
  return isMap(target) || isSet(target) ? [...target.keys()] : Object.keys(target);
}

function valueAt(target: object, key: unknown): unknown {
  if (isSet(target)) return key;
  return isMap(target) ? target.get(key) : Reflect.get(target, String(key));
}

function put(target: object, key: unknown, value: unknown): void {
  if (isSet(target)) target.add(value);
  else if (isMap(target)) target.set(key, value);
  else if (!Object.hasOwn(target, String(key))) setField(target, String(key), value);
  else (target as Record<string, unknown>)[String(key)] = value;
}

function remove(target: object, key: unknown): void {
  if (isMap(target) || isSet(target)) target.delete(key);
  else Reflect.deleteProperty(target, String(key));
}
