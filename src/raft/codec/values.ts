/**
 * Converts commands and results to JSON and back, and says which values can be stored. `JSON.stringify` alone would silently turn `Infinity`
 * into `null`, and a `Map` into `{}`. The format of `v8.serialize` depends on the version of Node, and people cannot read it.
 *
 * A value that JSON lacks becomes an object with one tag, such as `{"$Set":[1,2]}`. A field with the name of a tag gets one more `$`.
 */

import { inspect } from "node:util";
import { isDate, isProxy } from "node:util/types";
import { isObject, listFor, putField } from "../util/objects.ts";

type Fields = Record<string, unknown>;

/** Gets what is wrong with a value, such as `"is a function"`. */
type OnUnserializable = (problem: string) => void;

/** The source of a text: our own encoder, a command in the log, or a command that a client has just sent. */
export type Origin = "trusted" | "logged" | "new";

/** The property by which a part of the state that a user's function has got gives what it stands for: the real object, or a draft's handle. */
export const STANDS_FOR: unique symbol = Symbol("stands for");

/** Maximum nesting depth. The limit of the stack would differ between members. */
export const MAX_DEPTH = 500;

/** Maximum number of digits of a `bigint` in an input. The time to convert one grows faster than its length. */
export const MAX_DIGITS = 10_000;
const TOO_MANY_DIGITS = `is a bigint of more than ${MAX_DIGITS} digits`;
const TOO_BIG = 10n ** BigInt(MAX_DIGITS);

/** A literal `[]` would learn from other arrays to hold objects, which makes an array of floats three times as large. */
const NO_ITEMS: readonly unknown[] = [];

const RESERVED =
  /^(?:\$+(?:Map|Set|Date|Buffer|Uint8Array|bare|sparse|number|bigint|undefined)|\$*__proto__)$/;

const SERIALIZABLE =
  "only JSON values, undefined, Infinity, NaN, bigint, Map, Set, Date, Uint8Array and Buffer can be stored";

/** The methods that immer replaces when it freezes a `Map` or a `Set`. */
export const MUTATORS: readonly string[] = [
  "set",
  "add",
  "clear",
  "delete",
  "getOrInsert",
  "getOrInsertComputed",
];

/**
 * Returns one line of JSON. Throws a `TypeError` with the path of a part that would come back changed, beginning with `name`. An `"input"`
 * must have no holes, and no `bigint` beyond `MAX_DIGITS`. A `"result"` or an `"answer"` never enters the state, so its getters run, and its hidden fields are left out.
 */
export function toText(name: string, value: unknown): string {
  if (!isJsonLeaf(value)) return JSON.stringify(new Converter(name, false).convert(value));
  return typeof value === "number" ? `${value}` : JSON.stringify(value);
}

/**
 * Reverses `toText`. Throws a `SyntaxError` for invalid input. Only a trusted text may have sparse arrays, because a huge one could keep every
 * member busy. Throws a `RangeError` for a `bigint` beyond `MAX_DIGITS` in a new text.
 */
export function fromText(text: string, origin: Origin): unknown {
  return revived(JSON.parse(text), origin, 0);
}

/** Returns a deep copy in which nothing is frozen. Throws like `toText`. */
export function copyOf<Value>(name: string, value: Value): Value {
  return isJsonLeaf(value) ? value : (new Converter(name, true).convert(value) as Value);
}

/** Returns the name of an object's class, or `"bare"` if it has none. A test runner can have other classes with the same names. */
export function kindOf(value: object): string {
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === Object.prototype) return "Object";
  if (prototype === Array.prototype) return "Array";
  if (prototype === null) return isDate(value) ? "Date" : "bare";
  if (prototype === Map.prototype) return "Map";
  if (Object.hasOwn(prototype, STANDS_FOR)) return prototype.constructor.name;
  if (isDate(value) && !addsMethods(prototype)) return "Date";
  if (typeof Reflect.get(prototype, "next") === "function" && Symbol.iterator in prototype)
    return "Iterator";
  // After `rows[key] = row` with the key `__proto__`, the prototype is data from a command.
  if (prototype.constructor?.prototype !== prototype)
    return "a value that was assigned to __proto__";
  const { name } = prototype.constructor;
  const isImitation = isCollection(name)
    ? Reflect.get(prototype, Symbol.toStringTag) !== name
    : name === "Date" || (isBytes(name) && !ArrayBuffer.isView(value));
  return isImitation ? `a library's own ${name}` : name;
}

