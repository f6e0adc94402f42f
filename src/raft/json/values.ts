/**
 * Converts states, commands and results to JSON and back. `JSON.stringify` alone would silently turn `Infinity` into `null`, and a `Map`
 * into `{}`. The format of `v8.serialize` depends on the version of Node, and people cannot read it.
 *
 * A value that JSON lacks becomes an object with one tag, such as `{"$Set":[1,2]}`. A field with the name of a tag gets one more `$`.
 */

import { isDate } from "node:util/types";
import { isObject } from "../util/check-options.ts";

/** Maximum nesting depth. The limit of the stack would differ between members. */
const MAX_DEPTH = 500;

const RESERVED =
  /^(?:\$+(?:Map|Set|Date|bare|sparse|number|bigint|undefined|same|error)|\$*__proto__)$/;

const FIT = "only JSON values, undefined, Infinity, NaN, bigint, Map, Set and Date can be stored";

/**
 * Returns a JSON value for `value`. Throws a `TypeError` with the path of a part that would come back changed, beginning with `name`.
 *
 * A snapshot passes `onUnfit`, which gets that message instead. Only the fields of such a part are then kept. In a snapshot, an object that
 * occurs twice also stays one object, because a later command can change it through either path.
 */
export function toJson(name: string, value: unknown, onUnfit?: (text: string) => void): unknown {
  const path: (string | number)[] = [];
  const parents: object[] = [];
  const numbers = onUnfit && new Map<object, number>();
  const unfit = (problem: string): object => {
    const steps = path.map((step) => (typeof step === "number" ? `[${step}]` : `.${step}`));
    const text = `${name}${steps.slice(0, 20).join("")} ${problem}`;
    if (onUnfit === undefined) throw new TypeError(text);
    onUnfit(text);
    return { $undefined: 0 };
  };
  const partAt = (item: unknown, step: string | number): unknown => {
    path.push(step);
    const json = convert(item);
    path.pop();
    return json;
  };
  const convert = (item: unknown): unknown => {
    if (item === null || typeof item === "string" || typeof item === "boolean") return item;
    if (Object.is(item, -0)) return { $number: "-0" };
    if (typeof item === "number") return Number.isFinite(item) ? item : { $number: `${item}` };
    if (typeof item === "bigint") return { $bigint: `${item}` };
    if (item === undefined) return { $undefined: 0 };
    if (!isObject(item)) return unfit(`is a ${typeof item}, but ${FIT}`);
    if (parents.includes(item)) unfit("contains itself");
    if (numbers?.has(item) === true) return { $same: numbers.get(item) };
    if (path.length >= MAX_DEPTH) return unfit(`is nested more than ${MAX_DEPTH} levels deep`);
    numbers?.set(item, numbers.size);
    parents.push(item);
    const json = convertObject(item, kindOf(item));
    parents.pop();
    return json;
  };
  const convertObject = (item: object, kind: string): unknown => {
    if (kind === "Date") return { $Date: `${Number(item)}` };
    if (kind === "Map" || kind === "Set")
      return { [`$${kind}`]: Array.from(item as Iterable<unknown>, partAt) };
    const keys = Object.keys(item);
    const length = kind === "Array" ? (item as unknown[]).length : -1;
    // Indexes come before other keys.
    if (keys.length === length && (length === 0 || keys.at(-1) === `${length - 1}`))
      return Array.from(item as unknown[], partAt);
    if (kind === "Array" && name === "command") unfit("has holes or named fields");
    if (kind !== "Object" && kind !== "bare" && kind !== "Array")
      unfit(`is an instance of ${kind}, but ${FIT}`);
    const fields: Record<string, unknown> = {};
    for (const key of keys) {
      // A getter counts as a function.
      const field: { get?: unknown; value?: unknown } =
        Object.getOwnPropertyDescriptor(item, key) ?? {};
      fields[RESERVED.test(key) ? `$${key}` : key] = partAt(field.get ?? field.value, key);
    }
    if (kind === "Array") return { $sparse: { ...fields, length } };
    return kind === "bare" ? { $bare: fields } : fields;
  };
  return convert(value);
}

/**
 * Reverses `toJson`. Throws a `SyntaxError` for invalid input. `objects` is a new list, for those that occur twice. A command passes none,
 * and can then have neither shared objects nor holes, with which a few bytes could keep every member busy forever.
 */
export function fromJson(json: unknown, objects?: object[], depth = 0): unknown {
  if (!isObject(json)) return json;
  if (depth > MAX_DEPTH) throw new SyntaxError("the value is nested too deeply");
  const part = (item: unknown): unknown => fromJson(item, objects, depth + 1);
  const noted = <Value extends object>(value: Value): Value => (objects?.push(value), value);
  const { $number, $bigint, $Date, $Map, $Set, $same, $bare, $sparse } = json;
  if (($sparse ?? $same) !== undefined && !objects) throw new SyntaxError("invalid command");
  if ("$undefined" in json) return undefined;
  if (typeof $number === "string") return Number($number);
  if (typeof $bigint === "string") return BigInt($bigint);
  if (typeof $same === "number") return objects?.[$same];
  // oxlint-disable-next-line no-restricted-globals -- This reads no clock.
  if (typeof $Date === "string") return noted(new Date(Number($Date)));
  if (Array.isArray($Set))
    return $Set.reduce<Set<unknown>>((set, item) => set.add(part(item)), noted(new Set()));
  if (Array.isArray($Map)) {
    const map = noted(new Map());
    for (const entry of $Map.map(part)) if (isObject(entry)) map.set(entry[0], entry[1]);
    return map;
  }
  if (Array.isArray(json)) {
    const list = noted<unknown[]>([]);
    for (const item of json) list.push(part(item));
    return list;
  }
  const value = noted<object>($bare ? (Object.create(null) as object) : $sparse ? [] : {});
  const own = { writable: true, enumerable: true, configurable: true };
  for (const [key, item] of Object.entries($bare ?? $sparse ?? json)) {
    if (!RESERVED.test(key)) (value as Record<string, unknown>)[key] = part(item);
    else Object.defineProperty(value, key.replace("$", ""), { ...own, value: part(item) });
  }
  return value;
}

/** Returns a deep copy. Throws like `toJson`. */
export function copyOf<Value>(name: string, value: Value): Value {
  return fromJson(toJson(name, value), []) as Value;
}

/** Returns the name of an object's class, or `"bare"` if it has none. A test runner can have other classes with the same names. */
export function kindOf(value: object): string {
  // Fake timers replace the class.
  if (isDate(value)) return "Date";
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === null) return "bare";
  // After `rows[key] = row` with the key `__proto__`, the prototype is data from a command.
  return prototype.constructor?.prototype === prototype
    ? prototype.constructor.name
    : "a value that was assigned to __proto__";
}
