/**
 * Gives all objects of a state two common interfaces: `Keyed` for plain objects, maps and sets, and `List` for arrays. An overlay has the
 * same interface as the object below it, so the other files need not know which of the two they read or write.
 */

import { putField } from "../../raft/util/objects.ts";
import { emptyOf, isBytes } from "../../raft/codec/values.ts";

/** Values by key, in the order of insertion. Each member of a `Set` has the value `true`. */
export interface Keyed {
  readonly size: number;
  has(key: unknown): boolean;
  get(key: unknown): unknown;
  keys(): Iterable<unknown>;
  set(key: unknown, value: unknown): unknown;
  delete(key: unknown): unknown;
  clear(): void;
}

/** Values by position. All positions must exist: a list grows only through `splice`. */
export interface List {
  readonly length: number;
  get(at: number): unknown;
  set(at: number, value: unknown): void;
  splice(start: number, count: number, values: readonly unknown[]): void;
}

/** A value that has no parts, but can change. It cannot be a proxy, so functions get a copy of it. */
export type Opaque = Date | Uint8Array;

/** The value of a `List` where its array has a hole. */
export const HOLE: unique symbol = Symbol("hole");

/** Maximum number of holes that one step may add to an array. Each of them takes memory in a `List`. */
export const MAX_HOLES = 1_000_000;

/**
 * Maximum size of a `Map` or a `Set`. V8 allows twice as many, but counts deleted entries until they are half of all. Beyond this size, a
 * patch could therefore fail, and on some members only.
 */
export const MAX_ENTRIES: number = 2 ** 23;
export const TOO_MANY_ENTRIES: string = `has more than ${MAX_ENTRIES} entries, which cannot be stored: split it into several`;

export const hasFields = (kind: string): boolean => kind === "Object" || kind === "bare";
export const isOpaque = (kind: string): boolean => kind === "Date" || isBytes(kind);

export function keyedOf(item: object, kind: string): Keyed {
  if (kind === "Map") return item as Map<unknown, unknown>;
  return kind === "Set" ? new Members(item as Set<unknown>) : new Fields(item);
}

export function listOf(item: object): List {
  return new Items(item as unknown[]);
}

/** Returns the names of the fields in the order of JavaScript, in which indexes come first. */
export function namesOf(fields: Keyed): string[] {
  if (fields instanceof Fields) return fields.keys();
  const names = [...fields.keys()] as string[];
  const indexes = names.filter((name) => indexOf(name) >= 0);
  if (indexes.length === 0) return names;
  const others = names.filter((name) => indexOf(name) < 0);
  return indexes.toSorted((one, other) => Number(one) - Number(other)).concat(others);
}

/** Returns the array index that a property key stands for, or -1. */
export function indexOf(key: string | symbol): number {
  if (typeof key !== "string" || !(key.charCodeAt(0) <= 57)) return -1;
  const at = Number(key);
  return at >>> 0 === at && at < 2 ** 32 - 1 && `${at}` === key ? at : -1;
}

export function copyOfOpaque(value: Opaque, kind: string): Opaque {
  if (kind === "Date") return emptyOf(kind, (value as Date).getTime()) as Date;
  const copy = emptyOf(kind, (value as Uint8Array).length) as Uint8Array;
  copy.set(value as Uint8Array);
  return copy;
}

export function isSameOpaque(one: Opaque, other: Opaque): boolean {
  return ArrayBuffer.isView(one)
    ? Buffer.compare(one, other as Uint8Array) === 0
    : Object.is(one.getTime(), (other as Date).getTime());
}

/** Like `list.splice(start, count, ...values)`, for any number of values. */
export function spliceInto(
  list: unknown[],
  start: number,
  count: number,
  values: readonly unknown[],
): void {
  if (start + count === list.length) {
    list.length = start;
    for (const value of values) list.push(value);
  } else if (values.length < 1000) list.splice(start, count, ...values);
  else {
    const rest = list.slice(start + count);
    spliceInto(list, start, list.length - start, values);
    const end = list.length;
    list.length += rest.length;
    // `forEach` keeps the holes.
    rest.forEach((value, at) => (list[end + at] = value));
  }
}

class Fields implements Keyed {
  readonly #item: Record<string, unknown>;

  constructor(item: object) {
    this.#item = item as Record<string, unknown>;
  }

  get size(): number {
    return this.keys().length;
  }

  has(key: string): boolean {
    return Object.hasOwn(this.#item, key);
  }

  get(key: string): unknown {
    return Object.hasOwn(this.#item, key) ? this.#item[key] : undefined;
  }

  keys(): string[] {
    return Object.keys(this.#item);
  }

  set(key: string, value: unknown): void {
    if (Object.hasOwn(this.#item, key)) this.#item[key] = value;
    else putField(this.#item, key, value, 0);
  }

  delete(key: string): void {
    delete this.#item[key];
  }

  clear(): void {
    for (const key of this.keys()) this.delete(key);
  }
}

class Members implements Keyed {
  readonly #item: Set<unknown>;

  constructor(item: Set<unknown>) {
    this.#item = item;
  }

  get size(): number {
    return this.#item.size;
  }

  has(key: unknown): boolean {
    return this.#item.has(key);
  }

  get(key: unknown): true | undefined {
    return this.#item.has(key) || undefined;
  }

  keys(): Iterable<unknown> {
    return this.#item.keys();
  }

  set(key: unknown): void {
    this.#item.add(key);
  }

  delete(key: unknown): void {
    this.#item.delete(key);
  }

  clear(): void {
    this.#item.clear();
  }
}

/** With brackets instead of `Reflect`, optimized code would turn each number of an array of floats into an object. */
class Items implements List {
  readonly #item: unknown[];

  constructor(item: unknown[]) {
    this.#item = item;
  }

  get length(): number {
    return this.#item.length;
  }

  get(at: number): unknown {
    const value: unknown = Reflect.get(this.#item, at);
    return value !== undefined || at in this.#item ? value : HOLE;
  }

  set(at: number, value: unknown): void {
    if (value === HOLE) Reflect.deleteProperty(this.#item, at);
    else Reflect.set(this.#item, at, value);
  }

  splice(start: number, count: number, values: readonly unknown[]): void {
    spliceInto(this.#item, start, count, values);
    for (let at = values.indexOf(HOLE); at >= 0; at = values.indexOf(HOLE, at + 1))
      this.set(start + at, HOLE);
  }
}