/** Whether the class of a date has more methods than `Date`. Fake timers replace `Date` by a subclass without any. */
function addsMethods(prototype: object): boolean {
  const parent = Object.getPrototypeOf(prototype) as object | null;
  if (parent === null || Object.getPrototypeOf(parent) === null) return false;
  return Reflect.ownKeys(prototype).length > 1 || addsMethods(parent);
}

export const isCollection = (kind: string): boolean => kind === "Map" || kind === "Set";
export const isBytes = (kind: string): boolean => kind === "Uint8Array" || kind === "Buffer";

/** Returns the JSON value for anything but an object. */
export function leafToJson(value: unknown, onUnserializable: OnUnserializable): unknown {
  if (isJsonLeaf(value)) return value;
  if (typeof value === "number") return { $number: value === 0 ? "-0" : `${value}` };
  if (typeof value === "bigint") return { $bigint: `${value}` };
  if (value !== undefined) onUnserializable(`is a ${typeof value}, but ${SERIALIZABLE}`);
  return { $undefined: 0 };
}

/** Returns the names of the fields, or `undefined` if the object has only items. If `isStrict`, it also looks for hidden fields. */
export function keysOf(
  item: object,
  kind: string,
  onUnserializable: OnUnserializable,
  isStrict = true,
): string[] | undefined {
  const symbol = isStrict ? Object.getOwnPropertySymbols(item)[0] : undefined;
  if (symbol !== undefined)
    onUnserializable(`has the key ${String(symbol)}, but symbols cannot be stored`);
  if (kind === "Object" || kind === "bare") {
    const keys = Object.keys(item);
    // For a huge object, skip the search for hidden fields. It cannot be sliced, and would block the event loop three times as long.
    return isStrict && keys.length < 10_000 ? Object.getOwnPropertyNames(item) : keys;
  }
  if (kind === "Array") return isDense(item as unknown[]) ? undefined : Object.keys(item);
  if (isBytes(kind)) return undefined;
  if (kind !== "Date" && !isCollection(kind)) {
    onUnserializable(`is an instance of ${kind}, but ${SERIALIZABLE}`);
    return Object.keys(item);
  }
  for (const key of isStrict ? Object.getOwnPropertyNames(item) : [])
    if (
      !(kind === "Date" ? key === "constructor" : MUTATORS.includes(key) && Object.isFrozen(item))
    )
      onUnserializable(`is a ${kind} with the field ${key}, which cannot be stored`);
  return undefined;
}

/** Returns the value of a field, or its getter, which must not run. */
export function fieldOf(item: object, key: string, onUnserializable: OnUnserializable): unknown {
  const field = Object.getOwnPropertyDescriptor(item, key) as Fields | undefined;
  if (field === undefined) return undefined;
  if (field["writable"] === undefined) return field["get"] ?? field["set"];
  if (!field["enumerable"]) onUnserializable("is not enumerable, which cannot be stored");
  else if (!(field["writable"] && field["configurable"]) && Object.isExtensible(item))
    onUnserializable("is locked, but only whole objects can be stored as frozen");
  return field["value"];
}

