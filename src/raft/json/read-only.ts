/** A view of a state that refuses changes. A read runs on one member, so a change would make the members differ. A copy would be slow. */

import { isObject } from "../util/check-options.ts";
import { kindOf } from "./values.ts";

type Method = (...values: unknown[]) => unknown;

export function readOnly<State>(state: State): State {
  const [views, originals] = [new Map<unknown, unknown>(), new Map<unknown, unknown>()];
  const viewOf = (value: unknown): unknown => {
    if (!isObject(value)) return value;
    if (!views.has(value)) {
      // A proxy of a frozen object would have to return the original parts.
      const isCopied = kindOf(value) === "Date" || Object.isFrozen(value);
      const target = isCopied ? structuredClone(value) : value;
      const view = kindOf(value) === "Date" ? target : new Proxy(target, { ...REFUSALS, get });
      views.set(value, view);
      originals.set(view, value);
    }
    return views.get(value);
  };
  const get = (target: object, key: string | symbol): unknown => {
    const value: unknown = Reflect.get(target, key);
    const kind = typeof value === "function" && key !== "constructor" && kindOf(target);
    if (kind !== "Map" && kind !== "Set") return viewOf(value);
    if (/^(?:set|add|delete|clear|getOrInsert)/.test(String(key))) return refuse;
    if (key === "get" || key === "has")
      return (item: unknown) => viewOf((value as Method).call(target, originals.get(item) ?? item));
    const items = Array.from(target as Iterable<unknown>, viewOf);
    return (value as Method).bind(kind === "Set" ? new Set(items) : new Map(items as []));
  };
  return viewOf(state) as State;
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
