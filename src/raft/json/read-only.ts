/** A view of a state that refuses changes. A read runs on one member, so a change would make the members differ. A copy would be slow. */

import { isObject } from "../util/check-options.ts";
import { copyOf, emptyOf, isBytes, isCollection, kindOf, MUTATORS, putField } from "./values.ts";

/** A value that cannot be changed at any depth. For example, its arrays have `toSorted`, but no `sort`. */
export type DeepReadonly<T> = T extends string | number | bigint | boolean | Date | Uint8Array
  ? T
  : T extends ReadonlyMap<infer Key, infer Value>
    ? ReadonlyMap<DeepReadonly<Key>, DeepReadonly<Value>>
    : T extends ReadonlySet<infer Item>
      ? ReadonlySet<DeepReadonly<Item>>
      : T extends object
        ? T extends readonly (infer Item)[]
          ? Item[] extends T
            ? readonly DeepReadonly<Item>[]
            : ReadonlyFields<T>
          : ReadonlyFields<T>
        : T;

type ReadonlyFields<T> = { readonly [Key in keyof T]: DeepReadonly<T[Key]> };

type Method = (...values: unknown[]) => unknown;

/** Maximum number of values in a small state, and in one of its objects. A string counts once more for each 1024 characters. */
export const SMALL_VALUES = 5000;
const SMALL_ROWS = 1500;

/** Returns whether a state is small enough to be guarded. It stops counting at the limits. */
export function isSmall(state: object): boolean {
  const pending = [state];
  let values = 0;
  try {
    for (const item of pending) {
      const kind = kindOf(item);
      if (isBytes(kind)) values += (item as Uint8Array).length >> 10;
      else {
        const hasItems = kind === "Array" || isCollection(kind);
        const parts = hasItems ? (item as Set<unknown> | unknown[]) : Object.values(item);
        const size = Array.isArray(parts) ? parts.length : parts.size;
        if (size > SMALL_ROWS) return false;
        values += size;
        for (const part of parts.values())
          if (isObject(part)) pending.push(part);
          else if (typeof part === "string") values += part.length >> 10;
      }
      if (values > SMALL_VALUES) return false;
    }
  } catch {
    // A getter has thrown, for example. `HeldState` names such a value.
    return false;
  }
  return true;
}

export function readOnly<State>(state: State): State {
  const [views, originals] = [new Map<unknown, unknown>(), new Map<unknown, unknown>()];
  const viewOf = (value: unknown): unknown => {
    if (!isObject(value)) return value;
    if (!views.has(value)) {
      const kind = kindOf(value);
      const view =
        kind === "Date" || isBytes(kind)
          ? copyOf("answer", value)
          : new Proxy(thawed(value, kind), { ...REFUSALS, get });
      views.set(value, view);
      originals.set(view, value);
    }
    return views.get(value);
  };
  const get = (target: object, key: string | symbol): unknown => {
    const value: unknown = Reflect.get(target, key);
    const kind = typeof value === "function" && key !== "constructor" && kindOf(target);
    if (kind !== "Map" && kind !== "Set") return viewOf(value);
    if (MUTATORS.includes(String(key))) return refuse;
    if (key === "get" || key === "has")
      return (item: unknown) => viewOf((value as Method).call(target, originals.get(item) ?? item));
    const items = Array.from(target as Iterable<unknown>, viewOf);
    return (value as Method).bind(kind === "Set" ? new Set(items) : new Map(items as []));
  };
  return viewOf(state) as State;
}

/** Returns a shallow copy of a frozen object, whose proxy would have to return the original parts. */
function thawed(value: object, kind: string): object {
  if (Object.isExtensible(value)) return value;
  if (isCollection(kind)) return kind === "Map" ? new Map(value as []) : new Set(value as []);
  const copy = emptyOf(kind, Array.isArray(value) ? value.length : 0);
  for (const [key, part] of Object.entries(value)) putField(copy, key, part);
  return copy;
}

const REFUSALS = {
  defineProperty: refuse,
  deleteProperty: refuse,
  setPrototypeOf: refuse,
  preventExtensions: refuse,
};

function refuse(): never {
  throw new TypeError(
    "a read must not change the state: use propose, or a copy such as toSorted()",
  );
}