/** Returns a new object of a kind. `size` is the length of an array or of bytes, or the time of a `Date`. */
export function emptyOf(kind: string, size = 0): object {
  if (kind === "Object") return {};
  // Setting the maximum length first makes V8 store the array as a dictionary, so it reserves no memory for the holes.
  if (kind === "Array")
    return size === 0
      ? NO_ITEMS.slice()
      : Object.assign([], { length: 2 ** 32 - 1 }, { length: size });
  if (isCollection(kind)) return kind === "Map" ? new Map() : new Set();
  if (isBytes(kind)) return kind === "Buffer" ? Buffer.alloc(size) : new Uint8Array(size);
  // oxlint-disable-next-line no-restricted-globals -- This reads no clock.
  if (kind === "Date") return new Date(size);
  return kind === "bare" ? (Object.create(null) as object) : {};
}

export function base64Of({ buffer, byteOffset, length }: Uint8Array): string {
  return length === 0 ? "" : Buffer.from(buffer, byteOffset, length).toString("base64");
}

/** Returns a step of a path, such as `.name` or `[3]`. */
export const stepOf = (key: string | number): string =>
  typeof key === "number" ? `[${key}]` : `.${key}`;

/** Replaces the tags in a parsed value, in place. */
export function revived(json: unknown, origin: Origin, depth: number): unknown {
  if (!isObject(json)) return json;
  if (depth > MAX_DEPTH) throw new SyntaxError("the value is nested too deeply");
  if (Array.isArray(json)) {
    for (let at = 0; at < json.length; at += 1) json[at] = revived(json[at], origin, depth + 1);
    return json;
  }
  const keys = Object.keys(json);
  if (keys.some(isReserved)) return untagged(json, origin, depth);
  for (const key of keys)
    if (typeof json[key] === "object")
      (json as Fields)[key] = revived(json[key], origin, depth + 1);
  return json;
}

function untagged(json: Fields, origin: Origin, depth: number): unknown {
  const part = (item: unknown): unknown => revived(item, origin, depth + 1);
  const { $number, $bigint, $Date, $Map, $Set, $Buffer, $Uint8Array, $bare, $sparse } = json;
  if ("$undefined" in json) return undefined;
  if (typeof $number === "string") return Number($number);
  if (typeof $bigint === "string") {
    if (origin !== "new" || $bigint.length <= "-".length + MAX_DIGITS) return BigInt($bigint);
    throw new RangeError(`a part of the input ${TOO_MANY_DIGITS}`);
  }
  if (typeof $Date === "string") return emptyOf("Date", Number($Date));
  if (typeof $Buffer === "string") return bytesOf("Buffer", Buffer.from($Buffer, "base64"));
  if (typeof $Uint8Array === "string")
    return bytesOf("Uint8Array", Buffer.from($Uint8Array, "base64"));
  if (Array.isArray($Set)) return new Set($Set.map(part));
  if (Array.isArray($Map)) return new Map($Map.map(part).filter(Array.isArray) as []);
  const fields = $bare ?? $sparse ?? json;
  if (!isObject(fields) || ($sparse !== undefined && origin !== "trusted"))
    throw new SyntaxError("invalid tag");
  const value = emptyOf(
    $bare ? "bare" : $sparse ? "Array" : "Object",
    $sparse ? Number(fields["length"]) : 0,
  );
  for (const [at, key] of Object.keys(fields).entries())
    putField(value, isReserved(key) ? key.replace("$", "") : key, part(fields[key]), at);
  return value;
}

/** Makes a copy of a value, or its JSON value. */
class Converter {
  readonly #name: string;
  readonly #isCopy: boolean;
  readonly #path: (string | number)[] = [];
  readonly #parents: object[] = [];

  constructor(name: string, isCopy: boolean) {
    this.#name = name;
    this.#isCopy = isCopy;
  }

  convert(given: unknown): unknown {
    if (isJsonLeaf(given)) return given;
    const item = isObject(given) ? withoutView(given) : given;
    if (!isObject(item)) {
      const isBig = typeof item === "bigint" && (item >= TOO_BIG || -item >= TOO_BIG);
      if (isBig && this.#name === "input") this.#refuse(TOO_MANY_DIGITS);
      const json = isBig && this.#isCopy ? item : leafToJson(item, this.#refuse);
      return this.#isCopy ? item : json;
    }
    if (this.#parents.includes(item)) this.#refuse("contains itself");
    if (this.#parents.push(item) > MAX_DEPTH)
      this.#refuse(`is nested more than ${MAX_DEPTH} levels deep`);
    const converted = this.#object(item, kindOf(item));
    this.#parents.pop();
    return converted;
  }

  readonly #refuse = (problem: string): never => {
    throw new TypeError(`${this.#name}${this.#path.slice(0, 20).map(stepOf).join("")} ${problem}`);
  };

  #object(item: Fields, kind: string): unknown {
    const isStrict = this.#name !== "result" && this.#name !== "answer";
    const keys = keysOf(item, kind, this.#refuse, isStrict);
    if (keys === undefined) return this.#items(item, kind);
    if (kind === "Array" && this.#name === "input") this.#refuse("has holes or named fields");
    const fields = this.#isCopy ? emptyOf(kind, kind === "Array" ? Number(item["length"]) : 0) : {};
    let count = 0;
    for (const key of keys) {
      this.#path.push(key);
      const part = this.convert(isStrict ? fieldOf(item, key, this.#refuse) : item[key]);
      putField(fields, !this.#isCopy && isReserved(key) ? `$${key}` : key, part, count++);
      this.#path.pop();
    }
    if (kind === "Array") putField(fields, "length", item["length"], count);
    if (this.#isCopy || kind === "Object") return fields;
    return kind === "bare" ? { $bare: fields } : { $sparse: fields };
  }

  #items(item: object, kind: string): unknown {
    if (kind === "Date")
      return this.#isCopy ? emptyOf(kind, Number(item)) : { $Date: `${Number(item)}` };
    if (isBytes(kind))
      return this.#isCopy
        ? bytesOf(kind, item as Uint8Array)
        : { [`$${kind}`]: base64Of(item as Uint8Array) };
    const items = listFor(Array.isArray(item) ? item.length : 0);
    let at = 0;
    for (const part of item as Iterable<unknown>) {
      this.#path.push(at);
      items[at++] = this.convert(part);
      this.#path.pop();
    }
    if (kind === "Array") return items;
    if (!this.#isCopy) return { [`$${kind}`]: items };
    return kind === "Set" ? new Set(items) : new Map(items as []);
  }
}

/** Returns the real object behind the view of a read, which is much faster to walk. The handle of a draft is of another kind. */
export function withoutView(value: object): object {
  const source: unknown = Reflect.get(value, STANDS_FOR);
  return isObject(source) && kindOf(source) === kindOf(value) ? source : value;
}

function isJsonLeaf(value: unknown): boolean {
  if (typeof value === "number") return Number.isFinite(value) && !Object.is(value, -0);
  return typeof value === "string" || typeof value === "boolean" || value === null;
}

function isReserved(key: string): boolean {
  return (key.startsWith("$") || key === "__proto__") && RESERVED.test(key);
}

const WITHOUT_ITEMS = { maxArrayLength: 0, depth: 0, customInspect: false };

/** Whether an array has neither holes nor named fields. */
function isDense(list: readonly unknown[]): boolean {
  // Only `inspect` finds the named fields without making a string of each index. Without them, arrays of one length look the same.
  if (list.length > 300 && !isProxy(list) && !list.includes(undefined)) {
    const plain = Object.assign([], { [list.length - 1]: 0 });
    if (inspect(list, WITHOUT_ITEMS) === inspect(plain, WITHOUT_ITEMS)) return true;
  }
  const keys = Object.keys(list);
  // Indexes come before other keys.
  return keys.length === list.length && (keys.length === 0 || keys.at(-1) === `${keys.length - 1}`);
}

/** Copies bytes to their own memory. Otherwise a command could see the shared pool of `Buffer`, whose content differs between members. */
export function bytesOf(kind: string, source: Uint8Array): Uint8Array {
  const bytes = emptyOf(kind, source.length) as Uint8Array;
  bytes.set(source);
  return bytes;
}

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
